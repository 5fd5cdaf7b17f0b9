//! Lists the watched kinds with their API groups and versions.

use translate::ObjectKind;

/// A group of kinds that are enabled together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// Always required.
    Core,
    /// Ingresses and their classes.
    Ingress,
    /// The Gateway API, whose CRDs may be installed later.
    Gateway,
    /// ProxyFleet, whose CRD may be installed later.
    Fleet,
}

/// A Kubernetes resource type.
#[derive(Debug, PartialEq, Eq)]
pub struct Kind {
    /// The value of `kind`.
    pub name: &'static str,
    /// The API group; empty for the core group.
    pub group: &'static str,
    /// The supported versions, preferred first.
    pub versions: &'static [&'static str],
    /// The resource name in URLs.
    pub plural: &'static str,
    /// Whether the kind is namespaced.
    pub namespaced: bool,
    /// The group of kinds that it belongs to.
    pub family: Family,
}

impl Kind {
    /// Returns the kind, if translation reads it.
    pub fn object_kind(&self) -> Option<ObjectKind> {
        ObjectKind::parse(self.name)
    }

    /// Returns the `apiVersion`, such as `networking.k8s.io/v1` or `v1`.
    pub fn api_version(&self, version: &str) -> String {
        if self.group.is_empty() { version.to_owned() } else { format!("{}/{version}", self.group) }
    }

    /// Returns whether the kind depends on a CRD that may be missing.
    pub fn is_optional(&self) -> bool {
        matches!(self.family, Family::Gateway | Family::Fleet)
    }
}

const fn core(name: &'static str, plural: &'static str, namespaced: bool) -> Kind {
    Kind { name, group: "", versions: &["v1"], plural, namespaced, family: Family::Core }
}

const fn ingress(name: &'static str, plural: &'static str, namespaced: bool) -> Kind {
    Kind { name, group: "networking.k8s.io", versions: &["v1"], plural, namespaced, family: Family::Ingress }
}

const fn fleet(name: &'static str, plural: &'static str) -> Kind {
    Kind { name, group: "scalws.io", versions: &["v1alpha1"], plural, namespaced: true, family: Family::Fleet }
}

const fn gateway(name: &'static str, plural: &'static str, versions: &'static [&'static str]) -> Kind {
    Kind { name, group: "gateway.networking.k8s.io", versions, plural, namespaced: true, family: Family::Gateway }
}

/// All kinds that translation reads. The versions of the Gateway API are those that its releases have served.
pub static KINDS: [Kind; 20] = [
    ingress("Ingress", "ingresses", true),
    ingress("IngressClass", "ingressclasses", false),
    core("Service", "services", true),
    Kind { group: "discovery.k8s.io", ..core("EndpointSlice", "endpointslices", true) },
    core("Secret", "secrets", true),
    core("ConfigMap", "configmaps", true),
    core("Namespace", "namespaces", false),
    fleet("ProxyFleet", "proxyfleets"),
    fleet("RoutePolicy", "routepolicies"),
    Kind { family: Family::Gateway, ..fleet("ProxyFleetTemplate", "proxyfleettemplates") },
    Kind { namespaced: false, ..gateway("GatewayClass", "gatewayclasses", &["v1", "v1beta1"]) },
    gateway("Gateway", "gateways", &["v1", "v1beta1"]),
    gateway("ListenerSet", "listenersets", &["v1"]),
    gateway("HTTPRoute", "httproutes", &["v1", "v1beta1"]),
    gateway("GRPCRoute", "grpcroutes", &["v1", "v1alpha2"]),
    gateway("TLSRoute", "tlsroutes", &["v1", "v1alpha3", "v1alpha2"]),
    gateway("TCPRoute", "tcproutes", &["v1", "v1alpha2"]),
    gateway("UDPRoute", "udproutes", &["v1", "v1alpha2"]),
    // Ingresses and ProxyFleets need grants too.
    Kind { family: Family::Fleet, ..gateway("ReferenceGrant", "referencegrants", &["v1", "v1beta1"]) },
    gateway("BackendTLSPolicy", "backendtlspolicies", &["v1", "v1alpha3"]),
];

/// Pods are watched to authorize agents. Translation does not read them.
pub(crate) static POD: Kind = core("Pod", "pods", true);

/// The kinds that the controller creates for a Gateway's own fleet.
pub(crate) static OWNED_KINDS: [Kind; 6] = [
    core("ConfigMap", "configmaps", true),
    core("ServiceAccount", "serviceaccounts", true),
    core("Service", "services", true),
    Kind { group: "apps", ..core("Deployment", "deployments", true) },
    Kind {
        group: "autoscaling",
        versions: &["v2"],
        ..core("HorizontalPodAutoscaler", "horizontalpodautoscalers", true)
    },
    Kind { group: "policy", ..core("PodDisruptionBudget", "poddisruptionbudgets", true) },
];

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use translate::{DecodeError, Object};

    #[test]
    fn translation_reads_every_watched_kind_and_version() {
        for kind in &KINDS {
            for version in kind.versions {
                let value = json!({
                    "apiVersion": kind.api_version(version), "kind": kind.name, "metadata": { "name": "a", "namespace": "n" },
                });
                let read = Object::from_value(value);
                assert!(!matches!(read, Err(DecodeError::UnknownKind { .. })), "{} {version}: {read:?}", kind.name);
                if let Err(DecodeError::Invalid { field, .. }) = &read {
                    assert_ne!(field, "apiVersion", "{} {version}", kind.name);
                }
                if let Ok(object) = read {
                    assert_eq!(object.metadata().namespace().is_empty(), !kind.namespaced, "{}", kind.name);
                }
            }
        }
    }
}
