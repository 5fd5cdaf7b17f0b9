//! Classifies failed API requests by how they are retried.

use std::fmt;

/// The category of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// 410: the resourceVersion or continue token has expired.
    Expired,
    /// 403: RBAC denies the request.
    Forbidden,
    /// 404: this API version of the kind is not served.
    NotServed,
    /// 429, or another error with `Retry-After`.
    Busy,
    /// Any other status.
    Refused(u16),
    /// The connection failed.
    Unreachable,
    /// The response was aborted or malformed.
    Broken,
    /// No data arrived within the timeout.
    TimedOut,
}

impl FailureKind {
    /// Returns the metric label value.
    pub fn as_str(self) -> &'static str {
        match self {
            FailureKind::Expired => "expired",
            FailureKind::Forbidden => "forbidden",
            FailureKind::NotServed => "not_served",
            FailureKind::Busy => "busy",
            FailureKind::Refused(_) => "refused",
            FailureKind::Unreachable => "unreachable",
            FailureKind::Broken => "broken",
            FailureKind::TimedOut => "silent",
        }
    }
}

/// A failed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The category.
    pub class: FailureKind,
    /// The delay that the server requested, or 0.
    pub retry_after_ms: u64,
    /// A description for logs and `/readyz`.
    pub message: String,
}

impl Failure {
    /// Creates a failure without a retry delay.
    pub fn new(class: FailureKind, message: impl Into<String>) -> Failure {
        Failure { class, retry_after_ms: 0, message: message.into() }
    }

    /// Classifies an HTTP error response.
    pub fn from_status(code: u16, retry_after_s: Option<u64>, message: &str) -> Failure {
        let class = match code {
            410 => FailureKind::Expired,
            403 => FailureKind::Forbidden,
            404 => FailureKind::NotServed,
            429 => FailureKind::Busy,
            _ if retry_after_s.is_some() => FailureKind::Busy,
            code => FailureKind::Refused(code),
        };
        // A delay above five minutes is assumed to be a mistake.
        let retry_after_ms = retry_after_s.unwrap_or(0).min(300) * 1000;
        Failure { class, retry_after_ms, message: format!("HTTP {code}: {message}") }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
