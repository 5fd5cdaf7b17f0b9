//! Checks that any request to the validating webhook gets a bounded response that names no other namespace, and that
//! only an added fault is denied.

use std::sync::{Arc, LazyLock};

use serde_json::{Value, json};
use translate::webhook::{Classes, MESSAGES_MAX, Response, review};
use translate::{Change, Engine, INGRESS_CONTROLLER, Object, Settings};

/// The namespace that owns the host `a.test`.
const OWNER: &str = "owner-of-the-host";

static CLUSTER: LazyLock<(Classes, Engine)> = LazyLock::new(|| {
    let class = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": { "name": "scalws" },
        "spec": { "controller": INGRESS_CONTROLLER },
    });
    let owner = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": { "name": OWNER, "namespace": OWNER, "creationTimestamp": "2020-01-01T00:00:00Z" },
        "spec": { "ingressClassName": "scalws", "rules": [{ "host": "a.test" }, { "host": "*.a.test" }] },
    });
    let metadata = json!({ "name": "s", "namespace": "b" });
    let service =
        json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": { "ports": [{ "port": 80 }] } });
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata });
    let put = |object| Change::Put(Arc::new(Object::from_value(object).expect("the object is valid")));
    let mut engine = Engine::new(Settings::local(80, 443));
    engine.apply([class, owner, service, secret].map(put).into());
    (Classes::of(engine.cluster()), engine)
});

/// Responds as to the API server.
fn respond(body: &[u8]) -> Option<Response> {
    let (classes, engine) = &*CLUSTER;
    let (mut response, references) = review(classes, body)?;
    if let Some(lookup) = references.and_then(|references| references.look_up(engine)) {
        response.complete(lookup);
    }
    Some(response)
}

pub(crate) fn run(data: &[u8]) {
    let Some(response) = respond(data) else { return };
    assert!(response.faults.len() <= MESSAGES_MAX && response.warnings.len() <= MESSAGES_MAX);
    let mut messages = response.faults.iter().chain(&response.warnings);
    assert!(messages.all(|text| !text.contains(char::is_control)), "the API server drops such a warning");
    assert!(response.to_json().len() < 64 << 10, "the response is bounded");

    let Ok(body) = serde_json::from_slice::<Value>(data) else { return };
    assert!(!response.to_json().contains(OWNER) || body.to_string().contains(OWNER), "another namespace is named");
    let object = &body["request"]["object"];
    for (operation, old) in [("UPDATE", object), ("DELETE", &Value::Null)] {
        let request = json!({ "request": { "uid": "a", "operation": operation, "object": object, "oldObject": old } });
        let response = respond(request.to_string().as_bytes());
        assert!(response.is_none_or(|response| response.faults.is_empty()), "{operation} adds no fault");
    }
}
