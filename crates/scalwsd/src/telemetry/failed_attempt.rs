//! Describes an upstream attempt after which the request was retried.

use std::net::SocketAddr;
use std::time::Duration;

use http::StatusCode;
use router::Reason;
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::access_log::milliseconds;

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

/// The form in the JSON access log, whose fields have the names that a line uses for the last attempt.
impl Serialize for FailedAttempt {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("member", &self.member)?;
        map.serialize_entry("status", &self.status.as_u16())?;
        map.serialize_entry("duration_ms", &milliseconds(self.duration))?;
        if let Some(reason) = self.reason {
            map.serialize_entry("reason", reason.code())?;
        }
        map.serialize_entry("why", &self.why)?;
        map.end()
    }
}
