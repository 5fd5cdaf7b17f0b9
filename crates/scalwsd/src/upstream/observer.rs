//! Defines how the attempts of a request or stream are reported.

use std::net::SocketAddr;

use http::StatusCode;

use super::SendError;
use super::health::Failure;

/// Receives the events of the attempts for metrics and the access log. `()` ignores them.
pub trait AttemptObserver {
    /// Called before each attempt.
    fn on_attempt(&mut self, _member: SocketAddr) {}
    /// Called when an attempt has a connection to the cluster IP, whichever member it began with.
    fn on_fallback(&mut self, _cluster_ip: SocketAddr) {}
    /// Called with the member's status or the error of an attempt that will be retried.
    fn on_failed_attempt(&mut self, _outcome: Result<StatusCode, &SendError>, _is_stale_connection: bool) {}
    /// Called before each attempt but the first.
    fn on_retry(&self) {}
    /// Called when the retry budget prevents a retry.
    fn on_retry_refused(&self) {}
    /// Called when an attempt has caused the ejection of its member.
    fn on_ejection(&self, _failure: Failure) {}
    /// Called when connecting to a member fails.
    fn on_connect_error(&self) {}
}

impl AttemptObserver for () {}
