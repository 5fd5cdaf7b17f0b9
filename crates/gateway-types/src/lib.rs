//! This crate defines the specs of the Gateway API v1.7, with every field of the experimental channel.
//!
//! Names and meanings follow the API reference. Enums are strings and defaults are not applied, so that a value from a
//! newer version affects only the rule or listener that has it. Unknown fields are ignored here; the caller must record
//! them.

mod filter;
mod gateway;
mod policy;
mod reference;
mod route;
mod stream_route;

use serde::{Deserialize, Deserializer};

pub use filter::*;
pub use gateway::*;
pub use policy::*;
pub use reference::*;
pub use route::*;
pub use stream_route::*;

/// The API group of all kinds.
pub const GROUP: &str = "gateway.networking.k8s.io";

/// The `controllerName` of the GatewayClasses that this controller serves by default.
pub const GATEWAY_CONTROLLER: &str = "scalws.io/gateway-controller";

/// A null is the same as an absent field everywhere in the Kubernetes API.
pub(crate) fn or_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default())
}
