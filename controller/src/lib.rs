//! Implements the controller, which translates Kubernetes objects into proxy configuration and pushes it to agents.
//!
//! A change flows through these modules in order:
//!
//! 1. [`source`] watches the API server or a manifest directory.
//! 2. [`deletion_guard`] pauses suspicious mass deletions, and [`rollout`] stages new settings of a fleet.
//! 3. [`pipeline`] translates the change and publishes it, on a thread of its own; `changes` describes it.
//! 4. [`fleets`] holds the resulting desired state.
//! 5. [`sessions`] connects agents to their fleet and receives their ACKs and NACKs.
//! 6. [`report`] derives what is live; `report/objects/rejections.rs` records why a push was rejected.
//! 7. `status_writer` and [`admin`] expose the report through the API server and over HTTP.
//!
//! [`traffic`] asks the proxies about their requests for the callers of [`admin`].
//! [`auth`] and [`ca`] enroll agents, `provision` creates the proxies of Gateways that have their own fleet, [`acme`]
//! orders certificates, [`leader`] elects the replica that pushes, [`webhook`] validates objects at admission, and
//! [`telemetry`] provides metrics and traces. `app` starts all tasks as [`args`] specifies, and [`tasks`] supervises
//! them.

pub mod acme;
pub mod admin;
mod app;
pub mod args;
mod atomic_file;
pub mod auth;
pub mod ca;
mod changes;
pub mod deletion_guard;
pub mod fleets;
pub mod leader;
pub mod pipeline;
#[cfg(all(feature = "poison", debug_assertions))]
mod poison;
mod provision;
pub mod report;
pub mod rollout;
pub mod sessions;
pub mod source;
mod status_writer;
pub mod tasks;
pub mod telemetry;
mod tick;
pub mod traffic;
pub mod webhook;

pub use app::metrics::declared_metrics;
pub use app::run;
