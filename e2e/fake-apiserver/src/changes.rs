//! Generates random changes to every kind that the controller watches, for fake and real API servers.
//!
//! The caller supplies the random numbers. Each edit changes the spec, if there is one, and so increments the
//! generation.

use serde_json::{Value, json};

use crate::kinds::Kind;

/// The namespace of all namespaced objects.
pub const NAMESPACE: &str = "shop";
/// The number of object names per kind.
const NAMES: u64 = 6;

/// Generates all fields except `apiVersion`, `kind` and `metadata` from a number.
type Content = fn(u64) -> Value;

/// A generator for objects of one kind.
#[derive(Debug)]
pub struct Sample {
    /// The kind, such as `Ingress`.
    pub kind: &'static str,
    group: &'static str,
    version: &'static str,
    plural: &'static str,
    /// Whether its objects are in [`NAMESPACE`].
    pub namespaced: bool,
    content: Content,
}

/// An operation on an object.
#[derive(Clone, Debug, PartialEq)]
pub enum Act {
    /// Creates or updates the object.
    Put(Value),
    /// Deletes the object.
    Remove,
    /// Deletes and recreates the object.
    Replace(Value),
}

/// A change of an object.
#[derive(Clone, Debug)]
pub struct Change {
    /// The object's kind.
    pub sample: &'static Sample,
    /// The object's name.
    pub name: String,
    /// The operation.
    pub act: Act,
}

const NETWORKING: &str = "networking.k8s.io";
const GATEWAY: &str = "gateway.networking.k8s.io";
const SCALWS: &str = "scalws.io";

/// Every kind that the controller watches.
pub static SAMPLES: [Sample; 20] = [
    sample(NETWORKING, "v1", "Ingress", "ingresses", true, |number| {
        let backend = json!({ "service": { "name": "web", "port": { "number": 80 } } });
        let paths = json!([{ "path": "/", "pathType": "Prefix", "backend": backend }]);
        json!({ "spec": { "ingressClassName": "nginx", "rules": [{ "host": host(number), "http": { "paths": paths } }] } })
    }),
    sample(NETWORKING, "v1", "IngressClass", "ingressclasses", false, |number| {
        let parameters = json!({ "apiGroup": "scalws.io", "kind": "Fleet", "name": host(number), "scope": "Cluster" });
        json!({ "spec": { "controller": "scalws.io/ingress-controller", "parameters": parameters } })
    }),
    sample(
        "",
        "v1",
        "Service",
        "services",
        true,
        |number| json!({ "spec": { "ports": [{ "name": "http", "port": 80, "targetPort": port(number) }] } }),
    ),
    sample("discovery.k8s.io", "v1", "EndpointSlice", "endpointslices", true, |number| {
        let endpoints = json!([{ "addresses": ["10.1.0.1"], "conditions": { "ready": number % 2 == 0 } }]);
        json!({ "addressType": "IPv4", "ports": [{ "name": "http", "port": port(number) }], "endpoints": endpoints })
    }),
    // Any four digits are valid base64.
    sample(
        "",
        "v1",
        "Secret",
        "secrets",
        true,
        |number| json!({ "data": { "value": format!("{:04}", number % 10_000) } }),
    ),
    sample("", "v1", "ConfigMap", "configmaps", true, |number| json!({ "data": { "value": number.to_string() } })),
    sample("", "v1", "Namespace", "namespaces", false, |_| json!({})),
    sample(
        GATEWAY,
        "v1",
        "GatewayClass",
        "gatewayclasses",
        false,
        |number| json!({ "spec": { "controllerName": format!("scalws.io/{number}") } }),
    ),
    sample(GATEWAY, "v1", "Gateway", "gateways", true, |number| {
        let listener = json!({ "name": "web", "port": port(number), "protocol": "HTTP" });
        json!({ "spec": { "gatewayClassName": "scalws", "listeners": [listener] } })
    }),
    sample(
        SCALWS,
        "v1alpha1",
        "ProxyFleet",
        "proxyfleets",
        true,
        |number| json!({ "spec": { "workload": { "kind": "DaemonSet", "name": format!("edge-{number}") } } }),
    ),
    sample(
        SCALWS,
        "v1alpha1",
        "ProxyFleetTemplate",
        "proxyfleettemplates",
        true,
        |number| json!({ "spec": { "replicas": port(number) } }),
    ),
    sample(
        SCALWS,
        "v1alpha1",
        "RoutePolicy",
        "routepolicies",
        true,
        |number| json!({ "spec": { "maxBodyBytes": port(number) } }),
    ),
    sample(GATEWAY, "v1", "ListenerSet", "listenersets", true, |number| {
        let listener = json!({ "name": "web", "port": port(number), "protocol": "HTTP" });
        json!({ "spec": { "parentRef": { "name": "gate" }, "listeners": [listener] } })
    }),
    sample(GATEWAY, "v1", "HTTPRoute", "httproutes", true, route),
    sample(GATEWAY, "v1", "GRPCRoute", "grpcroutes", true, route),
    sample(GATEWAY, "v1alpha2", "TLSRoute", "tlsroutes", true, route),
    sample(GATEWAY, "v1alpha2", "TCPRoute", "tcproutes", true, route),
    sample(GATEWAY, "v1alpha2", "UDPRoute", "udproutes", true, route),
    sample(GATEWAY, "v1beta1", "ReferenceGrant", "referencegrants", true, |number| {
        let from = json!([{ "group": GATEWAY, "kind": "HTTPRoute", "namespace": format!("team-{number}") }]);
        json!({ "spec": { "from": from, "to": [{ "group": "", "kind": "Service" }] } })
    }),
    sample(GATEWAY, "v1", "BackendTLSPolicy", "backendtlspolicies", true, |number| {
        let target = json!({ "group": "", "kind": "Service", "name": "web" });
        json!({ "spec": { "targetRefs": [target], "validation": { "hostname": host(number), "wellKnownCACertificates": "System" } } })
    }),
];

const fn sample(
    group: &'static str,
    version: &'static str,
    kind: &'static str,
    plural: &'static str,
    namespaced: bool,
    content: Content,
) -> Sample {
    Sample { kind, group, version, plural, namespaced, content }
}

fn host(number: u64) -> String {
    format!("h{number}.example")
}

fn port(number: u64) -> u64 {
    1000 + number % 60_000
}

/// Generates a route of any kind. Kinds without hostnames ignore that field.
fn route(number: u64) -> Value {
    let rules = json!([{ "backendRefs": [{ "name": "web", "port": port(number) }] }]);
    json!({ "spec": { "parentRefs": [{ "name": "gate" }], "hostnames": [host(number)], "rules": rules } })
}

impl Sample {
    /// Returns an object whose content depends on `number`.
    pub fn object(&self, name: &str, number: u64) -> Value {
        let mut object = (self.content)(number);
        object["apiVersion"] = self.api_version().into();
        object["kind"] = self.kind.into();
        object["metadata"] = json!({ "name": name, "labels": { "number": number.to_string() } });
        if self.namespaced {
            object["metadata"]["namespace"] = NAMESPACE.into();
        }
        object
    }

    /// `networking.k8s.io/v1`, or `v1` in the core group.
    pub fn api_version(&self) -> String {
        if self.group.is_empty() { self.version.to_owned() } else { format!("{}/{}", self.group, self.version) }
    }

    /// `ingresses.networking.k8s.io`; `secrets` in the core group.
    pub fn resource(&self) -> String {
        if self.group.is_empty() { self.plural.to_owned() } else { format!("{}.{}", self.plural, self.group) }
    }

    /// Returns the namespace, or an empty string for a cluster-scoped kind.
    pub fn namespace(&self) -> &'static str {
        if self.namespaced { NAMESPACE } else { "" }
    }

    /// Returns the URL path of the collection.
    pub fn path(&self) -> String {
        let root = if self.group.is_empty() { "/api" } else { "/apis" };
        let namespace = if self.namespaced { format!("/namespaces/{NAMESPACE}") } else { String::new() };
        format!("{root}/{}{namespace}/{}", self.api_version(), self.plural)
    }

    /// Returns whether the kind requires a CRD.
    pub fn is_custom(&self) -> bool {
        self.group == GATEWAY || self.group == SCALWS
    }

    /// Returns the kind for [`crate::Server::define`].
    pub fn custom_kind(&self) -> Kind {
        Kind::custom(self.group, &[self.version], self.kind, self.plural, self.namespaced)
    }

    /// Returns a minimal schemaless CRD for a real API server.
    pub fn definition(&self) -> Value {
        let schema = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
        let version = json!({
            "name": self.version, "served": true, "storage": true, "subresources": { "status": {} },
            "schema": { "openAPIV3Schema": schema },
        });
        let singular = self.kind.to_lowercase();
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            // Groups under k8s.io require this annotation.
            "metadata": { "name": self.resource(), "annotations": { "api-approved.kubernetes.io": "unapproved, for tests" } },
            "spec": {
                "group": self.group, "scope": if self.namespaced { "Namespaced" } else { "Cluster" },
                "names": {
                    "plural": self.plural, "singular": singular, "kind": self.kind, "listKind": format!("{}List", self.kind),
                },
                "versions": [version],
            },
        })
    }
}

/// Derives a change from `random`. `number` sets the content and should be unique.
pub fn change(random: u64, number: u64) -> Change {
    // Kind, name and operation use independent digits.
    let samples = SAMPLES.len() as u64;
    let sample = SAMPLES.get(usize::try_from(random % samples).unwrap_or_default()).unwrap_or(&SAMPLES[0]);
    let name = format!("o{}", random / samples % NAMES);
    let object = sample.object(&name, number);
    let act = match random / samples / NAMES % 4 {
        0 => Act::Remove,
        1 => Act::Replace(object),
        _ => Act::Put(object),
    };
    Change { sample, name, act }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::server::Server;

    #[test]
    fn changes_cover_every_kind_name_and_operation() {
        let mut server = Server::default();
        SAMPLES.iter().filter(|sample| sample.is_custom()).for_each(|sample| server.define(sample.custom_kind()));
        let mut seen = BTreeSet::new();
        for random in 0..SAMPLES.len() as u64 * NAMES * 4 {
            let change = change(random, random);
            let act = match change.act {
                Act::Remove => "remove",
                Act::Put(object) => {
                    server.apply(0, object).unwrap();
                    "put"
                }
                Act::Replace(object) => {
                    server.apply(0, object).unwrap();
                    "replace"
                }
            };
            seen.insert((change.sample.kind, change.name, act));
        }
        assert_eq!(seen.len(), SAMPLES.len() * 6 * 3);
    }
}
