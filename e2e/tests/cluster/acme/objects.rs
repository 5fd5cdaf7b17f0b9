//! These functions build the tenants' objects.

use serde_json::{Value, json};

/// The address of the echo server behind every Service.
pub(super) const BACKEND: &str = "198.51.100.20";

/// Returns a namespace with the Service `web`.
pub(super) fn namespace(name: &str) -> [Value; 3] {
    let metadata = json!({ "name": "web", "namespace": name, "labels": { "kubernetes.io/service-name": "web" } });
    [
        json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } }),
        json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": { "ports": [{ "port": 80 }] } }),
        json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4",
            "ports": [{ "name": "", "port": 8080 }], "endpoints": [{ "addresses": [BACKEND] }],
        }),
    ]
}

/// Returns an Ingress of the default fleet that is named after `host`, and lists it in `spec.tls` without a Secret.
pub(super) fn ingress(namespace: &str, host: &str) -> Value {
    let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
    let path = json!({ "path": "/", "pathType": "Prefix", "backend": backend });
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": { "name": host, "namespace": namespace },
        "spec": {
            "ingressClassName": "default", "tls": [{ "hosts": [host] }],
            "rules": [{ "host": host, "http": { "paths": [path] } }],
        },
    })
}
