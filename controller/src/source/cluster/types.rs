//! What a watch of a kind wants, hears and gives, and the times it keeps.

use std::collections::BTreeMap;
use std::sync::Arc;

use translate::{Change, NamespacedName, Object};

use super::cache::{Item, ObjectVersion};
use super::stored::Stored;
use super::version::Version;

/// The times of a watch, in milliseconds unless said otherwise. Each is spread, so that kinds and replicas do not come at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// How many objects a page of a list may have.
    pub page: u32,
    /// The first wait after a failure; each further one is twice as long, ...
    pub initial_backoff_ms: u64,
    /// ... up to this, ...
    pub max_backoff_ms: u64,
    /// ... and up to this while no server answers at all: asking costs nobody anything then, and everything waits for its return.
    pub max_unreachable_backoff_ms: u64,
    /// How often a kind is looked for that is not served.
    pub absent_retry_ms: u64,
    /// How often what is held is compared with the server.
    pub verify_interval_ms: u64,
    /// How long a difference may last before everything is listed anew.
    pub mismatch_grace_ms: u64,
    /// How long a watch is asked to last, in seconds.
    pub watch_s: u32,
}

impl Timing {
    /// `watch_s` for the kinds that decide which agents are authorized. A dead connection shows only when a watch fails to end on time,
    /// and a revoked agent must lose its stream within 10 s (decisions 0043 and 0044).
    pub const SHORT_WATCH_S: u32 = 5;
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
            watch_s: 180,
        }
    }
}

/// When something happens, and how it falls: no clock and no randomness in here.
#[derive(Clone, Copy, Debug, Default)]
pub struct Moment {
    /// Milliseconds of a clock that never goes back.
    pub now_ms: u64,
    /// Anything: what times are spread by.
    pub jitter: u16,
}

impl Moment {
    /// Between the half and the whole of a time.
    pub(super) fn jittered(self, ms: u64) -> u64 {
        ms / 2 + ms / 2 * u64::from(self.jitter) / u64::from(u16::MAX)
    }
}

/// Names a request. What is wanted is another one when its number is.
pub type RequestId = u64;

/// What is wanted of the API server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A page of a list.
    Page {
        /// How many objects it may have.
        limit: u32,
        /// Where it goes on; none at the beginning.
        continue_token: Option<String>,
    },
    /// A watch.
    Watch {
        /// From where; none to begin with everything that there is, and a bookmark at the end of that.
        from: Option<Version>,
        /// How long it is to last, in seconds.
        seconds: u32,
    },
}

/// What comes of all this.
#[derive(Debug)]
pub enum Output<C = Change> {
    /// Changes that were seen to happen.
    Observed(Vec<C>),
    /// What a list showed to be different.
    Listed {
        /// The differences.
        changes: Vec<C>,
        /// How many objects there are.
        objects: usize,
        /// The server does not serve the kind at all.
        missing: bool,
    },
    /// Objects that cannot be read, and why; without a reason it is over.
    Findings(Vec<(NamespacedName, Option<String>)>),
    /// New versions and ends of objects that are told their status, also where nothing else of them changed.
    Stored(Vec<(NamespacedName, Option<Arc<Stored>>)>),
    /// Everything that the API server had when this was asked for has come out before.
    Synced(u64),
}

/// An event of a watch.
#[derive(Clone, Debug)]
pub enum Event<T = Object> {
    /// An object was made or is another now.
    Put(Item<T>),
    /// An object is gone.
    Deleted(ObjectVersion),
    /// Everything up to here has been told.
    Bookmark {
        /// The version.
        version: Version,
        /// What was there at the beginning has been told.
        initial_end: bool,
    },
}

/// Where it stands, for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// A list is being read.
    Listing,
    /// Events come as they happen.
    Watching,
    /// Something failed, and is tried again.
    Waiting,
    /// The server does not serve the kind, which is looked for again.
    Absent,
}

impl State {
    /// All of them.
    pub const ALL: [State; 4] = [State::Listing, State::Watching, State::Waiting, State::Absent];

    /// As a word.
    pub fn as_str(self) -> &'static str {
        match self {
            State::Listing => "listing",
            State::Watching => "watching",
            State::Waiting => "waiting",
            State::Absent => "absent",
        }
    }
}

/// What is counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Lists that were read to their end.
    pub lists: u64,
    /// Comparisons with a list of the server that ended equal.
    pub verifications: u64,
    /// Watches and lists that ended, by why.
    pub restarts: BTreeMap<&'static str, u64>,
}
