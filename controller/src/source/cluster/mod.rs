//! Lists and watches objects at the API server and verifies that no event was missed.
//!
//! [`KindWatch`] is the state machine for one kind, `Watcher` performs its I/O, and [`Cluster`] feeds all kinds to the
//! pipeline.

mod allowance;
mod args;
mod cache;
mod comparison;
mod crd;
mod failure;
mod kind_watch;
mod kinds;
mod metrics;
mod namespace_gate;
mod parse;
mod policy_gate;
mod reload;
mod requests;
mod selector;
mod source;
mod state;
mod stream;
mod types;
mod watch_task;
mod watcher;

pub use super::stored::{FIELD_MANAGER, Stored};
pub use super::version::{Uid, Version};
pub use args::ClusterArgs;
pub use cache::{Cache, Item, ObjectVersion, Watched};
pub use comparison::Comparison;
pub use failure::{Failure, FailureKind};
pub use kind_watch::KindWatch;
pub use kinds::{Family, KINDS, Kind};
pub use metrics::WatchMetrics;
pub use selector::{InvalidSelector, Selector};
pub use source::{Cluster, UNREADABLE, WatchSettings};
pub use state::{WatchKey, WatchStates, WatchStatus};
pub use types::{Counts, Event, Moment, Output, Request, RequestId, State, Timing};

pub(crate) use args::parse_namespace;
pub(crate) use kinds::{OWNED_KINDS, POD};
pub(crate) use {parse::Decode, requests::Scope, watcher::Watcher};
