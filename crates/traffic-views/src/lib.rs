//! Defines the traffic views behind `scalwsctl why`, `tail` and `top`.
//!
//! - `query` has what the leader asks the proxies.
//! - `filter` selects the requests of a `tail`.
//! - `report` has what one proxy responds with.
//! - `latency` has a histogram that can be merged across proxies.
//! - `view` has what the leader makes of the reports, for callers of the status API.
//!
//! Queries and reports are JSON, which the agent relays without reading it. Missing keys take their default and unknown
//! keys are ignored, so that adjacent releases are compatible.

mod filter;
mod latency;
mod query;
mod report;
mod view;

pub use filter::Filter;
pub use latency::Latency;
pub use query::{Query, Scope, Subject, Watch};
pub use report::{
    Backend, BackendRates, Ejection, Example, FailingObject, FailureGroup, Failures, Report, Request, WatchReport,
};
pub use view::{Coverage, FailingObjects, Frame, RecentFailures, WatchRequest};

/// How far back a proxy remembers failures, in seconds.
pub const FAILURE_WINDOW_S: u64 = 600;

/// How long a backend may take for its response head before the request counts as [`FailureGroup::SLOW`], in
/// milliseconds.
pub const SLOW_MS: u64 = 1_000;

/// How long a proxy keeps a watch after the last query that listed it, in milliseconds.
pub const WATCH_LEASE_MS: u64 = 3_000;

/// The maximum size of an encoded [`Query`], in bytes.
pub const QUERY_BYTES_MAX: usize = 64 << 10;

/// The maximum size of an encoded [`Report`], in bytes. The parts of a query get equal shares by namespace.
pub const REPORT_BYTES_MAX: usize = 128 << 10;
