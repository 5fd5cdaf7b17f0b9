//! The agent runs next to each proxy, applies pushes to `scalwsd` and reports the results.
//!
//! - [`cli`] starts the process, and [`connection`] enrolls and opens a stream to the leading controller.
//! - [`driver`] feeds the stream to the [`state_machine`] and performs its I/O.
//! - [`core`] decides how a push is applied or rejected. [`push::rejection`] lists the reasons.
//! - [`volume`] writes the files, and `proxy_client` calls `scalwsd`.
//! - [`status`] serves health and metrics.

pub mod cli;
pub mod connection;
pub mod core;
pub mod driver;
mod proxy_client;
mod served_roots;
pub mod state_machine;
pub mod status;
pub mod volume;
