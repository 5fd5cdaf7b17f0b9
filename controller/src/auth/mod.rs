//! Who the controller is, which fleets are declared, and how it learns who an agent is: from the supervisor, over pipes, or by the
//! token of its pod, from the API server.

pub mod bound_token;
pub mod expected_pods;
mod membership;
pub(crate) mod metrics;
pub(crate) mod pod_authenticator;
pub mod pod_index;
pub(crate) mod pod_watch;

pub use membership::Membership;
