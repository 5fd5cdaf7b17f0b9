//! Tests the findings and exit codes of `lint`.

use super::*;
use crate::cli::Format;
use crate::output::Paint;

const SERVICE: &str =
    "apiVersion: v1\nkind: Service\nmetadata: {name: web, namespace: a}\nspec: {ports: [{port: 80}]}\n";
const INGRESS: &str = "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {name: web, namespace: a}\nspec:\n  \
    ingressClassName: nginx\n  rules:\n  - host: a.example.com\n    http:\n      paths:\n      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}\n";

fn arguments() -> LintArguments {
    LintArguments { ingress_class: vec!["scalws".to_owned()], output: Format::Json, ..LintArguments::default() }
}

pub(super) fn examine_texts(texts: &[&str]) -> Report {
    examine_with(texts, &arguments())
}

fn examine_with(texts: &[&str], arguments: &LintArguments) -> Report {
    let names = Vec::from_iter((0..texts.len()).map(|i| format!("{i}.yaml")));
    let files = Vec::from_iter(names.iter().map(String::as_str).zip(texts.iter().copied()));
    examine(&Repository::from_texts(&files), arguments).unwrap()
}

fn examine_files(files: &[(&str, &str)]) -> Report {
    examine(&Repository::from_texts(files), &arguments()).unwrap()
}

fn text(report: &Report) -> String {
    render::text(report, false, Paint::plain())
}

impl Report {
    fn is_good(&self) -> bool {
        !self.has(Level::Error)
    }

    /// Returns the distinct levels and reasons.
    fn causes(&self) -> Vec<(Level, &str)> {
        let mut causes = Vec::from_iter(self.findings.iter().map(|finding| (finding.level, finding.reason.as_str())));
        causes.dedup();
        causes
    }
}

#[test]
fn a_valid_directory_passes() {
    let report = examine_texts(&[SERVICE, INGRESS, "apiVersion: v1\nkind: Pod\nmetadata: {name: p}\n"]);
    assert!(report.is_good(), "{report:?}");
    assert_eq!(report.objects[0].reference, "Ingress/a/web");
}

#[test]
fn invalid_documents_are_located_and_the_rest_is_linted() {
    let bad = INGRESS.replace("rules:", "rules: 7\n  other:").replace("name: web, namespace", "name: bad, namespace");
    let report = examine_texts(&["kind: [", &format!("{SERVICE}---\n{bad}---\n{INGRESS}")]);
    assert!(!report.is_good());
    let text = text(&report);
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    assert!(lines[1].starts_with("0.yaml, document 1 at line 1: not valid YAML at line 1"), "{text}");
    assert_eq!(lines[0], "error: ManifestInvalid (2)");
    assert!(lines[2].starts_with("1.yaml, document 2 at line 5: Ingress/a/bad: spec.rules: 7: "), "{text}");
    let summary =
        "\nobjects in 2 files: 1 accepted, 0 not ours, 0 degraded, 0 refused; 2 errors, 0 warnings, 0 not checked\n";
    assert!(text.ends_with(summary), "{text}");
    let json = &json!(report)["files"][1]["findings"][0];
    assert!(json["object"] == "Ingress/a/bad" && json["document"] == 2 && json["line"] == 5, "{json}");
    assert_eq!(report.objects[0].reference, "Ingress/a/web");
}

#[test]
fn other_classes_and_kinds_are_reported_without_failing() {
    let other = INGRESS.replace("ingressClassName: nginx", "ingressClassName: another");
    let report =
        examine_texts(&[SERVICE, &other, "apiVersion: networking.k8s.io/v1\nkind: Ingres\nmetadata: {name: p}\n"]);
    let text = render::text(&report, true, Paint::plain());
    assert!(report.is_good(), "{text}");
    let row = r#"not ours  NotOurs: its class "another" does not exist; this controller's classes: nginx"#;
    assert!(text.contains(row), "{text}");
    assert!(text.contains("\nIGNORED KINDS\n  Ingres: 2.yaml\n"), "{text}");
    assert!(text.contains(" 0 accepted, 1 not ours, "), "{text}");
}

#[test]
fn a_mistyped_setting_of_the_fleet_is_an_error() {
    let fleet = "apiVersion: scalws.io/v1alpha1\nkind: ProxyFleet\nmetadata: {name: default, namespace: scalws}\n\
        spec: {workload: {kind: Deployment, name: local}, settings: {ingress: {limitStatusCode: 429}}}\n";
    assert!(examine_texts(&[fleet]).is_good());
    let report = examine_texts(&[&fleet.replace("limitStatusCode", "limitstatuscode")]);
    let text = text(&report);
    assert!(!report.is_good() && text.contains("did you mean limitStatusCode?"), "{text}");
}

#[test]
fn an_invalid_or_unknown_setting_of_a_template_is_an_error_without_its_class() {
    let template = |spec: &str| {
        format!("apiVersion: scalws.io/v1alpha1\nkind: ProxyFleetTemplate\nmetadata: {{name: t, namespace: a}}\n{spec}")
    };
    assert!(examine_texts(&[&template("spec: {settings: {hsts: {maxAgeSeconds: 1}}}")]).is_good());
    for (spec, expected) in [
        ("spec: {ingress: {}}", "spec.ingress: settings belong under spec.settings"),
        ("spec: {settings: {hsts: {maxAge: 1}}}", "spec.settings.hsts.maxAge: unknown setting"),
        ("spec: {settings: {blockedSourceRanges: [x]}}", "spec.settings.blockedSourceRanges"),
    ] {
        let report = examine_texts(&[&template(spec)]);
        let text = text(&report);
        assert!(!report.is_good() && text.contains(expected), "{text}");
    }
}

#[test]
fn errors_fail_the_command_and_warnings_fail_it_if_it_is_strict() {
    let valid = format!("{SERVICE}---\n{INGRESS}");
    let class = "apiVersion: networking.k8s.io/v1\nkind: IngressClass\nmetadata: {name: nginx}\n\
        spec: {controller: example.com/other}";
    let policy = "apiVersion: example.com/v1\nkind: SecurityPolicy\nmetadata: {name: sso, namespace: a}\n\
        spec: {targetRefs: [{kind: Ingress, name: web}]}";
    // This one has the chart's class.
    let annotated = |prefix: &str, network: &str| {
        let end = "}\nspec:\n";
        let added = format!(", annotations: {{{prefix}/allowlist-source-range: {network}}}{end}");
        valid.replace("nginx", "scalws").replace(end, &added)
    };
    for (text, codes) in [
        ("kind: [".to_owned(), [FAILED, FAILED]),
        (valid.clone(), [SUCCESS, SUCCESS]),
        (format!("{valid}---\n{class}"), [SUCCESS, FAILED]),
        (String::new(), [SUCCESS, FAILED]),
        (INGRESS.to_owned(), [SUCCESS, FAILED]),
        (valid.replace("host:", "hots:"), [SUCCESS, FAILED]),
        (valid.replace("kind: Ingress", "kind: Ingres"), [SUCCESS, FAILED]),
        (valid.replace("nginx", "ngnix"), [SUCCESS, FAILED]),
        (annotated("nginx.ingress.kubernetes.io", "10.0.0.0/8"), [SUCCESS, SUCCESS]),
        (annotated("nginx.ingress.kubernetes.io", "10.0.0.0/33"), [FAILED, FAILED]),
        (annotated("ngnix.ingress.kubernetes.io", "10.0.0.0/8"), [FAILED, FAILED]),
        (annotated("alb.ingress.kubernetes.io", "10.0.0.0/8"), [FAILED, FAILED]),
        (annotated("alb.ingress.kubernetes.io", "a").replace("allowlist-source-range", "tags"), [SUCCESS, SUCCESS]),
        (annotated("lint.scalws.io/ignore-foreign-policy: 'true', haproxy.org", "a"), [SUCCESS, SUCCESS]),
        (format!("{valid}---\n{policy}"), [FAILED, FAILED]),
        (format!("{valid}---\n{}", policy.replace("name: web", "name: other")), [FAILED, FAILED]),
    ] {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("a.yaml"), &text).unwrap();
        let lint = |strict| run(&LintArguments { manifests: vec![directory.path().to_owned()], strict, ..arguments() });
        assert_eq!([false, true].map(lint), codes, "{text}");
    }
}

#[test]
fn a_missing_secret_of_an_annotation_is_a_warning_that_names_the_annotation_once() {
    let lint = |more: &str| {
        let annotations = format!("auth-type: basic, {more}").replace("auth-", "nginx.ingress.kubernetes.io/auth-");
        let ingress = INGRESS.replace("namespace: a}", &format!("namespace: a, annotations: {{{annotations}}}}}"));
        examine_texts(&[SERVICE, &ingress])
    };
    let report = lint("auth-secret: users");
    let text = text(&report);
    assert!(report.is_good() && report.has(Level::Warning), "{text}");
    assert!(text.contains("a/users does not exist") && text.matches("auth-secret").count() == 1, "{text}");
    assert!(!lint("auth-secret: users, auth-url: invalid").is_good());
}

#[test]
fn one_object_in_two_files_is_an_error() {
    let report = examine_texts(&[SERVICE, SERVICE]);
    assert!(!report.is_good());
    assert_eq!(report.files[0].path, "1.yaml");
    assert!(report.files[0].findings[0].message.contains("0.yaml"), "{report:?}");
}

#[test]
fn gateways_and_routes_are_linted_with_their_conditions() {
    let gateway = "apiVersion: gateway.networking.k8s.io/v1\nkind: Gateway\nmetadata: {name: gate, namespace: a}\n\
        spec: {gatewayClassName: scalws, listeners: [{name: web, port: 80, protocol: HTTP}]}\n";
    let route = "apiVersion: gateway.networking.k8s.io/v1\nkind: HTTPRoute\nmetadata: {name: r, namespace: a}\n\
        spec: {parentRefs: [{name: gate, sectionName: web}], rules: [{backendRefs: [{name: web, port: 80}]}]}\n";
    let report = examine_texts(&[SERVICE, gateway, route]);
    assert!(report.is_good() && report.objects[0].listeners["web"].attached_routes == 1, "{report:?}");
    let report = examine_texts(&[SERVICE, gateway, &route.replace("sectionName: web", "sectionName: typo")]);
    let route_status = report.objects.iter().find(|object| object.reference == "HTTPRoute/a/r").unwrap();
    let accepted = route_status.conditions.iter().find(|condition| condition.kind == "Accepted").unwrap();
    assert_eq!((&*accepted.reason, accepted.parent.as_deref()), ("NoMatchingParent", Some("a/gate#typo")));
    assert!(!report.is_good());
    let report = examine_texts(&[&gateway.replace("scalws", "another")]);
    assert!(report.is_good() && report.objects[0].is_not_ours(), "{report:?}");
}

#[test]
fn rules_and_listeners_that_cannot_work_are_errors_but_missing_services_and_secrets_are_not() {
    const HTTP: &str = "{name: a, port: 80, protocol: HTTP}";
    const RULE: &str = "{backendRefs: [{name: web, port: 80}]}";
    let https = "{name: b, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: gone}]}}";
    for (listeners, rule, is_good, message) in [
        (HTTP, "{backendRef: [{name: web, port: 80}]}", false, "unknown field"),
        (HTTP, "{matches: [{path: {type: Prefix, value: /}}]}", false, "path.type"),
        (&format!("{HTTP}, {{name: b, port: 81, protocol: HTTP, hostnames: [a]}}"), RULE, false, "unknown field"),
        (&format!("{HTTP}, {{name: b, port: 81, protocol: http}}"), RULE, false, "use HTTP, HTTPS, TLS"),
        (HTTP, "{backendRefs: [{group: example.com, kind: Backend, name: nas}]}", false, "only a Service"),
        (HTTP, "{backendRefs: [{name: web, port: 81}]}", false, "no TCP port 81"),
        (HTTP, "{backendRefs: [{name: web, namespace: b, port: 80}]}", false, "ReferenceGrant"),
        (HTTP, "{}", false, "returns 500"),
        (HTTP, "{backendRefs: [{name: gone, port: 80}]}", true, "a/gone"),
        (&format!("{HTTP}, {https}"), RULE, true, "a/gone"),
        (https, RULE, true, "a/gone"),
    ] {
        let head = "apiVersion: gateway.networking.k8s.io/v1\nmetadata: {name: x, namespace: a}\nkind:";
        let gateway = format!("{head} Gateway\nspec: {{gatewayClassName: scalws, listeners: [{listeners}]}}");
        let route = format!("{head} HTTPRoute\nspec: {{parentRefs: [{{name: x}}], rules: [{rule}]}}");
        let report = examine_texts(&[SERVICE, &gateway, &route]);
        let text = text(&report);
        assert_eq!((report.is_good(), text.matches(message).count()), (is_good, 1), "{text}");
    }
}

#[test]
fn manifests_that_rely_on_acme_pass_whether_or_not_it_is_assumed() {
    let ingress = INGRESS.replace("spec:\n", "spec:\n  tls: [{hosts: [a.example.com], secretName: tls}]\n");
    let head = "apiVersion: gateway.networking.k8s.io/v1\nmetadata: {name: x, namespace: a}\nkind:";
    let listener = "{name: b, port: 443, protocol: HTTPS, hostname: b.test, tls: {options: {scalws.io/acme: 'true'}}}";
    let gateway = format!("{head} Gateway\nspec: {{gatewayClassName: scalws, listeners: [{listener}]}}");
    let route = format!(
        "{head} HTTPRoute\nspec: {{parentRefs: [{{name: x}}], rules: [{{backendRefs: [{{name: web, port: 80}}]}}]}}"
    );
    for acme in [false, true] {
        let report = examine_with(&[SERVICE, &ingress, &gateway, &route], &LintArguments { acme, ..arguments() });
        let text = text(&report);
        assert!(report.is_good(), "{text}");
        let seen = ["not been issued yet", "--acme-directory", "SecretMissing"].map(|part| text.contains(part));
        assert_eq!(seen, [acme, !acme, !acme], "{text}");
    }
}

#[test]
fn an_unsupported_gateway_api_kind_is_reported() {
    let report = examine_texts(&["apiVersion: gateway.networking.k8s.io/v1\nkind: New\nmetadata: {name: one}\n"]);
    let text = text(&report);
    assert!(text.contains("0.yaml, document 1 at line 1: New/default/one: unknown kind New, so"), "{text}");
    assert!(!report.is_good());
}

const GATEWAY: &str = "apiVersion: gateway.networking.k8s.io/v1\nkind: Gateway\nmetadata: {name: gate, namespace: a}\n\
    spec: {gatewayClassName: scalws, listeners: [{name: web, port: 80, protocol: HTTP}]}\n";
const ROUTE: &str = "apiVersion: gateway.networking.k8s.io/v1\nkind: HTTPRoute\nmetadata: {name: r, namespace: a}\n\
    spec: {parentRefs: [{name: gate}], rules: [{backendRefs: [{name: web, port: 80}]}]}\n";
const LOGIN: &str = "apiVersion: gateway.envoyproxy.io/v1alpha1\nkind: SecurityPolicy\nmetadata: {name: sso, namespace: a}\n\
    spec: {targetRefs: [{kind: HTTPRoute, name: r}]}\n";

fn annotated(annotations: &str) -> String {
    INGRESS.replace("namespace: a}", &format!("namespace: a, annotations: {{{annotations}}}}}"))
}

#[test]
fn a_class_on_the_command_line_is_checked_even_if_another_controller_has_it() {
    let class = "apiVersion: networking.k8s.io/v1\nkind: IngressClass\nspec: {controller: k8s.io/ingress-nginx}\n\
        metadata: {name: nginx, annotations: {ingressclass.kubernetes.io/is-default-class: 'true'}}";
    let ingress =
        annotated("nginx.ingress.kubernetes.io/server-snippet: 'deny all;'").replace("ingressClassName: nginx", "");
    let nothing_checked = (Level::Warning, "NothingChecked");
    let other_class = (Level::NotChecked, "OtherClass");
    assert_eq!(examine_texts(&[SERVICE, class, &ingress]).causes(), [nothing_checked, other_class]);
    let nginx = LintArguments { ingress_class: vec!["nginx".to_owned()], ..arguments() };
    assert_eq!(examine_with(&[SERVICE, class, &ingress], &nginx).causes(), [(Level::Error, "Rejected")]);

    let texts = [SERVICE, &GATEWAY.replace("scalws", "envoy"), ROUTE, LOGIN];
    assert_eq!(examine_texts(&texts).causes(), [nothing_checked, (Level::Warning, "UnknownClass"), other_class]);
    let envoy = LintArguments { gateway_class: vec!["envoy".to_owned()], ..arguments() };
    assert_eq!(examine_with(&texts, &envoy).causes(), [(Level::Error, "ForeignPolicy")]);
}

#[test]
fn a_foreign_policy_is_an_error_even_if_its_route_was_not_checked() {
    let with_variable = ROUTE.replace("spec: {", "spec: {hostnames: ['${HOST}'], ");
    for route in [ROUTE, &with_variable, ""] {
        assert_eq!(examine_texts(&[SERVICE, GATEWAY, route, LOGIN]).causes()[0], (Level::Error, "ForeignPolicy"));
    }
    let report = examine_texts(&[&GATEWAY.replace("scalws", "envoy"), LOGIN]);
    assert_eq!(report.causes()[0], (Level::Warning, "ForeignPolicy"));

    let unchecked = GATEWAY.replace("scalws", "envoy").replace("port: 80", "port: 80, hostname: '${HOST}'");
    let envoy = LintArguments { gateway_class: vec!["envoy".to_owned()], ..arguments() };
    assert!(examine_texts(&[&unchecked, LOGIN]).is_good() && !examine_with(&[&unchecked, LOGIN], &envoy).is_good());
}

#[test]
fn a_route_without_its_gateway_is_not_checked_unless_the_name_is_probably_a_typo() {
    let with_variable = GATEWAY.replace("port: 80", "port: 80, hostname: '${HOST}'");
    for gateway in ["", &with_variable] {
        assert_eq!(examine_texts(&[SERVICE, gateway, ROUTE]).causes()[0], (Level::NotChecked, "ReferenceNotChecked"));
    }
    let set = "apiVersion: gateway.networking.k8s.io/v1\nkind: ListenerSet\nmetadata: {name: more, namespace: a}\n\
        spec: {parentRef: {name: gate}, listeners: [{name: web, port: 80, protocol: HTTP}]}";
    assert_eq!(examine_texts(&[set]).causes(), [(Level::NotChecked, "ReferenceNotChecked")]);
    assert!(!examine_texts(&[SERVICE, GATEWAY, &ROUTE.replace("name: gate", "name: gaet")]).is_good());
}

#[test]
fn files_without_a_manifest_are_counted_but_broken_manifests_are_errors() {
    let others =
        ["replicas: 2", "apiVersion: v2\nname: chart", "- hosts: all", "password: !vault [", "kind: DaemonSet"];
    let comments = format!("image:\n{}  tag: a\ningress: {{}}", "  # A comment.\n".repeat(100));
    let report = examine_texts(&[&others[..], &[&comments, SERVICE, INGRESS]].concat());
    assert_eq!((report.causes(), report.other_files), (Vec::new(), 6));
    assert!(text(&report).starts_with("skipped: 6 files without a manifest\n"));

    for broken in [
        INGRESS.replace("kind: Ingress\n", ""),
        INGRESS.replace("apiVersion: networking.k8s.io/v1\n", ""),
        INGRESS.replace("host: a.example.com", "host: [a"),
        format!("{INGRESS}---\n  tls: []"),
        annotated("example.com/title: '{{ .Title }}'") + "]",
    ] {
        assert_eq!(examine_texts(&[SERVICE, &broken]).causes()[0], (Level::Error, "ManifestInvalid"), "{broken}");
    }
}

#[test]
fn sources_are_not_checked_and_come_with_the_command_that_renders_them() {
    let host = |host: &str| INGRESS.replace("a.example.com", host);
    let conditional = format!("{{{{- if .Values.on }}}}\n{INGRESS}{{{{- end }}}}");
    let patch = "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {name: web, namespace: a}";
    let allow_list = annotated("nginx.ingress.kubernetes.io/allowlist-source-range: '${OFFICE}'");
    for (file, content, reason, command) in [
        ("chart/templates/a.yaml", conditional.as_str(), "Template", "helm template ./chart"),
        ("chart/templates/a.yaml", &host("'{{ .Values.host }}'"), "Template", "helm template ./chart"),
        ("chart/values.yaml", "ingress: {enabled: true}", "HelmRelease", "./chart --namespace NAMESPACE --values -"),
        ("chart/values.yaml", "route: {parentRefs: [{name: a}]}", "HelmRelease", "--values -"),
        ("a.yaml", &host("a.${DOMAIN}"), "Variable", "flux envsubst --strict < a.yaml"),
        ("a.yaml", &allow_list, "Variable", "flux envsubst --strict < a.yaml"),
        ("prod/a.yaml", &host("${host:=a.test}"), "Variable", "kustomize build ./prod | flux envsubst --strict"),
        ("patches/a.yaml", patch, "Patch", "kustomize build ./prod"),
        (
            "test/kustomization.yaml",
            "patches: [{target: {kind: Ingress}, patch: ''}]",
            "Patch",
            "kustomize build ./test",
        ),
        ("test/kustomization.yaml", "patches: [{target: {name: web}}]", "Patch", "kustomize build ./test"),
        ("test/kustomization.yaml", "patches: [{target: {kind: .*Route}}]", "Patch", "kustomize build ./test"),
        ("test/kustomization.yaml", "patchesStrategicMerge: ['kind: Ingress']", "Patch", "kustomize build ./test"),
        ("test/kustomization.yaml", "commonAnnotations: {scalws.io/policy: a}", "Patch", "kustomize build ./test"),
        ("test/kustomization.yaml", "resources: ['https://a.test/a.yaml']", "Resource", "kustomize build ./test"),
        ("test/kustomization.yaml", "resources: [../../base]", "Resource", "kustomize build ./test"),
        ("chart/templates/a.yaml", "kind: List\nitems:\n{{ range .a }}\n- a", "Template", "helm template ./chart"),
        ("chart/values.yaml", "httpRoute: {enabled: true}", "HelmRelease", "--values -"),
        ("chart/values.yaml", "extra: [{kind: SecurityPolicy, spec: {}}]", "HelmRelease", "--values -"),
        ("chart/values.yaml", "extra: ['kind: HTTPRoute']", "HelmRelease", "--values -"),
        ("prod/a.yaml", &host("b.example.com"), "Overlay", "kustomize build ./prod"),
    ] {
        let report = examine_files(&[
            ("base/service.yaml", SERVICE),
            ("base/ingress.yaml", INGRESS),
            ("chart/Chart.yaml", "apiVersion: v2"),
            ("prod/kustomization.yaml", "patches: [{path: ../patches/a.yaml}]"),
            (file, content),
        ]);
        assert_eq!(report.causes(), [(Level::NotChecked, reason)], "{content}");
        assert!(report.findings[0].message.ends_with(command), "{}", text(&report));
    }
}

#[test]
fn variables_of_the_proxy_and_of_unrelated_objects_do_not_prevent_a_check() {
    let ingress =
        annotated("nginx.ingress.kubernetes.io/upstream-hash-by: '${request_uri}', example.com/dns: '${DNS}'");
    let report = examine_texts(&[SERVICE, &ingress, "kind: Deployment\nmetadata:\n  name: {{ .Values.name }}\n"]);
    assert!(!report.has(Level::NotChecked) && text(&report).contains(" 1 accepted"), "{}", text(&report));
}

#[test]
fn a_gateway_may_use_a_certificate_that_will_be_issued_in_another_namespace() {
    let objects = "
kind: List
items:
- {apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {name: c, namespace: b}, spec: {secretName: s}}
- {apiVersion: gateway.networking.k8s.io/v1beta1, kind: ReferenceGrant, metadata: {name: g, namespace: b},
   spec: {from: [{group: gateway.networking.k8s.io, kind: Gateway, namespace: a}], to: [{group: '', kind: Secret}]}}
- {apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: g, namespace: a},
   spec: {gatewayClassName: scalws, listeners: [{name: a, port: 443, protocol: HTTPS, hostname: a.test,
     tls: {certificateRefs: [{namespace: b, name: s}]}}]}}
";
    let report = examine_texts(&[objects]);
    assert_eq!(report.causes(), [], "{}", text(&report));
}

#[test]
fn a_secret_that_will_be_created_is_not_missing() {
    let tls = INGRESS.replace("spec:\n", "spec:\n  tls: [{hosts: [a.example.com], secretName: s}]\n");
    let policy = |spec: &str| {
        let head = "apiVersion: scalws.io/v1alpha1\nkind: RoutePolicy\nmetadata: {name: p, namespace: a}";
        format!("{}---\n{head}\nspec: {{{spec}}}", annotated("scalws.io/policy: p"))
    };
    let users = [
        tls.clone(),
        policy("basicAuth: {secretName: s}"),
        policy("basicAuth: {secretName: s, format: Map}"),
        policy("jwt: {issuer: 'https://id.test', audiences: [a], jwks: {secretName: s}}"),
    ];
    for (api_version, kind, name, rest) in [
        ("cert-manager.io/v1", "Certificate", "other", "spec: {secretName: s}"),
        ("external-secrets.io/v1", "ExternalSecret", "other", "spec: {target: {name: s}}"),
        ("external-secrets.io/v1", "ExternalSecret", "s", ""),
        ("bitnami.com/v1alpha1", "SealedSecret", "s", ""),
        ("v1", "Secret", "s", "data: {tls.crt: 'ENC[a]'}\nsops: {version: 3}"),
    ] {
        let source =
            format!("apiVersion: {api_version}\nkind: {kind}\nmetadata: {{name: {name}, namespace: a}}\n{rest}");
        for user in &users {
            let report = examine_texts(&[SERVICE, user, &source]);
            assert!(!report.has(Level::NotChecked), "{kind}: {}", text(&report));
        }
        let elsewhere = source.replace("namespace: a", "namespace: b");
        assert_eq!(examine_texts(&[SERVICE, &tls, &elsewhere]).causes()[0], (Level::Warning, "SecretMissing"));
    }
}

#[test]
fn the_default_output_has_a_few_examples_of_each_cause() {
    let ingress = |n| {
        INGRESS.replace("a.example", &format!("h{n}.example")).replace("{name: web, n", &format!("{{name: i{n}, n"))
    };
    let report = examine_texts(&[&Vec::from_iter((0..500).map(ingress)).join("---\n")]);
    let shown = text(&report);
    assert!(shown.starts_with("warning: ServiceNotFound (500)\n") && shown.lines().count() < 10, "{shown}");
    assert!(render::text(&report, true, Paint::plain()).lines().count() > 500);
}

#[test]
fn files_and_directories_are_read_together_and_each_file_once() {
    let directory = tempfile::tempdir().unwrap();
    let [service, ingress] = ["service.yaml", "ingress.txt"].map(|name| directory.path().join(name));
    std::fs::write(&service, SERVICE).unwrap();
    std::fs::write(&ingress, INGRESS).unwrap();
    let lint = |manifests| run(&LintArguments { manifests, strict: true, ..arguments() });
    assert_eq!(lint(vec![directory.path().to_owned(), service, ingress.clone()]), SUCCESS);
    assert_eq!(lint(vec![ingress, directory.path().join("missing")]), FAILED);
}

#[test]
fn a_second_definition_is_a_duplicate_unless_the_layout_builds_it_apart() {
    let duplicate = [(Level::Error, "ManifestDuplicate")];
    let overlay = [(Level::NotChecked, "Overlay")];
    let a = ("a/kustomization.yaml", "resources: [ingress.yaml]");
    let b = ("b/kustomization.yaml", "resources: [ingress.yaml]");
    let both = ("kustomization.yaml", "resources: [a, b]");
    let chart = "apiVersion: v2";

    let other = INGRESS.replace("a.example", "b.example");
    for (layout, expected) in [
        (vec![("c/Chart.yaml", chart)], duplicate),
        (vec![("c/kustomization.yaml", "resources: []")], duplicate),
        (vec![("Chart.yaml", chart)], duplicate),
        (vec![("kustomization.yaml", "resources: [a/ingress.yaml, b/ingress.yaml]")], duplicate),
        (vec![a, b, both], duplicate),
        (vec![(a.0, "resources: [ingress.yaml, ../b]"), (b.0, "resources: [ingress.yaml, ../a]")], duplicate),
        (vec![a, b], overlay),
        (vec![a], overlay),
        (vec![a, (b.0, "{resources: [ingress.yaml], namePrefix: b-}"), both], overlay),
        (vec![("a/Chart.yaml", chart), ("b/Chart.yaml", chart)], overlay),
    ] {
        let examine_with_second = |second: &str| {
            let objects = [("service.yaml", SERVICE), ("a/ingress.yaml", INGRESS), ("b/ingress.yaml", second)];
            examine_files(&[&objects[..], &layout[..]].concat())
        };
        assert_eq!(examine_with_second(&other).causes(), expected, "{layout:?}");
        assert_eq!(examine_with_second(INGRESS).is_good(), expected == overlay, "{layout:?}");
    }
}

#[test]
fn a_duplicate_within_a_later_overlay_names_the_files_of_that_overlay() {
    let report = examine_files(&[
        ("a/service.yaml", SERVICE),
        ("b/kustomization.yaml", "resources: [one.yaml, two.yaml]"),
        ("b/one.yaml", SERVICE),
        ("b/two.yaml", SERVICE),
    ]);
    assert_eq!((report.files.len(), report.files[0].path.as_str()), (1, "b/two.yaml"));
    assert!(report.files[0].findings[0].message.contains("b/one.yaml"), "{report:?}");
}

#[test]
fn a_duplicate_service_is_only_a_warning_in_a_repository() {
    let files = [("a/ingress.yaml", INGRESS), ("a/service.yaml", SERVICE), ("b/service.yaml", SERVICE)];
    assert_eq!(examine_files(&files).causes(), [(Level::Error, "ManifestDuplicate")]);

    let with_chart = [&files[..], &[("c/Chart.yaml", "apiVersion: v2")]].concat();
    assert_eq!(examine_files(&with_chart).causes(), [(Level::Warning, "ManifestDuplicate")]);
}

#[test]
fn what_translation_omits_is_not_checked_even_if_other_objects_are() {
    let class = "apiVersion: networking.k8s.io/v1\nkind: IngressClass\nmetadata: {name: nginx}\n\
        spec: {controller: k8s.io/ingress-nginx}";
    let traefik = "apiVersion: traefik.io/v1alpha1\nkind: IngressRoute\nmetadata: {name: a}";
    let two_parents = ROUTE.replace("{name: gate}", "{name: gate}, {name: other}");
    for (texts, reason) in [
        (vec![ROUTE, class, INGRESS], "OtherClass"),
        (vec![ROUTE, traefik], "OtherKind"),
        (vec![two_parents.as_str()], "ReferenceNotChecked"),
    ] {
        let report = examine_texts(&[&[SERVICE, GATEWAY], &texts[..]].concat());
        assert_eq!(report.causes(), [(Level::NotChecked, reason)]);
    }
}

#[test]
fn a_foreign_annotation_is_an_error_even_if_its_ingress_has_a_variable() {
    let ingress = annotated("traefik.ingress.kubernetes.io/router.middlewares: sso").replace("example.com", "${ZONE}");
    for (class, is_lost) in [("nginx", true), ("${CLASS}", true), ("traefik", false)] {
        let report = examine_texts(&[SERVICE, &ingress.replace("nginx", class)]);
        assert_eq!(report.causes().contains(&(Level::Error, "ForeignPolicy")), is_lost, "{class}");
    }
}

#[test]
fn input_that_would_hide_objects_is_an_error() {
    let nested = "kind: List\nitems: [{kind: List, items: [{apiVersion: networking.k8s.io/v1, kind: Ingress}]}]";
    for file in [("/dev/stdin", ""), ("kustomization.yaml", "resources: ["), ("nested.yaml", nested)] {
        assert!(!examine_files(&[("a.yaml", SERVICE), ("b.yaml", INGRESS), file]).is_good(), "{file:?}");
    }
}

#[test]
fn a_symlink_to_a_directory_is_an_error_unless_its_target_is_in_the_input() {
    let input = tempfile::tempdir().unwrap();
    let target = tempfile::tempdir().unwrap();
    let lint = |paths: &[&tempfile::TempDir]| {
        run(&LintArguments { manifests: paths.iter().map(|it| it.path().to_owned()).collect(), ..arguments() })
    };

    std::os::unix::fs::symlink(".", input.path().join("loop")).unwrap();
    assert_eq!(lint(&[&input]), SUCCESS);

    std::os::unix::fs::symlink(target.path(), input.path().join("link")).unwrap();
    assert_eq!(lint(&[&input]), FAILED);
    assert_eq!(lint(&[&input, &target]), SUCCESS);
}

#[test]
fn a_template_of_an_ingress_fails_strict_mode_but_a_backup_is_not_read() {
    for (name, expected) in [("b.yaml.j2", FAILED), ("b.yml.gotmpl", FAILED), ("b.yaml.bak", SUCCESS)] {
        let input = tempfile::tempdir().unwrap();
        std::fs::write(input.path().join("a.yaml"), format!("{SERVICE}\n---\n{INGRESS}")).unwrap();
        std::fs::write(input.path().join(name), INGRESS.replace("example.com", "{{ zone }}")).unwrap();

        let strict = LintArguments { manifests: vec![input.path().to_owned()], strict: true, ..arguments() };
        assert_eq!(run(&strict), expected, "{name}");
    }
}

#[test]
fn the_name_of_a_file_does_not_change_how_it_is_read() {
    let outside = tempfile::NamedTempFile::new().unwrap();
    for name in ["b.yaml", "b.YAML", "b.yaml.j2"] {
        let input = tempfile::tempdir().unwrap();
        let file = input.path().join(name);
        let lint = || run(&LintArguments { manifests: vec![input.path().to_owned()], ..arguments() });

        std::fs::write(&file, "kind: [").unwrap();
        assert_eq!(lint(), FAILED, "{name} is unparsable");

        std::fs::write(&file, "#".repeat(manifests::MAX_FILE_BYTES + 1)).unwrap();
        assert_eq!(lint(), FAILED, "{name} is too large");

        std::fs::remove_file(&file).unwrap();
        std::os::unix::fs::symlink(outside.path(), &file).unwrap();
        assert_eq!(lint(), FAILED, "{name} links to a file outside of the input");
    }
}

#[test]
fn an_extension_in_upper_case_fails_strict_mode_only_in_a_directory() {
    for name in ["a.YAML", "a.Yml", "a.JSON"] {
        let input = tempfile::tempdir().unwrap();
        let file = input.path().join(name);
        std::fs::write(&file, format!("{SERVICE}---\n{INGRESS}")).unwrap();
        let has_warning = |path: PathBuf| {
            let report = examine(&Repository::read(&[path]).unwrap(), &arguments()).unwrap();
            report.causes().contains(&(Level::Warning, "SkippedFile"))
        };

        assert!(has_warning(input.path().to_owned()), "{name}");
        assert!(!has_warning(file), "{name}");
    }
}

#[test]
fn hostnames_and_annotations_that_a_cluster_rejects_are_reported() {
    let rejected = |manifest: &str| {
        let findings = examine_texts(&[manifest]).findings.into_iter().filter(|it| it.reason == "ClusterRejects");
        Vec::from_iter(findings.map(|it| it.message.split(':').next().unwrap().to_owned()))
    };
    let route = "{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: r}, spec: {
        hostnames: ['*.example.org', API.example.org, example.org.],
        rules: [{filters: [{type: RequestRedirect, requestRedirect: {hostname: Example.org}}]}]}}";
    let fields = ["spec.hostnames[1]", "spec.hostnames[2]", "spec.rules[0].filters[0].requestRedirect.hostname"];
    assert_eq!(rejected(route), fields);

    let annotated = |bytes: usize| {
        INGRESS.replace("namespace: a", &format!("namespace: a, annotations: {{a: {}}}", "x".repeat(bytes - 1)))
    };
    assert_eq!(rejected(&annotated(256 << 10)), [""; 0]);
    assert_eq!(rejected(&annotated((256 << 10) + 1)), ["metadata.annotations"]);
}

#[test]
fn a_bare_list_of_objects_is_an_error_that_says_how_to_print_them() {
    let report = examine_texts(&[r#"[{"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}}]"#]);
    assert!(!report.is_good() && text(&report).contains("jq '.items[]'"), "{report:?}");
}

#[test]
fn a_manifest_in_utf_16_without_a_byte_order_mark_is_an_error() {
    let manifest = "apiVersion: v1\nkind: Service\nmetadata: {name: web}\n";
    let little_endian: String = manifest.chars().flat_map(|letter| [letter, '\0']).collect();
    let repository = Repository::from_texts(&[("web.yaml", &little_endian)]);
    assert_eq!((repository.errors.len(), repository.other_files), (1, 0));
}
