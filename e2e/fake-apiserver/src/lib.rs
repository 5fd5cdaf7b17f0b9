//! This crate is an in-memory Kubernetes API server with fault injection, for tests and simulation.
//!
//! - [`http`] serves the API on a loopback port.
//! - [`Server`] is the core. It has no I/O, clock or randomness, so simulations are deterministic.
//! - [`script`] compares its responses with those recorded from kube-apiserver.
//! - [`changes`] generates random object changes.
//!
//! Not implemented: most validation and defaulting, server-side apply, JSON patch, strategic merge patch, tables,
//! `deletecollection`, dry run, authentication and controllers.

mod api;
pub mod changes;
mod counts;
mod crd;
mod faults;
pub mod http;
mod kinds;
mod object;
pub mod script;
mod server;
mod store;
#[cfg(test)]
mod tests;

pub use api::request::{Method, Request, Response, Verb};
pub use api::status::Failure;
pub use counts::Counts;
pub use faults::{Effect, Fault, FaultId, Faults};
pub use kinds::{Generation, Kind};
pub use server::watch::{Next, WatchId};
pub use server::{Call, FaultDecision, Reply, Server, Settings};
