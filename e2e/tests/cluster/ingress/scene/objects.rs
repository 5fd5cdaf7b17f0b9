//! Manifests. A name is `namespace/name`, or a name in the namespace `shop`.

use serde_json::{Value, json};

use super::certificates::Identity;
use super::pods::{POD_PORT, Pods, SERVICE_PORT};

/// Namespace and name.
pub(crate) fn split(name: &str) -> (&str, &str) {
    name.split_once('/').unwrap_or(("shop", name))
}

/// An object with these fields beside its metadata.
pub(crate) fn object(version: &str, kind: &str, name: &str, mut fields: Value) -> Value {
    let (namespace, name) = split(name);
    (fields["apiVersion"], fields["kind"]) = (json!(version), json!(kind));
    (fields["metadata"]["namespace"], fields["metadata"]["name"]) = (json!(namespace), json!(name));
    fields
}

/// An Ingress that was created in this second of a day. Annotations without a prefix get that of ingress-nginx.
pub(crate) fn ingress<K: AsRef<str>, V: AsRef<str>>(
    name: &str,
    created: usize,
    annotations: impl IntoIterator<Item = (K, V)>,
    rules: &[Value],
) -> Value {
    let time = format!("2026-01-01T{:02}:{:02}:{:02}Z", created / 3600, created / 60 % 60, created % 60);
    let mut metadata = json!({"creationTimestamp": time});
    for (name, value) in annotations {
        let prefix = if name.as_ref().contains('/') { "" } else { "nginx.ingress.kubernetes.io/" };
        metadata["annotations"][format!("{prefix}{}", name.as_ref())] = json!(value.as_ref());
    }
    let fields = json!({"metadata": metadata, "spec": {"ingressClassName": "nginx", "rules": rules}});
    object("networking.k8s.io/v1", "Ingress", name, fields)
}

/// A rule with one path; the host may be empty.
pub(crate) fn rule(host: &str, path: &str, path_type: &str, service: &str) -> Value {
    json!({"host": host, "http": {"paths": [{"path": path, "pathType": path_type, "backend": backend(service)}]}})
}

pub(crate) fn backend(service: &str) -> Value {
    json!({"service": {"name": service, "port": {"number": SERVICE_PORT}}})
}

/// A Service and its EndpointSlice. At its cluster IP answers the pod `cluster-ip`.
pub(crate) fn service(pods: &Pods, name: &str, members: &[impl AsRef<str>]) -> [Value; 2] {
    let ports = json!([{"name": "http", "port": SERVICE_PORT, "targetPort": POD_PORT}]);
    let endpoint = |pod: &str| json!({"addresses": [pods.address(pod)], "targetRef": {"kind": "Pod", "name": pod}});
    let slice = json!({
        "metadata": {"labels": {"kubernetes.io/service-name": split(name).1}},
        "addressType": "IPv4",
        "ports": [{"name": "http", "port": POD_PORT}],
        "endpoints": members.iter().map(|pod| endpoint(pod.as_ref())).collect::<Vec<_>>(),
    });
    [
        object("v1", "Service", name, json!({"spec": {"clusterIP": pods.address("cluster-ip"), "ports": ports}})),
        object("discovery.k8s.io/v1", "EndpointSlice", name, slice),
    ]
}

pub(crate) fn tls_secret(name: &str, identity: &Identity) -> Value {
    let data = json!({"tls.crt": identity.chain, "tls.key": identity.key.serialize_pem()});
    object("v1", "Secret", name, json!({"type": "kubernetes.io/tls", "stringData": data}))
}

/// The fleet of `scalwsctl up`, with these settings in its spec.
pub(crate) fn fleet(mut spec: Value) -> Value {
    spec["workload"] = json!({"kind": "Deployment", "name": "proxies"});
    object("scalws.io/v1alpha1", "ProxyFleet", "scalws/default", json!({"spec": spec}))
}
