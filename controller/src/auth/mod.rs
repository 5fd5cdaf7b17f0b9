//! Who the controller is, which fleets are declared, and how it learns who an agent is: from the supervisor, over pipes, or by the
//! token of its pod, from the API server.

pub mod bound_token;
mod membership;
pub(crate) mod metrics;
pub(crate) mod pod_authenticator;
pub(crate) mod pod_watch;
pub mod presence;
pub mod running;

pub use membership::Membership;
