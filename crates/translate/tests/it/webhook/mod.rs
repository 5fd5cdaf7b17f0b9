//! The webhook denies only faults that a request adds, and without a lookup it reveals nothing of any namespace.

mod references;
mod served;
mod updates;

use std::sync::{Arc, LazyLock};

use serde_json::{Value, json};
use translate::webhook::{Classes, MESSAGES_MAX, REQUEST_BYTES_MAX, Response, review};
use translate::{Change, Engine, INGRESS_CONTROLLER, Object, Settings};

const ALLOW: &str = "allowlist-source-range";

fn class(name: &str, controller: &str, fleet: &str) -> Value {
    let parameters = json!({
        "apiGroup": "scalws.io", "kind": "ProxyFleet", "scope": "Namespace", "namespace": "proxies", "name": fleet,
    });
    let annotations = json!({ "ingressclass.kubernetes.io/is-default-class": (name == "ours").to_string() });
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass",
        "metadata": { "name": name, "annotations": annotations },
        "spec": { "controller": controller, "parameters": parameters },
    })
}

fn own(kind: &str, mut spec: Value) -> Value {
    if kind == "ProxyFleet" {
        spec["workload"] = json!({ "kind": "Deployment", "name": "edge" });
    }
    let metadata = json!({ "name": "edge", "namespace": "proxies" });
    json!({ "apiVersion": "scalws.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec })
}

fn put(object: &Value) -> Change {
    Change::Put(Arc::new(Object::from_value(object.clone()).unwrap()))
}

/// Returns an engine with the classes `ours` (the default), `orphan` and `theirs`, given the fleet's settings and other
/// objects.
fn engine(settings: &Value, others: &[Value]) -> Engine {
    let mut engine = Engine::new(Settings { acme_namespace: Some("acme".to_owned()), ..Settings::local(80, 443) });
    let objects = [
        class("ours", INGRESS_CONTROLLER, "edge"),
        class("orphan", INGRESS_CONTROLLER, "missing"),
        class("theirs", "example.com/other", "edge"),
        own("ProxyFleet", json!({ "settings": settings })),
    ];
    engine.apply(objects.iter().chain(others).map(put).collect());
    engine
}

fn classes(settings: &Value, others: &[Value]) -> Classes {
    Classes::of(engine(settings, others).cluster())
}

fn ingress(annotations: &[(&str, &str)], paths: &[&str]) -> Value {
    let annotations = annotations.iter().map(|(name, text)| (format!("nginx.ingress.kubernetes.io/{name}"), *text));
    let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
    let paths =
        paths.iter().map(|path| json!({ "path": path, "pathType": "ImplementationSpecific", "backend": backend }));
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": { "name": "web", "namespace": "shop", "annotations": annotations.collect::<Value>() },
        "spec": { "ingressClassName": "ours", "rules": [{ "host": "shop.test", "http": { "paths": paths.collect::<Value>() } }] },
    })
}

fn with_class(mut ingress: Value, class: impl Into<Value>) -> Value {
    ingress["spec"]["ingressClassName"] = class.into();
    ingress
}

fn request(operation: &str, object: &Value, old: &Value) -> Vec<u8> {
    let request = json!({ "uid": "1", "operation": operation, "object": object, "oldObject": old });
    json!({ "request": request }).to_string().into()
}

fn send(operation: &str, object: &Value, old: &Value) -> Response {
    static CLASSES: LazyLock<Classes> = LazyLock::new(|| classes(&json!({}), &[]));
    review(&CLASSES, &request(operation, object, old)).unwrap().0
}

fn create(object: &Value) -> Response {
    send("CREATE", object, &Value::Null)
}

#[test]
fn an_object_that_is_invalid_in_itself_is_denied() {
    let invalid = ingress(&[(ALLOW, "10.0.0.0/33")], &["/"]);
    let many: Vec<String> = (0..5_001).map(|number| format!("/{number}")).collect();
    for (object, expected) in [
        (invalid.clone(), r#"annotation allowlist-source-range: "10.0.0.0/33" is not a valid CIDR"#),
        (with_class(invalid, Value::Null), "10.0.0.0/33"),
        (ingress(&[("allowlist-source-rang", "10.0.0.0/8")], &["/"]), "did you mean allowlist-source-range?"),
        (ingress(&[("proxy-body-size", "ten")], &["/"]), "proxy-body-size"),
        (ingress(&[("auth-url", "http://169.254.169.254/")], &["/"]), "is not allowed"),
        (ingress(&[("auth-type", "basic"), ("auth-secret", "blog/users")], &["/"]), "another namespace"),
        (ingress(&[("use-regex", "true")], &["/(a"]), "use a valid regex"),
        (ingress(&[], &["/", "/a?b"]), "spec.rules[0].http.paths[1].path"),
        (ingress(&[], &many.iter().map(String::as_str).collect::<Vec<_>>()), "split the Ingress"),
        (own("ProxyFleet", json!({ "settings": { "blockedSourceRanges": ["10.0.0.0/33"] } })), "blockedSourceRanges"),
        (own("ProxyFleet", json!({ "settings": { "globalAuth": { "url": "http://a.test/$typo" } } })), "Auth.url:"),
        (own("ProxyFleet", json!({ "extraPorts": [{ "port": 80, "protocol": "TCP" }] })), "spec.extraPorts[0]"),
        (
            own("ProxyFleet", json!({ "settings": { "tls": { "http3": true, "versions": ["TLSv1.2"] } } })),
            "spec.settings.tls.http3: true needs TLS 1.3",
        ),
        (
            own(
                "ProxyFleetTemplate",
                json!({ "settings": { "tls": { "http3": true }, "proxyProtocolSourceRanges": ["10.0.0.0/8"] } }),
            ),
            "spec.settings.tls.http3: true cannot be combined with proxyProtocolSourceRanges",
        ),
        (
            own(
                "ProxyFleet",
                json!({ "settings": { "tls": { "http3": true } }, "extraPorts": [{ "port": 443, "protocol": "UDP" }] }),
            ),
            "spec.extraPorts: UDP port 443",
        ),
        (own("ProxyFleet", json!({ "addresses": ["not a name"] })), "spec.addresses[0]"),
        (own("ProxyFleetTemplate", json!({ "limits": { "addresses": ["10.0.0.0/33"] } })), "spec.limits.addresses"),
        (
            own("ProxyFleetTemplate", json!({ "settings": { "ingress": {"redirectStatusCode": 200} } })),
            "redirectStatusCode",
        ),
        (own("RoutePolicy", json!({ "basicAuht": {} })), "spec.basicAuht: unknown field"),
        (own("RoutePolicy", json!({ "basicAuth": { "secretName": "missing" }, "rules": [{}] })), "spec.rules[0]"),
    ] {
        let response = create(&object);
        assert!(matches!(&response.faults[..], [fault] if fault.contains(expected)), "{expected}: {response:?}");
    }
}

#[test]
fn without_a_lookup_missing_references_and_other_controllers_get_neither_a_denial_nor_a_warning() {
    let invalid = ingress(&[(ALLOW, "10.0.0.0/33")], &["/"]);
    let target = json!({ "group": gateway_types::GROUP, "kind": "Gateway", "name": "missing" });
    let references =
        json!({ "tls": { "defaultCertificate": "missing" }, "defaultBackend": { "serviceName": "missing" } });
    for object in [
        ingress(&[(ALLOW, "10.0.0.0/8"), ("auth-type", "basic"), ("auth-secret", "missing")], &["/"]),
        ingress(&[("canary", "true"), ("canary-weight", "5")], &["/a/?(.*)"]),
        with_class(invalid.clone(), "theirs"),
        with_class(invalid, "unknown"),
        own("ProxyFleet", json!({ "settings": references })),
        own("ProxyFleetTemplate", json!({ "replicas": 3 })),
        own("RoutePolicy", json!({ "basicAuth": { "secretName": "missing" }, "targetRefs": [target] })),
        json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": "Not valid" } }),
    ] {
        assert_eq!(create(&object), Response { uid: "1".to_owned(), ..Response::default() }, "{object}");
    }
}

#[test]
fn what_depends_on_the_fleet_or_has_no_effect_is_a_warning() {
    for (object, expected) in [
        (ingress(&[("server-snippet", "a;")], &["/"]), "unless the fleet exempts this namespace, the Ingress is not"),
        (with_class(ingress(&[(ALLOW, "10.0.0.0/33")], &["/"]), "orphan"), "IngressClass orphan is missing"),
        (ingress(&[("proxy-body-siz", "1m")], &["/"]), "did you mean proxy-body-size?"),
    ] {
        let Response { faults, warnings, .. } = create(&object);
        assert!(faults.is_empty(), "{faults:?}");
        assert!(matches!(&warnings[..], [warning] if warning.contains(expected)), "{expected}: {warnings:?}");
    }
}

#[test]
fn only_an_update_that_adds_a_fault_is_denied() {
    let bad = ingress(&[(ALLOW, "10.0.0.0/33,10.0.0.0/34")], &["/a?b"]);
    let mut terminating = bad.clone();
    terminating["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    for (old, new, faults, warnings) in [
        (&ingress(&[], &["/"]), &bad, 2, 0),
        (&with_class(bad.clone(), "theirs"), &bad, 2, 0),
        (&bad, &bad, 0, 2),
        // A partial fix, and a path that has moved.
        (&bad, &ingress(&[(ALLOW, "10.0.0.0/8,10.0.0.0/34")], &["/", "/a?b"]), 0, 2),
        (&bad, &ingress(&[("denylist-source-range", "x")], &["/a?b"]), 1, 1),
        (&bad, &ingress(&[], &["/a?b", "/c?d"]), 1, 1),
        (&ingress(&[], &["/"]), &terminating, 0, 0),
    ] {
        let response = send("UPDATE", new, old);
        assert_eq!((response.faults.len(), response.warnings.len()), (faults, warnings), "{new}: {response:?}");
    }
    assert!(send("DELETE", &Value::Null, &bad).faults.is_empty());
}

#[test]
fn the_annotation_prefix_is_all_that_the_webhook_knows_of_a_fleet_or_namespace() {
    let tenancy = json!({ "tenancy": { "ignoreSnippets": ["shop"] }, "blockedSourceRanges": ["192.0.2.0/24"] });
    let service = json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": "web", "namespace": "shop" } });
    assert_eq!(classes(&tenancy, &[service, ingress(&[], &["/"])]), classes(&json!({}), &[]));

    let classes = classes(&json!({ "ingress": {"annotationsPrefix": "example.com"} }), &[]);
    let mut object = ingress(&[(ALLOW, "10.0.0.0/33")], &["/"]);
    object["metadata"]["annotations"]["example.com/denylist-source-range"] = "10.0.0.0/34".into();
    let faults = review(&classes, &request("CREATE", &object, &Value::Null)).unwrap().0.faults;
    assert!(matches!(&faults[..], [fault] if fault.contains("/34")), "{faults:?}");
}

#[test]
fn requests_and_responses_are_bounded() {
    let mut body = request("CREATE", &ingress(&[], &["/a?b"; 100]), &Value::Null);
    let classes = classes(&json!({}), &[]);
    body.resize(REQUEST_BYTES_MAX, b' ');
    assert_eq!(review(&classes, &body).unwrap().0.faults.len(), MESSAGES_MAX);
    body.push(b' ');
    let nested = format!(r#"{{"request":{{"uid":"1","operation":"CREATE","object":{}"#, "[".repeat(100_000));
    for body in [&body[..], b"", b"{}", nested.as_bytes()] {
        assert!(review(&classes, body).is_none());
    }
}
