//! These types model Ingress and IngressClass (`networking.k8s.io/v1`).

use compact_str::CompactString;
use serde::Deserialize;

use super::meta::{ObjectMeta, or_default};

/// An Ingress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Ingress {
    /// The metadata.
    pub metadata: ObjectMeta,
    /// The desired state.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: IngressSpec,
}

/// `Ingress.spec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IngressSpec {
    /// The name of its IngressClass.
    #[serde(default)]
    pub ingress_class_name: Option<CompactString>,
    /// The backend for requests that match no rule.
    #[serde(default)]
    pub default_backend: Option<Box<Backend>>,
    /// Certificates.
    #[serde(default, deserialize_with = "or_default")]
    pub tls: Box<[IngressTls]>,
    /// The rules.
    #[serde(default, deserialize_with = "or_default")]
    pub rules: Box<[Rule]>,
}

/// One entry of `spec.tls`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IngressTls {
    /// The hosts that use this certificate.
    #[serde(default, deserialize_with = "or_default")]
    pub hosts: Vec<String>,
    /// The Secret with certificate and key, in the namespace of the Ingress.
    #[serde(default)]
    pub secret_name: Option<String>,
}

/// One rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Rule {
    /// The host; none or empty means every host.
    #[serde(default)]
    pub host: Option<CompactString>,
    /// The paths.
    #[serde(default)]
    pub http: Option<HttpRule>,
}

/// The paths of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct HttpRule {
    /// The paths; never empty.
    #[serde(default, deserialize_with = "or_default")]
    pub paths: Box<[HttpPath]>,
}

/// One path of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HttpPath {
    /// The path; none or empty means `/`.
    #[serde(default)]
    pub path: Option<CompactString>,
    /// `Exact`, `Prefix` or `ImplementationSpecific`.
    #[serde(default, deserialize_with = "or_default")]
    pub path_type: CompactString,
    /// The backend that receives matching requests.
    pub backend: Backend,
}

/// Exactly one of a Service and a resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Backend {
    /// A Service.
    #[serde(default)]
    pub service: Option<ServiceBackend>,
    /// Another object.
    #[serde(default)]
    pub resource: Option<Box<ResourceBackend>>,
}

/// A port of a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct ServiceBackend {
    /// The name of the Service.
    pub name: CompactString,
    /// The port.
    #[serde(default, deserialize_with = "or_default")]
    pub port: PortRef,
}

/// A port by name or number, exactly one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Deserialize)]
pub struct PortRef {
    /// The name.
    #[serde(default, deserialize_with = "or_default")]
    pub name: CompactString,
    /// The port number; 0 if `name` is set.
    #[serde(default, deserialize_with = "or_default")]
    pub number: u16,
}

impl std::fmt::Display for PortRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.name.is_empty() { write!(f, "{}", self.number) } else { f.write_str(&self.name) }
    }
}

/// A backend other than a Service (`TypedLocalObjectReference`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct ResourceBackend {
    /// The kind.
    #[serde(default, deserialize_with = "or_default")]
    pub kind: String,
    /// The name.
    #[serde(default, deserialize_with = "or_default")]
    pub name: String,
}

/// An IngressClass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct IngressClass {
    /// The metadata.
    pub metadata: ObjectMeta,
    /// The desired state.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: IngressClassSpec,
}

/// `IngressClass.spec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, Deserialize)]
pub struct IngressClassSpec {
    /// The controller that serves it.
    #[serde(default, deserialize_with = "or_default")]
    pub controller: String,
    /// Refers to the ProxyFleet. If unset, the default fleet serves the class.
    #[serde(default)]
    pub parameters: Option<Box<ClassParameters>>,
}

/// `IngressClass.spec.parameters`.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClassParameters {
    /// `scalws.io`.
    #[serde(default, deserialize_with = "or_default")]
    pub api_group: String,
    /// `ProxyFleet`.
    #[serde(default, deserialize_with = "or_default")]
    pub kind: String,
    /// The name of the fleet.
    #[serde(default, deserialize_with = "or_default")]
    pub name: String,
    /// The namespace of the fleet.
    #[serde(default, deserialize_with = "or_default")]
    pub namespace: String,
    /// Must be `Namespace` for a ProxyFleet. Defaults to `Cluster`.
    #[serde(default, deserialize_with = "or_default")]
    pub scope: String,
}
