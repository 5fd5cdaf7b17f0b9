//! Authenticates agents by their pods' ServiceAccount tokens and revokes access when a pod or fleet is deleted.
//! Also authenticates the callers of the tenant API.

pub mod bound_token;
pub mod expected_pods;
mod membership;
pub(crate) mod metrics;
pub(crate) mod namespace_authenticator;
pub(crate) mod pod_authenticator;
pub mod pod_index;
pub(crate) mod pod_watch;
mod review_limiter;
pub mod running_pod;
mod signing_keys;

pub use membership::Membership;
pub(crate) use membership::Progress;
