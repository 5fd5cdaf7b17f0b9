//! Orders and renews certificates with ACME HTTP-01, only on the leader (ADR 0009).
//!
//! Translation says which hosts need one. Each host has a `record` in the `store`, which translation reads back as a
//! Secret: that is how challenges and certificates reach the proxies, and how a new leader resumes an order.
//!
//! - `policy`, `quota`, `record` and `schedule` decide what happens when. They have no I/O or clock.
//! - `transport`, `error` and `accounts` connect to the CA.
//! - `order` takes one order to its certificate, `host` runs the steps of one host, and `driver` runs one task per
//!   host.

mod accounts;
mod args;
mod context;
mod driver;
mod error;
mod host;
mod metrics;
mod order;
mod policy;
mod quota;
mod record;
mod schedule;
mod store;
mod transport;

pub use args::AcmeArgs;
pub(crate) use driver::Acme;
pub(crate) use metrics::AcmeMetrics;
