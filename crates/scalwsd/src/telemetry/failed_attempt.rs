//! Describes an upstream attempt after which the request was retried.

use std::net::SocketAddr;
use std::time::Duration;

use http::StatusCode;
use router::Reason;

/// An attempt that failed and was followed by another one.
#[derive(Debug)]
pub struct FailedAttempt {
    /// The endpoint.
    pub member: SocketAddr,
    /// `None` if the endpoint responded, with a status that the route retries.
    pub reason: Option<Reason>,
    /// The endpoint's status, or the one that the proxy would have sent for `reason`.
    pub status: StatusCode,
    /// The cause in free text.
    pub why: String,
    /// Whether the endpoint closed an idle connection as it was reused, which a healthy one may do.
    pub is_stale_connection: bool,
    /// The time from the start of the attempt to its failure.
    pub duration: Duration,
}
