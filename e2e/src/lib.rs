//! This crate is the harness for the end-to-end tests and the benchmarks.
//!
//! - `tests/sim` runs in one process and uses [`sim`].
//! - `tests/process` runs `scalwsctl up` ([`process`]) on the example ([`shop`]) under [`traffic`].
//! - `tests/cluster` adds Kubernetes ([`cluster`]), controller [`replicas`] and host faults ([`machine`]).
//! - [`acme`] runs a real ACME CA for the tests of automatic certificates.
//! - [`outage`] injects faults into the installed charts, for both the tests and a benchmark.
//! - [`stored_formats`] records what a release stores, and opens it with another.
//! - `bin/bench` measures a controller with a [`swarm`] of in-process agents.

// A build of the workspace gets the test hooks of `scalwsd` through this dependency.
use scalwsd as _;

pub mod acme;
pub mod cluster;
pub mod http2_frames;
pub mod http3_client;
pub mod http_client;
pub mod machine;
pub mod many_clients;
pub mod markdown;
pub mod operator;
pub mod outage;
pub mod process;
pub mod replicas;
pub mod secrets;
pub mod shop;
pub mod sim;
pub mod stored_formats;
pub mod swarm;
pub mod traffic;
pub mod watch_stream;
