//! This crate defines the subset of the Gateway API v1 types that the controller uses.
//!
//! Names and meanings follow the API reference. All other fields, including filters, are dropped when decoding.

mod gateway;
mod grant;
mod route;

use serde::{Deserialize, Deserializer, Serialize};

pub use gateway::{
    AllowedRoutes, GatewayClassSpec, GatewaySpec, Listener, ListenerTls, ParametersReference, RouteNamespaces,
    SecretReference,
};
pub use grant::{BackendTlsPolicySpec, BackendValidation, GrantFrom, GrantTo, PolicyTarget, ReferenceGrantSpec};
pub use route::{
    BackendReference, GrpcMethodMatch, GrpcRouteMatch, GrpcRouteRule, GrpcRouteSpec, HttpPathMatch, HttpRouteMatch,
    HttpRouteRule, HttpRouteSpec, OtherRouteSpec, ParentReference, RouteTimeouts, ValueMatch,
};

/// The API group of all kinds.
pub const GROUP: &str = "gateway.networking.k8s.io";

/// The `controllerName` of the GatewayClasses that this controller serves.
pub const GATEWAY_CONTROLLER: &str = "scalws.io/gateway-controller";

/// A status condition (`metav1.Condition`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// The type, such as `Accepted`.
    #[serde(rename = "type")]
    pub kind: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// A machine-readable reason.
    pub reason: String,
    /// A human-readable message.
    #[serde(default)]
    pub message: String,
    /// The `metadata.generation` that the condition is based on.
    #[serde(default)]
    pub observed_generation: i64,
}

/// A null is the same as an absent field everywhere in the Kubernetes API.
pub(crate) fn or_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default())
}
