//! Defines the inputs, outputs and timing of a watch.

use std::collections::BTreeMap;
use std::sync::Arc;

use strum::VariantArray;
use translate::{Change, NamespacedName, Object};

use super::cache::{Item, ObjectVersion};
use crate::source::stored::Stored;
use crate::source::version::Version;

/// The timing of a watch. Intervals are jittered to spread the requests of kinds and replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The page size of lists.
    pub page: u32,
    /// The delay after the first failure. It doubles with each further one.
    pub initial_backoff_ms: u64,
    /// The maximum backoff.
    pub max_backoff_ms: u64,
    /// The maximum backoff while the server is unreachable, when retries add no load.
    pub max_unreachable_backoff_ms: u64,
    /// The interval between checks for a kind that is not served.
    pub absent_retry_ms: u64,
    /// The interval between cache verifications.
    pub verify_interval_ms: u64,
    /// How long events have to resolve a mismatch before a relist.
    pub mismatch_grace_ms: u64,
    /// The interval between the access checks that exclude or admit a namespace.
    pub access_check_ms: u64,
    /// The maximum `timeoutSeconds` of a watch.
    pub watch_s: u32,
}

impl Timing {
    /// `watch_s` for the kinds that decide which agents are authorized. A dead connection shows only when a watch fails
    /// to end on time, and a revoked agent must lose its stream within 10 s (ADR 0007). It is not jittered, because
    /// that would only add requests.
    pub const SHORT_WATCH_S: u32 = 4;
}

impl Default for Timing {
    fn default() -> Timing {
        Timing {
            page: 250,
            initial_backoff_ms: 200,
            max_backoff_ms: 10_000,
            max_unreachable_backoff_ms: 4_000,
            absent_retry_ms: 30_000,
            verify_interval_ms: 600_000,
            mismatch_grace_ms: 500,
            access_check_ms: 10_000,
            watch_s: 180,
        }
    }
}

/// The time and randomness for one step, supplied by the caller.
#[derive(Clone, Copy, Debug, Default)]
pub struct Moment {
    /// Monotonic milliseconds.
    pub now_ms: u64,
    /// A uniformly random value.
    pub jitter: u16,
}

impl Moment {
    /// Returns a value between `ms / 2` and `ms`.
    pub(super) fn jittered(self, ms: u64) -> u64 {
        ms / 2 + ms / 2 * u64::from(self.jitter) / u64::from(u16::MAX)
    }
}

/// Identifies a request. A new ID means that the previous request must be canceled.
pub type RequestId = u64;

/// A request to the API server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A page of a list.
    Page {
        /// The page size.
        limit: u32,
        /// `None` for the first page.
        continue_token: Option<String>,
    },
    /// A watch.
    Watch {
        /// The resourceVersion to resume from, or `None` for a streaming list.
        from: Option<Version>,
        /// The value of `timeoutSeconds`.
        seconds: u32,
    },
}

/// An output of a watch.
#[derive(Debug)]
pub enum Output<C = Change> {
    /// Changes from watch events.
    Observed(Vec<C>),
    /// The result of a list or a successful verification.
    Listed {
        /// The differences from the cache.
        changes: Vec<C>,
        /// The number of objects.
        objects: usize,
        /// The server does not serve the kind at all.
        missing: bool,
    },
    /// Changed parse errors. `None` clears an error.
    Findings(Vec<(NamespacedName, Option<String>)>),
    /// Updates for the status writer, including those that change only the status.
    Stored(Vec<(NamespacedName, Option<Arc<Stored>>)>),
    /// Every change made before this ticket was requested has been emitted.
    Synced(u64),
}

/// A watch event.
#[derive(Clone, Debug)]
pub enum Event<T = Object> {
    /// `ADDED` or `MODIFIED`.
    Put(Item<T>),
    /// `DELETED`.
    Deleted(ObjectVersion),
    /// `BOOKMARK`.
    Bookmark {
        /// The resourceVersion up to which all events have been sent.
        version: Version,
        /// Whether this completes a streaming list.
        initial_end: bool,
    },
}

/// The state of a watch, for logs and metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, VariantArray)]
pub enum State {
    /// A list is being read.
    Listing,
    /// The watch is established.
    Watching,
    /// Backing off after a failure.
    Waiting,
    /// The kind is not served and is checked periodically.
    Absent,
}

impl State {
    /// Every state.
    pub const ALL: [State; Self::VARIANTS.len()] = *Self::VARIANTS.as_array().unwrap();

    /// Returns the metric label value.
    pub fn as_str(self) -> &'static str {
        match self {
            State::Listing => "listing",
            State::Watching => "watching",
            State::Waiting => "waiting",
            State::Absent => "absent",
        }
    }
}

/// The counters of one watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Completed lists.
    pub lists: u64,
    /// Verifications that found no difference.
    pub verifications: u64,
    /// Terminated watches and lists, by reason.
    pub restarts: BTreeMap<&'static str, u64>,
}
