//! A Kubernetes API server in memory, with faults: for tests and simulation, held against the real one by a script of requests.
//!
//! [`Server`] is the whole of it without I/O, clock or randomness: requests and the time as a number go in, answers and frames
//! of watches come out, so the simulation can drive it under one seed. [`http`] puts it on a port of the loopback interface.
//! [`script`] is the list of requests that is sent to it and to the real one, whose answers are kept beside it; [`changes`] are
//! random changes that both are given.
//!
//! What it leaves out: validation and defaults of most kinds, server-side apply, JSON patch and strategic merge, tables,
//! `deletecollection`, dry runs, authentication, and controllers (nobody makes EndpointSlices or schedules pods).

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
pub use server::{Admission, Call, Reply, Server, Settings};
