//! The push conversation: snapshots, session state machines without sockets, and the gRPC binding.
//!
//! `fleet` is what should be; `server_session` and `agent_session` bring an agent there; `grpc` puts them on a socket.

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
mod version;
mod wire;

pub use prefix::Prefix;
pub use secret::Secret;
pub use stopwatch::Stopwatch;
pub use version::Version;
