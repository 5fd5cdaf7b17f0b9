//! Defines the requests and responses of the status API for traffic views.
//!
//! | request | response |
//! |---|---|
//! | `GET /v1/failures?namespace=&object=` | [`RecentFailures`]. `object` is `Kind/namespace/name`, and optional |
//! | `GET /v1/failing-objects` | [`FailingObjects`], only for administrators |
//! | `POST /v1/watch` with a [`WatchRequest`] | one [`Frame`] per line, at least once a second, until the leader ends the stream |

use serde::{Deserialize, Serialize};

use crate::{BackendRates, FailingObject, Failures, Request, Subject};

/// Which proxies a view is based on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Coverage {
    /// The proxies that serve the scope.
    pub proxies: usize,
    /// Those that were asked. The others are outside the sample, disconnected, or too old for traffic views.
    pub asked: usize,
    /// Those that responded in time.
    pub responded: usize,
}

/// What went wrong in a scope, on all proxies that responded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RecentFailures {
    /// The merged reports.
    #[serde(flatten)]
    pub failures: Failures,
    /// Their proxies.
    pub coverage: Coverage,
    /// Whether the private fields were removed.
    pub redacted: bool,
}

/// The objects that fail most, in all fleets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailingObjects {
    /// The worst first.
    pub objects: Vec<FailingObject>,
    /// Their proxies.
    pub coverage: Coverage,
}

/// Starts or resumes a watch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchRequest {
    /// The namespace.
    pub namespace: String,
    /// One object as `Kind/namespace/name`, or `None` for all of the namespace.
    pub object: Option<String>,
    /// What to show.
    pub subject: Subject,
    /// The [`Frame::cursor`] of the last frame of an earlier stream.
    pub after: Option<String>,
}

/// What a watch has seen since the previous frame.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Frame {
    /// Lets a new stream continue after this frame.
    pub cursor: String,
    /// The time that the frame covers, in milliseconds.
    pub interval_ms: u64,
    /// For [`Subject::Requests`], oldest first.
    pub requests: Vec<Request>,
    /// For [`Subject::Rates`].
    pub rates: Vec<BackendRates>,
    /// The requests that the proxies or the leader left out, for lack of room.
    pub dropped: u64,
    /// Whether an unknown number of requests is missing before this frame, because the caller read too slowly or the
    /// watch could not be resumed.
    pub gap: bool,
    /// The proxies that the frame is based on.
    pub coverage: Coverage,
    /// Whether the private fields were removed.
    pub redacted: bool,
}
