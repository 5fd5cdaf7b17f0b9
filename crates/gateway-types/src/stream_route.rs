//! Defines TLSRoute, TCPRoute and UDPRoute, whose fields are the same in all API versions.

use serde::{Deserialize, Serialize};

use crate::or_default;
use crate::reference::{ParentReference, ServiceReference};

/// The spec of a TLSRoute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TlsRouteSpec {
    /// The Gateways and ListenerSets to attach to.
    #[serde(default, deserialize_with = "or_default")]
    pub parent_refs: Vec<ParentReference>,
    /// The SNI names, or `*.` and a suffix. In v1alpha2 it defaults to the hostname of each listener.
    #[serde(default, deserialize_with = "or_default")]
    pub hostnames: Vec<String>,
    /// The rules. Only v1alpha2 allows more than one.
    #[serde(default, deserialize_with = "or_default")]
    pub rules: Vec<StreamRule>,
    /// `All` also attaches the route to default Gateways.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub use_default_gateways: Option<String>,
}

/// The spec of a TCPRoute or UDPRoute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StreamRouteSpec {
    /// The Gateways and ListenerSets to attach to.
    #[serde(default, deserialize_with = "or_default")]
    pub parent_refs: Vec<ParentReference>,
    /// The rules. Only v1alpha2 allows more than one.
    #[serde(default, deserialize_with = "or_default")]
    pub rules: Vec<StreamRule>,
    /// `All` also attaches the route to default Gateways.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub use_default_gateways: Option<String>,
}

/// A rule of a TLSRoute, TCPRoute or UDPRoute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StreamRule {
    /// The name, unique within the route.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The backends.
    #[serde(default, deserialize_with = "or_default")]
    pub backend_refs: Vec<StreamBackend>,
}

/// A backend of a [`StreamRule`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StreamBackend {
    /// The API group. Defaults to the core group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Defaults to `Service`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// The name.
    pub name: String,
    /// Defaults to the namespace of the route.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The port, which is required for a Service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The relative share of connections or UDP flows. Defaults to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
}

impl StreamBackend {
    /// Returns the reference without the weight.
    pub fn reference(&self) -> ServiceReference {
        let StreamBackend { group, kind, name, namespace, port, .. } = self.clone();
        ServiceReference { group, kind, name, namespace, port }
    }
}
