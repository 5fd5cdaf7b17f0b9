//! Finds the policies and annotations of other gateways that would be lost.

use manifests::display_path;
use serde_json::{Value, json};
use status::ObjectStatus;
use translate::{BUILTIN_GATEWAY_CLASSES, ClusterState, ForeignClass, Object, ObjectKind};

use super::findings::{Finding, Level};
use crate::client::cluster::text;
use crate::commands::foreign_policies::{FIX, Served, is_target, reference, trimmed};
use crate::output::health::StatusExt as _;
use crate::repository::{Cause, Manifest, Repository, implemented_kind, object_id};

const REASON: &str = "ForeignPolicy";

/// `objects` are the results of translation, and the objects of other controllers. `backends` are the references of the
/// Services that get requests.
pub(super) fn find(
    repository: &Repository,
    objects: &[ObjectStatus],
    cluster: &ClusterState,
    backends: Vec<String>,
) -> Vec<Finding> {
    let targets = targets_and_fleets(repository);
    // A route whose Gateway is unknown may be ours, unless all Gateways of the input are another controller's.
    let has_only_other_gateways = has_only_other_gateways(repository, objects);

    let mut known = Vec::new();
    let mut ours = backends;
    for object in objects {
        let is_route = object.reference.split('/').next().is_some_and(|kind| kind.ends_with("Route"));
        if object.is_not_ours() {
            known.push(object.reference.clone());
        } else if !(is_route && has_only_other_gateways) {
            known.push(object.reference.clone());
            ours.push(object.reference.clone());
        }
    }
    let served = Served::new(&ours, &targets);
    let known = Served::new(&known, &targets);

    let unknown_level = if has_only_other_gateways { Level::Warning } else { Level::Error };
    let mut findings = Vec::new();
    for (Manifest { place, .. }, ref value) in repository.objects("checking policies") {
        let path = display_path(&place.file);
        findings.extend(served.find(value).iter().map(|message| finding(Level::Error, &path, value, message)));
        findings.extend(describe_unknown(&known, value).map(|message| finding(unknown_level, &path, value, &message)));
    }

    // The names of annotations and the targets of a policy can be read without rendering the object.
    let sources = repository.unchecked.iter().map(|source| &source.value);
    let ingresses = sources.filter(|value| may_be_our_ingress(value, cluster)).map(object_id);
    let maybe_ours = Vec::from_iter(ours.iter().cloned().chain(ingresses));
    let maybe_served = Served::new(&maybe_ours, &targets);
    for source in &repository.unchecked {
        let messages = maybe_served.find(&source.value);
        findings.extend(messages.iter().map(|message| finding(Level::Error, &source.file, &source.value, message)));
    }
    findings
}

/// Returns what [`Served`] reads of the manifests: the possible targets of a policy, and the fleets.
fn targets_and_fleets(repository: &Repository) -> Vec<Value> {
    let mut kept = Vec::new();
    for (manifest, value) in repository.objects("finding targets of policies") {
        match manifest.kind {
            Some(ObjectKind::ProxyFleet | ObjectKind::ProxyFleetTemplate) => kept.push(value),
            Some(kind) if is_target(kind) => kept.push(trimmed(value)),
            _ => {}
        }
    }
    kept
}

fn finding(level: Level, path: &str, object: &Value, message: &str) -> Finding {
    Finding::new(level, REASON, path, &reference(object), format!("{message}; {FIX}"))
}

/// Returns whether an unchecked object is an Ingress whose class is ours, or is not a valid name yet.
pub(super) fn may_be_our_ingress(object: &Value, cluster: &ClusterState) -> bool {
    if implemented_kind(object) != Some(ObjectKind::Ingress) {
        return false;
    }
    let annotation = &object["metadata"]["annotations"]["kubernetes.io/ingress.class"];
    let class = object["spec"]["ingressClassName"].as_str().or(annotation.as_str());
    if class.is_some_and(|class| crate::cli::reference::name(class).is_err()) {
        return true;
    }

    // The object itself may be invalid until it is rendered.
    let same_class = Object::from_value(json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": { "name": "unchecked" },
        "spec": { "ingressClassName": class, "rules": [{ "host": "example.com" }] },
    }));
    matches!(same_class, Ok(Object::Ingress(ingress)) if ForeignClass::of(cluster, &ingress).is_none())
}

fn has_only_other_gateways(repository: &Repository, objects: &[ObjectStatus]) -> bool {
    let checked = objects.iter().filter(|object| object.reference.starts_with("Gateway/"));
    let mut are_theirs = Vec::from_iter(checked.map(ObjectStatus::is_not_ours));

    for source in repository.unchecked.iter().filter(|source| source.kinds.iter().any(|kind| kind == "Gateway")) {
        let class = text(&source.value["spec"]["gatewayClassName"]);
        // Such a patch leaves the class as it is.
        if source.cause == Cause::Patch && class.is_empty() {
            continue;
        }
        let is_defined = objects.iter().any(|object| object.reference == format!("GatewayClass//{class}"));
        let is_known = crate::cli::reference::name(class).is_ok();
        are_theirs.push(is_known && !is_defined && !BUILTIN_GATEWAY_CLASSES.contains(&class));
    }
    !are_theirs.is_empty() && !are_theirs.contains(&false)
}

/// Describes the targets of a policy that were not checked, such as the routes of a chart.
fn describe_unknown(known: &Served<'_>, policy: &Value) -> Option<String> {
    let targets = known.unknown_targets(policy);
    if targets.is_empty() {
        return None;
    }
    Some(format!("{} was not checked, and ScalWS would serve it without this policy", targets.join(", ")))
}

#[cfg(test)]
mod tests {
    use crate::commands::lint::tests::examine_texts;

    /// `gate`, `more` and `web` are ours, `theirs` is another controller's, and the parent of `app` is elsewhere.
    const OBJECTS: &str = "
kind: List
items:
- {apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: gate, namespace: a, labels: {tier: edge}},
   spec: {gatewayClassName: scalws, allowedListeners: {namespaces: {from: Same}}, listeners: [{name: a, port: 80, protocol: HTTP}]}}
- {apiVersion: gateway.networking.k8s.io/v1, kind: ListenerSet, metadata: {name: more, namespace: a},
   spec: {parentRef: {name: gate}, listeners: [{name: b, port: 80, protocol: HTTP, hostname: b.test}]}}
- {apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: web, namespace: a, labels: {sso: 'on'}},
   spec: {parentRefs: [{name: gate}], rules: [{backendRefs: [{name: web, port: 80}]}]}}
- {apiVersion: v1, kind: Service, metadata: {name: web, namespace: a}, spec: {ports: [{port: 80}]}}
- {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web, namespace: a},
   spec: {ingressClassName: nginx, rules: [{host: i.test}]}}
- {apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: theirs, namespace: a},
   spec: {gatewayClassName: other, listeners: []}}
- {apiVersion: v1, kind: Service, metadata: {name: theirs, namespace: a}, spec: {ports: [{port: 80}]}}
- {apiVersion: gateway.networking.k8s.io/v1, kind: GRPCRoute, metadata: {name: app, namespace: c},
   spec: {parentRefs: [{name: shared, namespace: infra}]}}
";

    fn messages(text: &str) -> Vec<String> {
        let findings = examine_texts(&[text]).findings.into_iter().filter(|finding| finding.reason == super::REASON);
        findings.map(|finding| finding.message).filter(|message| message.starts_with("ScalWS")).collect()
    }

    /// Returns the objects that a policy is reported for.
    fn reached(kind: &str, metadata: &str, spec: &str) -> String {
        let (group, kind) = kind.split_once(' ').unwrap();
        let policy =
            format!("- {{apiVersion: {group}/v1, kind: {kind}, metadata: {{name: p, {metadata}}}, spec: {{{spec}}}}}");
        let message = messages(&format!("{OBJECTS}{policy}")).concat();
        message.trim_start_matches("ScalWS serves ").split(" without ").next().unwrap().to_owned()
    }

    #[test]
    fn a_policy_of_any_kind_is_reported_exactly_if_it_targets_what_we_serve() {
        let routes = |selector: &str| format!("targetSelectors: [{{kind: HTTPRoute, {selector}}}]");
        let expression = |rest: &str| routes(&format!("matchExpressions: [{{key: sso, operator: {rest}}}]"));
        for (namespace, spec, expected) in [
            ("a", "targetRef: {group: gateway.networking.k8s.io, kind: Gateway, name: gate}", "Gateway/a/gate"),
            ("a", "targetRefs: [{kind: Gateway, name: theirs}, {kind: ListenerSet, name: more}]", "ListenerSet/a/more"),
            ("a", "targetRefs: [{kind: HTTPRoute, name: web, sectionName: x}]", "HTTPRoute/a/web"),
            ("a", "targetRefs: [{group: networking.k8s.io, kind: Ingress, name: web}]", "Ingress/a/web"),
            ("a", "targetRef: {group: '', kind: Service, name: web}", "Service/a/web"),
            ("b", "targetRef: {kind: GatewayClass, name: scalws}", "GatewayClass/scalws"),
            ("b", "targetRef: {kind: HTTPRoute, name: web, namespace: a}", "HTTPRoute/a/web"),
            ("null", "targetRef: {kind: HTTPRoute, name: web}", "HTTPRoute/a/web"),
            ("c", "targetRefs: [{kind: GRPCRoute, name: app}]", "GRPCRoute/c/app"),
            ("a", &routes(""), "HTTPRoute/a/web"),
            ("a", &routes("matchLabels: {sso: 'on'}"), "HTTPRoute/a/web"),
            ("a", &routes("matchLabels: 7"), "HTTPRoute/a/web"),
            ("b", &routes("namespaces: {from: All}"), "HTTPRoute/a/web"),
            ("a", &expression("In, values: ['on']"), "HTTPRoute/a/web"),
            ("a", &expression("Exists"), "HTTPRoute/a/web"),
            ("a", &expression("NotIn, values: ['on']"), ""),
            ("a", &expression("DoesNotExist"), ""),
            ("a", &routes("matchLabels: {sso: 'off'}"), ""),
            ("b", &routes(""), ""),
            ("b", "targetRef: {kind: HTTPRoute, name: web}", ""),
            ("a", "targetRefs: [{kind: Gateway, name: theirs}, {kind: Service, name: theirs}]", ""),
            ("a", "targetRef: {kind: GatewayClass, name: other}", ""),
            ("a", "targetRef: {group: networking.istio.io, kind: Gateway, name: gate}", ""),
            ("a", "targetRef: {kind: Deployment, name: web}", ""),
            ("a", "targetRefs: [7, null], targetRef: x", ""),
            ("a", "selector: {matchLabels: {tier: edge}}", ""),
        ] {
            // The second has the name of one of our kinds.
            for kind in ["gateway.envoyproxy.io SecurityPolicy", "example.com RoutePolicy"] {
                assert_eq!(reached(kind, &format!("namespace: {namespace}"), spec), expected, "{namespace} {spec}");
            }
        }
    }

    #[test]
    fn our_own_and_acknowledged_policies_are_not_reported() {
        let spec = "targetRefs: [{kind: Service, name: web}]";
        assert_eq!(reached("gateway.networking.k8s.io BackendTLSPolicy", "namespace: a", spec), "");
        for (value, expected) in [("true", ""), ("false", "Service/a/web")] {
            let metadata = format!("namespace: a, annotations: {{lint.scalws.io/ignore-foreign-policy: '{value}'}}");
            assert_eq!(reached("networking.gke.io GCPBackendPolicy", &metadata, spec), expected);
        }
    }

    #[test]
    fn an_istio_policy_is_reported_if_it_selects_the_pods_of_a_gateway() {
        for (namespace, spec, is_reported) in [
            ("a", "selector: {matchLabels: {gateway.networking.k8s.io/gateway-name: gate}}", true),
            ("a", "workloadSelector: {labels: {istio.io/gateway-name: gate}}", true),
            ("istio-system", "selector: {matchLabels: {tier: edge}}", true),
            ("a", "action: DENY", true),
            ("b", "action: DENY", false),
            ("a", "selector: {matchLabels: {app: web}}", false),
            ("a", "selector: {matchLabels: {istio.io/gateway-name: theirs}}", false),
            ("a", "targetRefs: [{kind: Gateway, name: theirs}]", false),
        ] {
            let found = reached("security.istio.io AuthorizationPolicy", &format!("namespace: {namespace}"), spec);
            assert_eq!(found, if is_reported { "Gateway/a/gate" } else { "" }, "{namespace} {spec}");
        }
    }

    #[test]
    fn protective_annotations_are_reported_unless_a_fleet_reads_them() {
        let fleet = "- {apiVersion: scalws.io/v1alpha1, kind: ProxyFleet, metadata: {name: default, namespace: scalws},
   spec: {workload: {kind: Deployment, name: a}, settings: {ingress: {annotationsPrefix: corp.example}}}}";
        for (kind, name, key, is_reported) in [
            ("Ingress", "web", "traefik.ingress.kubernetes.io/router.middlewares", true),
            ("Ingress", "web", "alb.ingress.kubernetes.io/auth-type", true),
            ("Ingress", "web", "haproxy.router.openshift.io/ip_whitelist", true),
            ("Ingress", "web", "haproxy.org/allow-list", true),
            ("Ingress", "web", "ingress.pomerium.io/policy", true),
            ("Ingress", "web", "helm.sh/resource-policy", false),
            ("HTTPRoute", "web", "konghq.com/plugins", true),
            ("HTTPRoute", "web", "nginx.ingress.kubernetes.io/auth-url", true),
            ("Service", "web", "cloud.google.com/backend-config", true),
            ("Service", "theirs", "konghq.com/plugins", false),
            ("Ingress", "web", "nginx.ingress.kubernetes.io/auth-realm", false),
            ("Ingress", "web", "corp.example/auth-realm", false),
            ("Ingress", "web", "example.com/author", false),
            ("Ingress", "web", "cert-manager.io/cluster-issuer", false),
        ] {
            let head = format!("kind: {kind}, metadata: {{name: {name}, ");
            let annotated = OBJECTS.replace(&head, &format!("{head}annotations: {{{key}: x}}, "));
            assert_ne!(annotated, OBJECTS);
            let found = messages(&format!("{annotated}{fleet}"));
            assert_eq!(found.iter().filter(|it| it.contains(key)).count(), usize::from(is_reported), "{kind} {key}");
        }
    }
}
