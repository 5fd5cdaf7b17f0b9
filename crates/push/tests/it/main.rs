//! Tests the push protocol.
#![allow(clippy::unwrap_used, unreachable_pub, reason = "test code")]

mod agent_session;
mod batching;
mod convergence;
mod fleet;
mod grpc;
mod hostile;
mod model;
mod server_session;
