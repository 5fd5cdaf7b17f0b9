//! These generators make Gateway API objects that compete with each other and with Ingresses for a few hosts.
//!
//! They refer to the Services, Secrets, ConfigMaps and RoutePolicies `o0` and `o1` of their namespace.

use serde_json::{Value, json};
use testkit::Rng;

/// The namespaces that may have a Gateway `g0` or `g1` and a ListenerSet `s0`.
pub(crate) const NAMESPACES: [&str; 5] = ["a", "a", "a", "b", "c"];
// A wildcard for a public suffix owns no name below it, so only the ownership model has one.
const HOSTNAMES: [&str; 7] = ["h.x.io", "h.x.io", "g.x.io", "www.h.x.io", "*.x.io", "*.h.x.io", "*.x.io"];
const GROUP: &str = "gateway.networking.k8s.io";

pub(crate) fn api_version(kind: &str) -> String {
    if kind == "RoutePolicy" { "scalws.io/v1alpha1".to_owned() } else { format!("{GROUP}/v1") }
}

pub(crate) fn manifest(kind: &str, namespace: &str, name: &str, created: usize, spec: Value) -> Value {
    let metadata =
        json!({"namespace": namespace, "name": name, "creationTimestamp": format!("2024-01-01T00:00:{created:02}Z")});
    let mut manifest = json!({"apiVersion": api_version(kind), "kind": kind, "metadata": metadata});
    manifest["spec"] = spec;
    manifest
}

/// Returns a GatewayClass that names [`fleet_template`].
pub(crate) fn template_class(name: &str) -> Value {
    let template = json!({"group": "scalws.io", "kind": "ProxyFleetTemplate", "namespace": "scalws", "name": "each"});
    manifest(
        "GatewayClass",
        "",
        name,
        0,
        json!({"controllerName": gateway_types::GATEWAY_CONTROLLER, "parametersRef": template}),
    )
}

/// Returns a ProxyFleetTemplate with a pod and the fields of `spec`.
pub(crate) fn fleet_template(spec: &Value) -> Value {
    let mut template = manifest("ProxyFleetTemplate", "scalws", "each", 0, spec.clone());
    template["apiVersion"] = json!("scalws.io/v1alpha1");
    template["spec"]["pod"] = json!({"metadata": {"labels": {"app.kubernetes.io/component": "gateway-proxy"}}});
    template
}

fn own(rng: &mut Rng) -> &'static str {
    if rng.one_in(3) { "o1" } else { "o0" }
}

/// Returns a reference to an object of the same namespace or, sometimes, of namespace `c`.
fn reference(rng: &mut Rng, mut fields: Value) -> Value {
    fields["name"] = json!(own(rng));
    fields["namespace"] = json!(rng.one_in(6).then_some("c"));
    fields
}

fn namespaces(rng: &mut Rng) -> Value {
    let not_red = json!({"matchExpressions": [{"key": "team", "operator": "NotIn", "values": ["red"]}]});
    match rng.index(6) {
        0 => json!({"namespaces": {"from": "Same"}}),
        1 => json!({"namespaces": {"from": "Selector", "selector": not_red}}),
        _ => json!({"namespaces": {"from": "All"}}),
    }
}

fn listeners(rng: &mut Rng) -> Value {
    let listeners = (0..=rng.index(3)).map(|i| {
        let ports = [(80, "HTTP"), (80, "HTTP"), (443, "HTTPS"), (443, "HTTPS"), (443, "HTTPS")];
        let streams = [(443, "TLS"), (443, "TLS"), (443, "TLS"), (9000, "TCP"), (9000, "UDP")];
        let (port, protocol) = match rng.index(9) {
            0 => (*rng.pick(&[80, 9000]), *rng.pick(&["HTTP", "HTTPS", "TLS", "TCP", "UDP"])),
            1..=3 => *rng.pick(&streams),
            _ => *rng.pick(&ports),
        };
        let tls = match protocol {
            "TLS" if rng.one_in(2) => Some(json!({"mode": "Passthrough"})),
            "TLS" | "HTTPS" => Some(json!({"certificateRefs": [reference(rng, json!({}))]})),
            _ => None,
        };
        let hostname = (!["TCP", "UDP"].contains(&protocol) && rng.one_in(2)).then(|| *rng.pick(&HOSTNAMES));
        json!({"name": format!("l{i}"), "port": port, "protocol": protocol, "hostname": hostname, "tls": tls, "allowedRoutes": namespaces(rng)})
    });
    listeners.collect()
}

pub(crate) fn gateway(rng: &mut Rng, namespace: &str, name: &str, created: usize) -> Value {
    let mut spec =
        json!({"gatewayClassName": "scalws", "listeners": listeners(rng), "allowedListeners": namespaces(rng)});
    if rng.one_in(3) {
        let kind = *rng.pick(&["ConfigMap", "Secret"]);
        let ca = reference(rng, json!({"group": "", "kind": kind}));
        spec["tls"]["frontend"] = json!({"default": {"validation": {"caCertificateRefs": [ca]}}});
    }
    if rng.one_in(4) {
        spec["tls"]["backend"] = json!({"clientCertificateRef": reference(rng, json!({}))});
    }
    manifest("Gateway", namespace, name, created, spec)
}

/// Returns a reference to one of `parents`, which are manifests.
fn parent(rng: &mut Rng, parents: &[&Value]) -> Value {
    let parent = *rng.pick(parents);
    json!({"kind": parent["kind"], "namespace": parent["metadata"]["namespace"], "name": parent["metadata"]["name"]})
}

pub(crate) fn listener_set(rng: &mut Rng, gateways: &[&Value], namespace: &str, name: &str, created: usize) -> Value {
    let spec = json!({"parentRef": parent(rng, gateways), "listeners": listeners(rng)});
    manifest("ListenerSet", namespace, name, created, spec)
}

pub(crate) fn route(rng: &mut Rng, parents: &[&Value], namespace: &str, name: &str, created: usize) -> Value {
    let first = *rng.pick(parents);
    let listener = rng.pick(first["spec"]["listeners"].as_array().unwrap());
    let others: Vec<_> = (0..rng.index(2)).map(|_| parent(rng, parents)).collect();
    let parents = [vec![parent(rng, &[first])], others].concat();
    let hostnames: Vec<_> = (0..rng.index(3)).map(|_| *rng.pick(&HOSTNAMES)).collect();
    if let Some(protocol @ ("TLS" | "TCP" | "UDP")) = listener["protocol"].as_str() {
        let mut spec = json!({"parentRefs": parents, "rules": [{"backendRefs": [{"name": own(rng), "port": 80}]}]});
        if protocol == "TLS" {
            spec["hostnames"] = json!(hostnames);
        }
        return manifest(&format!("{protocol}Route"), namespace, name, created, spec);
    }
    let is_grpc = rng.one_in(10);
    let rules = (0..=rng.index(2)).map(|i| {
        let path = match rng.index(8) {
            0 => json!({"type": "RegularExpression", "value": rng.pick(&["/p/.*", "/p[0-9]"])}),
            1 => json!({"type": "Exact", "value": rng.pick(&["/", "/p"])}),
            _ => json!({"value": rng.pick(&["/", "/", "/p", "/p/", "/p/q"])}),
        };
        let one = if is_grpc { json!({"method": {"service": "p"}}) } else { json!({"path": path}) };
        let auth = json!({"type": "ExternalAuth", "externalAuth": {"protocol": "HTTP", "backendRef": reference(rng, json!({"port": 80}))}});
        let policy = json!({"type": "ExtensionRef", "extensionRef": {"group": "scalws.io", "kind": "RoutePolicy", "name": own(rng)}});
        let filters: Vec<_> = [auth, policy].into_iter().filter(|_| rng.one_in(4)).collect();
        json!({"name": format!("l{i}"), "matches": [one], "filters": filters, "backendRefs": [{"name": own(rng), "port": 80}]})
    });
    let rules: Vec<_> = rules.collect();
    let spec = json!({"parentRefs": parents, "hostnames": hostnames, "rules": rules});
    manifest(if is_grpc { "GRPCRoute" } else { "HTTPRoute" }, namespace, name, created, spec)
}

/// Returns a grant that lets `from` refer to everything in namespace `c`.
pub(crate) fn grant(from: &str) -> Value {
    let kinds =
        ["Gateway", "ListenerSet", "HTTPRoute"].map(|kind| json!({"group": GROUP, "kind": kind, "namespace": from}));
    let to = ["Secret", "ConfigMap", "Service"].map(|kind| json!({"group": "", "kind": kind}));
    manifest("ReferenceGrant", "c", from, 0, json!({"from": kinds, "to": to}))
}

pub(crate) fn tls_policy(rng: &mut Rng, namespace: &str, name: &str, created: usize) -> Value {
    let target =
        json!({"group": "", "kind": "Service", "name": own(rng), "sectionName": rng.one_in(4).then_some("other")});
    let ca = json!({"group": "", "kind": rng.pick(&["ConfigMap", "Secret"]), "name": own(rng)});
    let spec = json!({"targetRefs": [target], "validation": {"hostname": "b.x.io", "caCertificateRefs": [ca]}});
    manifest("BackendTLSPolicy", namespace, name, created, spec)
}

/// Returns a RoutePolicy without targets. Most deny the client of the model proxy.
pub(crate) fn route_policy(rng: &mut Rng, namespace: &str, name: &str, created: usize) -> Value {
    let spec = match rng.index(7) {
        0 | 1 => json!({"allowSourceRanges": [rng.pick(&["10.0.0.0/8", "10.1.0.0/16"])]}),
        2 => json!({"basicAuth": {"secretName": own(rng)}}),
        3 => json!({"jwt": {"issuer": "i", "audiences": ["a"], "jwks": {"secretName": own(rng)}}}),
        4 if created.is_multiple_of(3) => {
            json!({"externalAuth": {"backendRef": {"namespace": "a", "name": "o0", "port": 80}}})
        }
        4 => {
            let host = if created.is_multiple_of(2) { "sso.example" } else { "o0.a.svc" };
            json!({"externalAuth": {"url": format!("http://{host}/")}, "authRequestHeaders": {"remove": ["cookie"]}})
        }
        5 => json!({"rules": [{"respond": {"statusCode": 403}}]}),
        _ => {
            let size = rng.index(3);
            let pages = json!({"statusCodes": [503], "backendRef": {"name": format!("o{size}"), "port": 80}});
            json!({"requestHeaders": {"remove": ["x"]}, "maxBodyBytes": size, "errorPages": pages})
        }
    };
    manifest("RoutePolicy", namespace, name, created, spec)
}

/// Returns a RoutePolicy for a Gateway, ListenerSet or route, or for its first listener or rule.
pub(crate) fn targeted_policy(rng: &mut Rng, target: &Value, name: &str, created: usize) -> Value {
    let mut policy = route_policy(rng, target["metadata"]["namespace"].as_str().unwrap(), name, created);
    let (kind, name, section) = (&target["kind"], &target["metadata"]["name"], rng.one_in(3).then_some("l0"));
    policy["spec"]["targetRefs"] = json!([{"group": GROUP, "kind": kind, "name": name, "sectionName": section}]);
    policy
}

/// Makes a RoutePolicy unknown in part, undecodable, invalid or too large.
pub(crate) fn break_policy(rng: &mut Rng, policy: &mut Value) {
    let (field, value) = match rng.index(4) {
        0 => ("future", json!(true)),
        1 => ("rules", json!(1)),
        2 => ("denySourceRanges", json!(["x"])),
        _ => ("denySourceRanges", json!(["1".repeat(128 << 10)])),
    };
    policy["spec"][field] = value;
}

/// Gets a part of an object refused by an unknown field or an unsupported value. Returns its location.
pub(crate) fn refuse(rng: &mut Rng, object: &mut Value) -> &'static str {
    let faults = [
        ("/spec", "future", json!(true)),
        ("/spec", "infrastructure", json!({"parametersRef": {"group": "x", "kind": "X", "name": "x"}})),
        ("/spec/listeners/0", "filters", json!({"requests": [{"type": "ExtensionRef"}]})),
        ("/spec/listeners/0/tls", "options", json!({"x.io/strict": "true"})),
        ("/spec/listeners/0/allowedRoutes", "future", json!(true)),
        ("/spec/listeners/0/allowedRoutes/namespaces", "from", json!("Future")),
        ("/spec/allowedListeners/namespaces/selector/matchExpressions/0", "values", json!([])),
        ("/spec/listeners/0/allowedRoutes/namespaces/selector/matchExpressions/0", "values", json!([])),
        ("/spec/rules/0/backendRefs/0", "weight", json!(1_000_001)),
        ("/spec/rules/0", "timeouts", json!({"request": "soon"})),
        ("/spec/rules/0/matches/0", "future", json!(true)),
        ("/spec/rules/0/matches/0", "headers", json!([{"name": "x", "type": "RegularExpression", "value": "("}])),
        ("/spec/rules/0/matches/0/path", "type", json!("Future")),
        ("/spec/rules/0/filters/0", "type", json!("Future")),
        ("/spec/rules/0/filters/0/externalAuth", "future", json!(true)),
        ("/spec/rules/0/backendRefs/0", "filters", json!([{"type": "CORS", "cors": {}}])),
    ];
    let possible: Vec<_> =
        faults.into_iter().filter(|(at, ..)| object.pointer(at).is_some_and(Value::is_object)).collect();
    let (at, field, value) = rng.pick(&possible).clone();
    object.pointer_mut(at).unwrap()[field] = value;
    at
}
