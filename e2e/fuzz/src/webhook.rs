//! Checks that any request to the validating webhook gets a bounded response, and that only an added fault is denied.

use std::sync::{Arc, LazyLock};

use serde_json::{Value, json};
use translate::webhook::{Classes, MESSAGES_MAX, review};
use translate::{Change, ClusterState, INGRESS_CONTROLLER, Object, Settings};

static CLASSES: LazyLock<Classes> = LazyLock::new(|| {
    let class = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": { "name": "scalws" },
        "spec": { "controller": INGRESS_CONTROLLER },
    });
    let mut cluster = ClusterState::new(Settings::local(80, 443));
    cluster.apply(&Change::Put(Arc::new(Object::from_value(class).expect("the class is valid"))));
    Classes::of(&cluster)
});

pub(crate) fn run(data: &[u8]) {
    let Some(response) = review(&CLASSES, data) else { return };
    assert!(response.faults.len() <= MESSAGES_MAX && response.warnings.len() <= MESSAGES_MAX);
    let mut messages = response.faults.iter().chain(&response.warnings);
    assert!(messages.all(|text| !text.contains(char::is_control)), "the API server drops such a warning");
    assert!(response.to_json().len() < 64 << 10, "the response is bounded");

    let Ok(body) = serde_json::from_slice::<Value>(data) else { return };
    let object = &body["request"]["object"];
    for (operation, old) in [("UPDATE", object), ("DELETE", &Value::Null)] {
        let request = json!({ "request": { "uid": "a", "operation": operation, "object": object, "oldObject": old } });
        let response = review(&CLASSES, request.to_string().as_bytes());
        assert!(response.is_none_or(|response| response.faults.is_empty()), "{operation} adds no fault");
    }
}
