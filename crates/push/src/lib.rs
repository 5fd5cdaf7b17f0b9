//! Implements the push protocol between controller and agents (`docs/reference/protocol.md`).
//!
//! Data flows from `fleet` (desired state) through `server_session` and [`grpc`] to [`agent_session`]. [`rejection`]
//! explains why a push can be rejected, and [`limits`] has the sizes and timeouts. The controller's side requires the
//! `server` feature.

pub mod agent_session;
#[cfg(feature = "server")]
pub mod fleet;
pub mod grpc;
pub mod limits;
mod prefix;
pub mod rejection;
mod secret;
#[cfg(feature = "server")]
pub mod server_session;
#[cfg(all(feature = "skew", debug_assertions))]
pub mod skew;
mod stopwatch;
pub mod ticket_keys;
mod version;
mod wire;

pub use prefix::Prefix;
pub use proto::v1::{ViewQuery, ViewReport};
pub use secret::Secret;
pub use stopwatch::Stopwatch;
pub use version::Version;
