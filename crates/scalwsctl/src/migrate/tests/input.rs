//! Tests the report on manifests as text: Helm releases, rendered charts, and messages that must not mislead.

use std::path::Path;

use serde_json::json;
use translate::ObjectKind;

use crate::migrate::report::Compatibility::{self, Differs, NeedsDecision, Same};
use crate::migrate::report::Report;
use crate::migrate::{Inventory, MigrateArguments, Nginx, render};
use crate::output::Paint;
use crate::repository::Repository;

const FLUX: &str = "
apiVersion: source.toolkit.fluxcd.io/v1
kind: HelmRepository
metadata: {name: charts}
spec: {url: 'https://charts.test'}
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: wiki, namespace: docs}
spec:
  chart: {spec: {chart: app, version: 1.2.3, sourceRef: {kind: HelmRepository, name: charts}}}
  values:
    ingress:
      public: {className: nginx, hosts: [{host: wiki.test}]}
      other: {className: traefik, hosts: [{host: wiki.test}]}
      old: {enabled: false, className: nginx}
    admin: {ingress: {enabled: true}}
    cache: {enabled: false, ingress: {enabled: true}}
    networkPolicy: {ingress: [{from: []}]}
";

fn assess(manifests: &str, values: Option<serde_json::Value>) -> Report {
    assess_files(&[("all.yaml", manifests)], values)
}

fn assess_files(files: &[(&str, &str)], values: Option<serde_json::Value>) -> Report {
    let inventory = Inventory::of(Repository::from_texts(files));
    let arguments = MigrateArguments::default();
    let nginx = Nginx::find(&inventory, &arguments).unwrap();
    let values = values.map(|settings| json!({"fleet": {"settings": settings}}));
    crate::migrate::assess(&inventory, &nginx, &crate::migrate::convert(&inventory, &nginx, &arguments, values), false)
        .unwrap()
}

/// `annotations` and `spec` are YAML flow mappings without braces.
fn ingress(annotations: &str, spec: &str) -> String {
    let names = annotations.split_terminator(", ").map(|pair| format!("nginx.ingress.kubernetes.io/{pair}"));
    let path = "{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 443}}}}";
    format!(
        "---\n# Source: app/templates/ingress.yaml\napiVersion: networking.k8s.io/v1\nkind: Ingress\n\
         metadata: {{name: web, namespace: a, annotations: {{{}}}}}\n\
         spec: {{ingressClassName: nginx, rules: [{{host: a.example.com, http: {{paths: [{path}]}}}}], {spec}}}\n",
        Vec::from_iter(names).join(", ")
    )
}

/// Returns the result of one Ingress, the exit code, and the text of the report on one line.
fn outcome(annotations: &str, spec: &str) -> (Compatibility, u8, String) {
    let report = assess(&ingress(annotations, spec), None);
    (report.objects[0].result, report.exit_code(false), text(&report))
}

fn text(report: &Report) -> String {
    Vec::from_iter(render::text(report, "", true, Paint::plain()).split_whitespace()).join(" ")
}

#[test]
fn ingresses_in_a_helm_release_are_counted_and_named_and_the_result_is_unknown() {
    let report = assess(&format!("{FLUX}{}", ingress("", "")), None);
    let command = "yq -r 'select(.kind == \"HelmRelease\" and .metadata.name == \"wiki\") | .spec.values' all.yaml | \
        helm template wiki app --repo https://charts.test --version 1.2.3 --namespace docs --values -";
    let wanted =
        json!([{"ref": "HelmRelease/docs/wiki", "ingresses": 2, "has_other_values": false, "command": command}]);
    assert_eq!(json!(report.unrendered), wanted);
    assert_eq!((json!(report.left_out), report.exit_code(false)), (json!({"traefik": 1}), 4));
    let shown = text(&report);
    assert!(shown.contains(command) && shown.contains("not examined: about 2 Ingresses in 1 Helm releases"), "{shown}");
}

#[test]
fn a_release_whose_output_is_in_the_input_counts_as_rendered() {
    let handwritten = ingress("", "").replace("namespace: a,", "labels: {app.kubernetes.io/instance: wiki},");
    assert_eq!(assess(&format!("{FLUX}{handwritten}"), None).exit_code(false), 4);

    let rendered = handwritten.replace("labels: {", "labels: {app.kubernetes.io/managed-by: Helm, ");
    let report = assess(&format!("{FLUX}{rendered}"), None);
    assert_eq!((report.unrendered.len(), report.objects.len(), report.exit_code(true)), (0, 1, 0));
}

#[test]
fn applications_and_values_files_are_named_with_commands_that_are_safe_to_paste() {
    let manifests = r#"
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: shop, namespace: argocd}
spec:
  destination: {namespace: shop}
  sources:
  - {repoURL: registry.test/charts, chart: shop, targetRevision: "1;'x", helm: {values: "ingress: {enabled: true}"}}
  - {repoURL: "https://me:hunter2@charts.test", chart: db, helm: {valueFiles: [prod.yaml]}}
  - {repoURL: "https://charts.test", chart: cache}
---
server: {ingress: {hostname: a.test}}
"#;
    let report = assess(manifests, None);
    let found =
        Vec::from_iter(report.unrendered.iter().map(|it| (it.ingresses, it.command.split("helm template ").nth(1))));
    let wanted = [
        (1, Some(r"shop oci://registry.test/charts/shop --version '1;'\''x' --namespace shop --values -")),
        (0, Some("shop db --repo REPOSITORY --namespace shop")),
        (1, Some("RELEASE CHART --namespace NAMESPACE --values -")),
    ];
    assert_eq!(found, wanted);
}

#[test]
fn the_values_of_the_ingress_nginx_chart_are_read() {
    let release = "
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: edge, namespace: net}
spec:
  chartRef: {kind: OCIRepository, name: ingress-nginx}
  values:
    tcp: {5432: 'db/postgres:5432'}
    controller:
      ingressClassResource: {name: public, controllerValue: k8s.io/public}
      config: {proxy-body-size: 2m, hsts: false}
      addHeaders: {X-Team: a}
      scope: {enabled: true}
      hostPort: {enabled: true}
      service:
        loadBalancerSourceRanges: [10.0.0.0/8]
        ofTomorrow: 1
        internal: {enabled: true, annotations: {lb.test/internal: true}, ports: {https: 8443}}
      extraArgs: {default-ssl-certificate: net/wildcard}
";
    let report = assess(release, None);
    assert_eq!(report.config_map.as_deref(), Some("net/edge-ingress-nginx-controller"));
    assert!(report.classes.contains("public") && report.unread.is_empty(), "{}", text(&report));
    let settings = &report.values["fleet"]["settings"];
    assert_eq!(settings["ingress"]["defaults"]["proxyBodySizeBytes"], 2 << 20);
    assert_eq!(settings["headers"]["response"]["X-Team"], "a");
    for flag in ["--tcp-services-configmap", "--default-ssl-certificate"] {
        assert!(report.settings.iter().any(|remark| remark.about == flag), "{flag}: {}", text(&report));
    }
    let service = &report.values["fleet"]["service"];
    assert_eq!(service["loadBalancerSourceRanges"], json!(["10.0.0.0/8"]));
    assert_eq!(service["internal"]["annotations"], json!({"lb.test/internal": "true"}));
    assert_eq!(service["internal"]["ports"], json!({"http": 80, "https": 8443}));
    assert_eq!(report.values["controller"]["watchNamespaces"], json!(["net"]));
    let open = report.settings.iter().filter(|remark| remark.result == NeedsDecision).map(|remark| &remark.about);
    assert_eq!(Vec::from_iter(open), ["hostPort", "service.internal.loadBalancerSourceRanges", "service.ofTomorrow"]);
    let partial = assess(&format!("{release}  valuesFrom: [{{kind: Secret, name: more}}]\n"), None);
    assert!(partial.unread[0].starts_with("HelmRelease/net/edge "), "{:?}", partial.unread);
}

#[test]
fn a_single_file_is_read() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/ingress-nginx/ingresses.yaml");
    assert_ne!(Inventory::read(&[file]).unwrap().all(ObjectKind::Ingress).count(), 0);
}

#[test]
fn an_https_backend_that_would_return_502_fails_the_command_and_names_the_fix() {
    let (result, code, shown) = outcome("backend-protocol: HTTPS", "");
    assert_eq!((result, code), (NeedsDecision, 1), "{shown}");
    assert!(shown.contains("no public CA certifies web.a.svc") && shown.contains("proxy-ssl-secret"), "{shown}");
    assert_eq!(outcome("auth-url: 'https://sso.a.svc/'", "").0, NeedsDecision);
    for fix in ["proxy-ssl-secret: a/ca", "proxy-ssl-name: a.example.com"] {
        let (result, code, shown) = outcome(&format!("backend-protocol: HTTPS, {fix}"), "");
        assert_eq!((result, code), (Differs, 0), "{shown}");
    }
}

#[test]
fn a_login_service_outside_the_namespace_is_allowed_in_the_values() {
    for (host, entries) in [
        ("login.sso.svc.cluster.local:4180", json!(["sso/login"])),
        ("login.sso:4180", json!(["sso/login"])),
        ("10.0.0.1", json!(["10.0.0.1"])),
        ("login.corp.internal", json!(["login.corp.internal"])),
        ("login.a.svc", json!(null)),
        ("login.example.com", json!(null)),
        ("$host", json!(null)),
    ] {
        let manifest = ingress(&format!("auth-url: 'http://{host}/auth'"), "");
        let report = assess(&manifest, None);
        assert_eq!(report.values["fleet"]["settings"]["tenancy"]["subrequestTargets"], entries, "{host}");
        let is_served = report.objects[0].result >= Differs;
        assert_eq!((is_served, report.exit_code(false)), (true, u8::from(!entries.is_null())), "{host}");
    }
    let manifest = ingress("auth-url: 'http://login.sso.svc/'", "");
    assert_eq!(assess(&manifest, Some(json!({}))).exit_code(false), 1);
}

#[test]
fn verification_is_off_only_where_the_fleet_allows_it() {
    for off in ["off", "false"] {
        let manifest = ingress(&format!("backend-protocol: HTTPS, proxy-ssl-verify: '{off}'"), "");
        let code = |allowed: &[&str]| {
            assess(&manifest, Some(json!({"tenancy": {"unverifiedBackends": allowed}}))).exit_code(false)
        };
        assert_eq!([code(&[]), code(&["a"])], [1, 0], "{off}");
    }
}

#[test]
fn backend_tls_is_not_reported_for_passthrough() {
    let (_, code, shown) = outcome("backend-protocol: HTTPS, ssl-passthrough: 'true'", "");
    assert!(code == 0 && !shown.contains("backend-tls") && !shown.contains("backend-protocol"), "{shown}");
}

#[test]
fn an_unknown_annotation_needs_a_decision_and_a_harmless_one_does_not() {
    let (result, _, shown) = outcome("set-real-ip-from: 10.0.0.0/8, proxy-body-siz: 1m", "");
    assert_eq!(result, NeedsDecision, "{shown}");
    assert!(
        shown.contains("ingress-nginx 1.15 ignores it too") && shown.contains("did you mean proxy-body-size"),
        "{shown}"
    );
    let (result, _, shown) = outcome("session-cookie-hash: sha1", "");
    assert!(result == Same && !shown.contains("session-cookie-path"), "{shown}");
    // Older releases implemented this one.
    assert_eq!(outcome("global-rate-limit: '10'", "").0, NeedsDecision);
}

#[test]
fn a_wildcard_that_only_selects_the_certificate_is_not_a_difference() {
    let tls = |host: &str| outcome("", &format!("tls: [{{secretName: pair, hosts: [a.example.com, '{host}']}}]")).2;
    assert!(!tls("*.example.com").contains("tls-host-without-rule"));
    assert!(tls("b.example.com").contains("tls-host-without-rule"));
}

#[test]
fn an_ingress_with_a_variable_is_not_checked_and_the_result_is_unknown() {
    for host in ["'a.${DOMAIN}'", "'a.${DOMAIN:=example.com}'"] {
        let other =
            ingress("", "").replace("a.example.com", host).replace("name: web, namespace", "name: b, namespace");
        let report = assess(&format!("{}{other}", ingress("", "")), None);
        assert_eq!((report.summary.refused, report.unchecked.len(), report.exit_code(false)), (0, 1, 4));
        assert!(text(&report).contains("flux envsubst --strict < all.yaml"));
        let of_traefik = other.replace("ingressClassName: nginx", "ingressClassName: traefik");
        assert_eq!(assess(&format!("{}{of_traefik}", ingress("", "")), None).exit_code(false), 0);
    }
}

#[test]
fn a_setting_with_a_variable_is_not_checked_and_the_result_is_unknown() {
    let settings = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: ingress-nginx-controller}\n\
        data: {whitelist-source-range: '${OFFICE}'}\n";
    let report = assess(&format!("{settings}{}", ingress("", "")), None);
    assert_eq!((report.summary.settings_refused, report.exit_code(false)), (0, 4), "{}", text(&report));
}

#[test]
fn values_of_ingress_nginx_that_were_not_read_are_named_wherever_they_are() {
    let values = "{controller: {config: {whitelist-source-range: 10.0.0.0/8}}}";
    let object = |kind: &str, rest: &str| format!("apiVersion: {kind}\nmetadata: {{name: edge}}\n{rest}");
    for content in [
        values.to_owned(),
        format!("ingress-nginx: {values}"),
        format!("alias: {values}"),
        object("helm.cattle.io/v1\nkind: HelmChartConfig", &format!("spec: {{valuesContent: '{values}'}}")),
        object("v1\nkind: ConfigMap", &format!("data: {{values.yaml: '{values}'}}")),
        object("helm.toolkit.fluxcd.io/v2\nkind: HelmRelease", &format!("spec: {{values: {{edge: {values}}}}}")),
    ] {
        let chart = ("ingress-nginx/Chart.yaml", "apiVersion: v2");
        let report =
            assess_files(&[("a.yaml", &ingress("", "")), chart, ("ingress-nginx/values.yaml", &content)], None);
        assert_eq!((report.exit_code(false), report.settings_exit_code(false)), (4, 4), "{content}");
        assert!(text(&report).contains("ingress-nginx/values.yaml has settings of ingress-nginx"), "{content}");
    }
}

#[test]
fn the_rules_of_a_tunnel_are_not_ingresses() {
    let tunnel = "ingress: [{hostname: a.example.com, service: 'http://web'}, {service: 'http_status:404'}]";
    let report = assess_files(&[("a.yaml", &ingress("", "")), ("tunnel.yaml", tunnel)], None);
    assert_eq!((report.other_files, report.exit_code(true)), (1, 0));
}

#[test]
fn routes_and_the_objects_of_other_gateways_are_counted() {
    let objects = "{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, spec: {hostnames: ['${HOST}']}}\n---\n\
        {apiVersion: traefik.io/v1alpha1, kind: Middleware}\n---\n{apiVersion: traefik.io/v1alpha1, kind: IngressRoute}";
    let shown = text(&assess(objects, None));
    assert!(
        shown.contains("1 HTTPRoute, 1 IngressRoute, 1 Middleware") && shown.contains("migrate-policies.md"),
        "{shown}"
    );
}

#[test]
fn settings_in_a_patch_are_read_but_the_result_is_unknown() {
    let patch =
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: ingress-nginx-controller}\ndata: {proxy-body-size: 2m}";
    let kustomization = ("kustomization.yaml", "patches: [{path: patch.yaml}]");
    let report = assess_files(&[("a.yaml", &ingress("", "")), kustomization, ("patch.yaml", patch)], None);
    assert_eq!(report.values["fleet"]["settings"]["ingress"]["defaults"]["proxyBodySizeBytes"], 2 << 20);
    assert_eq!(report.exit_code(false), 4);
}

#[test]
fn the_result_is_unknown_if_an_ingress_may_have_been_left_out() {
    let other = ingress("", "").replace("name: web, namespace", "name: b, namespace");
    let release = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: wiki}\nspec:";
    for content in [
        other.replace("kind: Ingress\n", ""),
        other.replace("kind: Ingress", "kind: ingress"),
        other.replace("k8s.io/v1", "k8s.com/v1"),
        format!("{release} {{valuesFrom: [{{kind: ConfigMap, name: wiki}}]}}"),
        format!("{release} {{values: {{extraObjects: [{}]}}}}", json!(other)),
    ] {
        let report = assess_files(&[("a.yaml", &ingress("", "")), ("b.yaml", &content)], None);
        assert_eq!(report.exit_code(false), 4, "{content}");
    }
}

#[test]
fn a_config_map_key_without_a_value_keeps_the_default_and_gets_a_remark() {
    let map = "kind: ConfigMap\napiVersion: v1\nmetadata: {name: ingress-nginx-controller, namespace: ingress-nginx}\n\
               data:\n  ssl-redirect:\n";
    let report = assess(map, None);
    assert!(report.values["fleet"]["settings"]["ingress"]["defaults"]["sslRedirect"].is_null());
    assert!(report.settings.iter().any(|remark| remark.about == "ssl-redirect" && remark.result == Differs));
}
