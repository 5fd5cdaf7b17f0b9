//! `scalwsctl lint` translates a manifest directory offline and reports the result for each object.

mod foreign;
mod typos;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use config::ObjectRef;
use manifests::{FileFinding, FilePath, Index, display_path};
use serde::Serialize;
use serde_json::{Value, json};
use status::{
    AcmeState, AcmeStatus, ConditionStatus, Event, EventType, FileFindingStatus, FileStatus, ListenerStatus,
    ObjectStatus,
};
use translate::{
    Change, ClusterState, Condition, DecodeError, Draft, ForeignClass, GatewayStatus, INGRESS_CONTROLLER, Object,
    ObjectKind, Served, Settings, Severity, reasons, translate,
};

use crate::cli::{ACME_NAMESPACE, LintArguments};
use crate::exit_code::{FAILED, SUCCESS};
use crate::output::health::{Health, StatusExt as _};
use crate::output::{Paint, certificates, objects, print_error, sanitize, show};

/// Listener ports, which do not affect the result.
const PORTS: (u16, u16) = (80, 443);

/// The command's output.
#[derive(Debug, Serialize)]
struct Report {
    /// Invalid and unreadable files, in the format of the status document.
    files: Vec<FileStatus>,
    /// Every object with a status, and every Ingress, Gateway and route of another controller.
    objects: Vec<ObjectStatus>,
    /// Foreign policies, and unknown fields, kinds and classes.
    warnings: Vec<typos::Warning>,
    /// Ignored kinds and the files that contain them.
    unused: BTreeMap<String, BTreeSet<String>>,
}

/// Runs the command and returns its exit code.
pub(super) fn run(arguments: &LintArguments) -> u8 {
    let directory = &arguments.manifests;
    let read = manifests::read(directory).and_then(|read| Ok((read, manifests::read_values(directory)?)));
    let (mut read, values) = match read {
        Ok(read) => read,
        Err(error) => {
            print_error(&format!("failed to read the manifest directory {}: {error}", directory.display()));
            return FAILED;
        }
    };
    let settings = Settings {
        allow_loopback_endpoints: arguments.echo,
        cross_namespace_paths: arguments.cross_namespace_paths,
        acme_namespace: arguments.acme.then(|| ACME_NAMESPACE.to_owned()),
        ..Settings::local(PORTS.0, PORTS.1)
    };
    let mut cluster = cluster_state(&read, settings);
    for name in &arguments.ingress_class {
        if let Err(error) = assume_class(&mut cluster, name) {
            print_error(&format!("--ingress-class: {error}"));
            return FAILED;
        }
    }
    let report = examine(&mut read, values, &cluster);
    if let Err(error) = show(arguments.output, &report, |_, paint| render(&report, read.files(), paint)) {
        print_error(&format!("failed to serialize the report: {error}"));
        return FAILED;
    }
    if report.is_good() && arguments.strict && report.has_warnings() {
        print_error("--strict does not allow warnings or degraded objects");
        return FAILED;
    }
    if report.is_good() { SUCCESS } else { FAILED }
}

impl Report {
    fn has_warnings(&self) -> bool {
        !self.warnings.is_empty() || self.objects.iter().any(|object| object.health() <= Health::Degraded)
    }

    fn is_good(&self) -> bool {
        let is_refused = |object: &ObjectStatus| object.health() == Health::Refused && !lacks_only_certificates(object);
        self.files.is_empty() && !self.objects.iter().any(|object| is_refused(object) || has_invalid_field(object))
    }
}

/// Returns whether a Gateway or ListenerSet is refused only for its certificates. Secrets are often kept outside of the
/// directory, so this is a warning, as it is for an Ingress.
fn lacks_only_certificates(object: &ObjectStatus) -> bool {
    let has = |all: &[ConditionStatus], reason: &str| all.iter().any(|it| it.reason == reason);
    let lacks = |it: &ListenerStatus| has(&it.conditions, "Accepted") && has(&it.conditions, "InvalidCertificateRef");
    has(&object.conditions, "ListenersNotValid") && !object.listeners.is_empty() && object.listeners.values().all(lacks)
}

/// Returns whether a setting, rule or listener is wrong in itself, whatever other objects exist.
fn has_invalid_field(object: &ObjectStatus) -> bool {
    let mut of_listeners = object.listeners.values().flat_map(|listener| &listener.conditions);
    object.events.iter().any(|event| [reasons::SETTING_INVALID, reasons::RULE_INVALID].contains(&&*event.reason))
        || of_listeners.any(|it| matches!(&*it.reason, "UnsupportedValue" | "UnsupportedProtocol"))
}

/// Builds the cluster state from a manifest directory.
pub(super) fn cluster_state(directory: &Index, settings: Settings) -> ClusterState {
    let mut cluster_state = ClusterState::new(settings);
    for object in directory.objects() {
        cluster_state.apply(&Change::Put(Arc::clone(object)));
    }
    cluster_state
}

/// Adds an IngressClass of this controller, unless one of that name exists.
fn assume_class(cluster: &mut ClusterState, name: &str) -> Result<(), DecodeError> {
    let class = Object::from_value(json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass",
        "metadata": { "name": name }, "spec": { "controller": INGRESS_CONTROLLER },
    }))?;
    if !cluster.iter().any(|object| object.id() == class.id()) {
        cluster.apply(&Change::Put(Arc::new(class)));
    }
    Ok(())
}

/// `values` are the undecoded objects of the same directory.
fn examine(
    directory: &mut Index,
    values: Vec<(FilePath, Result<Value, String>)>,
    cluster_state: &ClusterState,
) -> Report {
    let translation = translate(cluster_state);
    let drafts = &translation.drafts;
    let mut objects: Vec<ObjectStatus> = drafts.iter().map(|(id, draft)| status_of(&id.reference(), draft)).collect();
    objects.iter_mut().flat_map(|object| &mut object.events).for_each(downgrade_missing_secret);
    let foreign = cluster_state.iter().filter(|object| !drafts.contains_key(&object.id()));
    let foreign = foreign.filter(|it| {
        matches!(it.kind(), ObjectKind::Ingress | ObjectKind::Gateway | ObjectKind::ListenerSet) || it.kind().is_route()
    });
    objects.extend(foreign.map(|object| ObjectStatus {
        reference: object.id().to_string(),
        served: Some(status::Served::NotOurs),
        not_ours: match &**object {
            Object::Ingress(ingress) => ForeignClass::of(cluster_state, ingress).map(|class| class.to_string()),
            _ => None,
        },
        ..ObjectStatus::default()
    }));
    objects.extend(cluster_state.iter().filter_map(|object| invalid_template(object)));
    let files = directory.take_findings().into_iter().filter(|(_, findings)| !findings.is_empty()).map(file_status);
    // Unparsable documents are among the file findings.
    let values = values.into_iter().filter_map(|(path, value)| Some((display_path(&path), value.ok()?)));
    let values: Vec<_> = values.collect();
    let mut warnings = foreign::find(&values, &translation);
    warnings.extend(values.into_iter().flat_map(|(path, value)| typos::find(&path, value, cluster_state)));
    Report { files: files.collect(), objects, warnings, unused: directory.ignored() }
}

/// Returns the invalid settings of a ProxyFleetTemplate. Translation reports them only on a class that uses it, and
/// that is often not in the directory.
fn invalid_template(object: &Object) -> Option<ObjectStatus> {
    let Object::FleetTemplate(template) = object else { return None };
    if template.bad_settings.is_empty() {
        return None;
    }
    let events = template.bad_settings.iter().map(|bad| Event {
        kind: EventType::Warning,
        reason: reasons::SETTING_INVALID.to_owned(),
        message: format!("{}: {}", bad.field, bad.why),
    });
    Some(ObjectStatus { reference: object.id().to_string(), events: events.collect(), ..ObjectStatus::default() })
}

/// Turns the rejection for a missing Secret into a warning, because Secrets are often kept outside of the directory.
fn downgrade_missing_secret(event: &mut Event) {
    let Some((subject, _)) = event.message.split_once(" does not exist; ") else { return };
    let words = Vec::from_iter(subject.split(' '));
    if event.reason == reasons::REJECTED && matches!(words[..], ["annotation", _, "Secret", _]) {
        event.message = format!("{subject} is not in this directory; the Ingress is not served without it");
        reasons::SECRET_MISSING.clone_into(&mut event.reason);
    }
}

fn file_status((path, findings): (PathBuf, Vec<FileFinding>)) -> FileStatus {
    let findings = findings.into_iter().map(|FileFinding { document, line, object, reason, message }| {
        let object = object.map(|object| object.to_string());
        FileFindingStatus { document, line, object, reason: reason.to_owned(), message }
    });
    FileStatus { path: display_path(&path), findings: findings.collect() }
}

pub(super) fn status_of(reference: &ObjectRef, draft: &Draft) -> ObjectStatus {
    let mut events: Vec<Event> = draft
        .findings
        .iter()
        .map(|finding| Event {
            kind: if finding.severity == Severity::Warning { EventType::Warning } else { EventType::Normal },
            reason: finding.reason.to_owned(),
            message: finding.to_string(),
        })
        .collect();
    let has_event = events.iter().any(|e| e.kind == EventType::Warning && e.reason == reasons::REJECTED);
    let mut status = ObjectStatus { reference: reference.to_string(), ..ObjectStatus::default() };
    add_gateway_status(&mut status, &reference.namespace, draft);
    // A Gateway API object is rated by its conditions: an accepted route may only lack its listener's Secret.
    if draft.served == Served::Refused && !has_event && draft.gateway.is_none() && status.health() != Health::Refused {
        let message = "the object would not be served".to_owned();
        events.push(Event { kind: EventType::Warning, reason: reasons::REJECTED.to_owned(), message });
    }
    let acme = draft.certificate_requests.iter().map(|request| AcmeStatus {
        host: request.host.host.to_string(),
        state: AcmeState::Waiting,
        message: "would be ordered, if the domain policy allows it".to_owned(),
    });
    ObjectStatus { events, acme: acme.collect(), ..status }
}

/// Adds the conditions of a Gateway API object. `Programmed` is present only if it is false.
fn add_gateway_status(status: &mut ObjectStatus, namespace: &str, draft: &Draft) {
    let Some(gateway) = &draft.gateway else { return };
    let convert = |conditions: &[Condition], parent: Option<String>| -> Vec<_> {
        let one = |condition: &Condition| ConditionStatus {
            kind: condition.kind.to_owned(),
            status: if condition.status { "True" } else { "False" }.to_owned(),
            reason: condition.reason.to_owned(),
            message: condition.message.to_string(),
            parent: parent.clone(),
        };
        conditions.iter().map(one).collect()
    };
    status.conditions = convert(&draft.conditions, None);
    match &gateway.status {
        GatewayStatus::Class { .. } | GatewayStatus::RoutePolicy(_) => {}
        GatewayStatus::Gateway { listeners, .. } | GatewayStatus::ListenerSet { listeners } => {
            for listener in listeners {
                let entry = ListenerStatus {
                    attached_routes: listener.attached_routes,
                    supported_kinds: listener.supported_kinds.iter().map(ToString::to_string).collect(),
                    conditions: convert(&listener.conditions, None),
                };
                status.listeners.insert(listener.name.clone(), entry);
            }
        }
        GatewayStatus::Route(parents) | GatewayStatus::Policy(parents) => {
            status.conditions.extend(parents.iter().flat_map(|it| convert(&it.conditions, Some(it.name(namespace)))));
        }
    }
}

fn render(report: &Report, files: usize, paint: Paint) -> String {
    let mut out = String::new();
    for file in &report.files {
        for finding in &file.findings {
            let path = paint.bad(&sanitize(&file.path));
            let place = match finding.document {
                0 => String::new(),
                document => format!(", document {document} at line {}", finding.line),
            };
            // Most messages begin with the object.
            let object = finding.object.as_deref().filter(|object| !finding.message.starts_with(object));
            let object = object.map(|object| format!("{object}: ")).unwrap_or_default();
            let reason = paint.faint(&format!("({})", finding.reason));
            out.push_str(&format!("{path}{place}: {}{} {reason}\n", sanitize(&object), sanitize(&finding.message)));
        }
    }
    for typos::Warning { path, object, reason, message } in &report.warnings {
        let text = sanitize(&format!("{path}: {object}: {message}"));
        let reason = paint.faint(&format!("({reason})"));
        out.push_str(&format!("{} {text} {reason}\n", paint.warn("warning:")));
    }
    if !report.files.is_empty() || !report.warnings.is_empty() {
        out.push('\n');
    }
    out.push_str(&objects::render(&report.objects, true, paint));
    out.push_str(&certificates::render(&report.objects, true, paint));
    if !report.unused.is_empty() {
        out.push_str(&format!("\n{}\n", paint.strong("IGNORED KINDS")));
    }
    for (kind, files) in &report.unused {
        let files: Vec<String> = files.iter().map(|file| sanitize(file)).collect();
        out.push_str(&format!("  {}: {}\n", sanitize(kind), files.join(", ")));
    }
    for object in report.objects.iter().filter(|object| has_invalid_field(object)) {
        out.push_str(&format!("\n{} {} has an invalid field\n", paint.bad("error:"), sanitize(&object.reference)));
    }
    let count = |wanted: Health| report.objects.iter().filter(|o| o.health() == wanted && !o.is_not_ours()).count();
    out.push_str(&format!(
        "\nobjects in {files} files: {} accepted, {} not ours, {} degraded, {} refused; {} file errors, {} warnings\n",
        count(Health::Accepted),
        report.objects.iter().filter(|o| o.is_not_ours()).count(),
        count(Health::Degraded),
        count(Health::Refused),
        report.files.iter().map(|file| file.findings.len()).sum::<usize>(),
        report.warnings.len()
    ));
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use manifests::{Content, documents};

    const SERVICE: &str =
        "apiVersion: v1\nkind: Service\nmetadata: {name: web, namespace: a}\nspec: {ports: [{port: 80}]}\n";
    const INGRESS: &str = "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {name: web, namespace: a}\nspec:\n  \
        ingressClassName: nginx\n  rules:\n  - host: a.example.com\n    http:\n      paths:\n      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}\n";

    fn examine_texts(texts: &[&str]) -> Report {
        examine_with(texts, Settings::local(PORTS.0, PORTS.1))
    }

    fn examine_with(texts: &[&str], settings: Settings) -> Report {
        let content = |text: &str| Content::Documents(documents(text.as_bytes()));
        let files = texts.iter().enumerate().map(|(i, text)| (PathBuf::from(format!("{i}.yaml")), content(text)));
        let mut directory = Index::default();
        directory.replace_all(files.collect(), BTreeMap::new());
        let cluster = cluster_state(&directory, settings);
        examine(&mut directory, Vec::new(), &cluster)
    }

    #[test]
    fn a_valid_directory_passes() {
        let report = examine_texts(&[SERVICE, INGRESS, "apiVersion: v1\nkind: Pod\nmetadata: {name: p}\n"]);
        assert!(report.is_good(), "{report:?}");
        assert_eq!(report.objects[0].reference, "Ingress/a/web");
    }

    #[test]
    fn invalid_documents_are_located_and_the_rest_is_linted() {
        let bad =
            INGRESS.replace("rules:", "rules: 7\n  other:").replace("name: web, namespace", "name: bad, namespace");
        let report = examine_texts(&["kind: [", &format!("{SERVICE}---\n{bad}---\n{INGRESS}")]);
        assert!(!report.is_good());
        let text = render(&report, 2, Paint::plain());
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].starts_with("0.yaml, document 1 at line 1: not valid YAML at line 1"), "{text}");
        assert!(lines[0].ends_with(" (ManifestInvalid)"), "{text}");
        assert!(lines[1].starts_with("1.yaml, document 2 at line 5: Ingress/a/bad: spec.rules: 7: "), "{text}");
        let summary =
            "\nobjects in 2 files: 1 accepted, 0 not ours, 0 degraded, 0 refused; 2 file errors, 0 warnings\n";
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
        let text = render(&report, 3, Paint::plain());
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
        let text = render(&report, 1, Paint::plain());
        assert!(!report.is_good() && text.contains("did you mean limitStatusCode?"), "{text}");
    }

    #[test]
    fn an_invalid_or_renamed_setting_of_a_template_is_an_error_without_its_class() {
        let template = |spec: &str| {
            format!(
                "apiVersion: scalws.io/v1alpha1\nkind: ProxyFleetTemplate\nmetadata: {{name: t, namespace: a}}\n{spec}"
            )
        };
        assert!(examine_texts(&[&template("spec: {settings: {hsts: {maxAgeSeconds: 1}}}")]).is_good());
        for (spec, expected) in [
            ("spec: {ingress: {}}", "spec.ingress: was renamed to settings"),
            ("spec: {settings: {hsts: {maxAge: 1}}}", "was renamed to maxAgeSeconds"),
            ("spec: {settings: {blockedSourceRanges: [x]}}", "spec.settings.blockedSourceRanges"),
        ] {
            let report = examine_texts(&[&template(spec)]);
            let text = render(&report, 1, Paint::plain());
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
            (format!("{valid}---\n{class}"), [SUCCESS, SUCCESS]),
            (INGRESS.to_owned(), [SUCCESS, FAILED]),
            (valid.replace("host:", "hots:"), [SUCCESS, FAILED]),
            (valid.replace("kind: Ingress", "kind: Ingres"), [SUCCESS, FAILED]),
            (valid.replace("nginx", "ngnix"), [SUCCESS, FAILED]),
            (annotated("nginx.ingress.kubernetes.io", "10.0.0.0/8"), [SUCCESS, SUCCESS]),
            (annotated("nginx.ingress.kubernetes.io", "10.0.0.0/33"), [FAILED, FAILED]),
            (annotated("ngnix.ingress.kubernetes.io", "10.0.0.0/8"), [SUCCESS, FAILED]),
            (annotated("alb.ingress.kubernetes.io", "10.0.0.0/8"), [SUCCESS, FAILED]),
            (annotated("alb.ingress.kubernetes.io", "a").replace("allowlist-source-range", "tags"), [SUCCESS, SUCCESS]),
            (annotated("lint.scalws.io/ignore-foreign-policy: 'true', haproxy.org", "a"), [SUCCESS, SUCCESS]),
            (format!("{valid}---\n{policy}"), [SUCCESS, FAILED]),
            (format!("{valid}---\n{}", policy.replace("name: web", "name: other")), [SUCCESS, SUCCESS]),
        ] {
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join("a.yaml"), &text).unwrap();
            let lint = |strict| {
                let (manifests, output) = (directory.path().to_owned(), crate::cli::Format::Json);
                run(&LintArguments {
                    manifests,
                    echo: false,
                    cross_namespace_paths: false,
                    acme: false,
                    ingress_class: vec!["scalws".to_owned()],
                    strict,
                    output,
                })
            };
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
        let text = render(&report, 2, Paint::plain());
        assert!(report.is_good() && report.has_warnings(), "{text}");
        assert!(
            text.contains("a/users is not in this directory") && text.matches("auth-secret").count() == 1,
            "{text}"
        );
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
    fn invalid_rules_and_listeners_are_errors_but_missing_references_are_not() {
        const HTTP: &str = "{name: a, port: 80, protocol: HTTP}";
        const RULE: &str = "{backendRefs: [{name: web, port: 80}]}";
        let https = "{name: b, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: gone}]}}";
        for (listeners, rule, is_good, message) in [
            (HTTP, "{backendRef: [{name: web, port: 80}]}", false, "unknown field"),
            (HTTP, "{matches: [{path: {type: Prefix, value: /}}]}", false, "path.type"),
            (&format!("{HTTP}, {{name: b, port: 81, protocol: HTTP, hostnames: [a]}}"), RULE, false, "unknown field"),
            (&format!("{HTTP}, {{name: b, port: 81, protocol: http}}"), RULE, false, "use HTTP, HTTPS, TLS"),
            (HTTP, "{backendRefs: [{name: gone, port: 80}]}", true, "a/gone"),
            (&format!("{HTTP}, {https}"), RULE, true, "a/gone"),
            (https, RULE, true, "a/gone"),
        ] {
            let head = "apiVersion: gateway.networking.k8s.io/v1\nmetadata: {name: x, namespace: a}\nkind:";
            let gateway = format!("{head} Gateway\nspec: {{gatewayClassName: scalws, listeners: [{listeners}]}}");
            let route = format!("{head} HTTPRoute\nspec: {{parentRefs: [{{name: x}}], rules: [{rule}]}}");
            let report = examine_texts(&[SERVICE, &gateway, &route]);
            let text = render(&report, 3, Paint::plain());
            assert_eq!((report.is_good(), text.matches(message).count()), (is_good, 1), "{text}");
        }
    }

    #[test]
    fn manifests_that_rely_on_acme_pass_whether_or_not_it_is_assumed() {
        let ingress = INGRESS.replace("spec:\n", "spec:\n  tls: [{hosts: [a.example.com], secretName: tls}]\n");
        let head = "apiVersion: gateway.networking.k8s.io/v1\nmetadata: {name: x, namespace: a}\nkind:";
        let listener =
            "{name: b, port: 443, protocol: HTTPS, hostname: b.test, tls: {options: {scalws.io/acme: 'true'}}}";
        let gateway = format!("{head} Gateway\nspec: {{gatewayClassName: scalws, listeners: [{listener}]}}");
        let route = format!("{head} HTTPRoute\nspec: {{parentRefs: [{{name: x}}]}}");
        for acme in [false, true] {
            let settings =
                Settings { acme_namespace: acme.then(|| ACME_NAMESPACE.to_owned()), ..Settings::local(80, 443) };
            let report = examine_with(&[SERVICE, &ingress, &gateway, &route], settings);
            let text = render(&report, 4, Paint::plain());
            assert!(report.is_good(), "{text}");
            let seen = ["not been issued yet", "--acme-directory", "SecretMissing"].map(|part| text.contains(part));
            assert_eq!(seen, [acme, !acme, !acme], "{text}");
        }
    }

    #[test]
    fn an_unsupported_gateway_api_kind_is_reported() {
        let report = examine_texts(&["apiVersion: gateway.networking.k8s.io/v1\nkind: New\nmetadata: {name: one}\n"]);
        let text = render(&report, 1, Paint::plain());
        assert!(text.starts_with("0.yaml, document 1 at line 1: New/default/one: unknown kind New, so"), "{text}");
        assert!(!report.is_good());
    }
}
