//! Defines a request that is safe to send to a production system.

use std::fmt;

use http::uri::PathAndQuery;
use rustls::pki_types::ServerName;

use crate::cli::Scheme;

/// The value of forged headers, the label for wildcard hosts, and the `User-Agent`.
pub(super) const MARKER: &str = "scalws-verify";
/// The safe methods of RFC 9110, section 9.2.1, without TRACE.
pub(super) const SAFE_METHODS: [&str; 3] = ["GET", "HEAD", "OPTIONS"];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Request {
    /// The `Host` and SNI, without a port.
    pub(super) host: String,
    pub(super) target: String,
    pub(super) scheme: Scheme,
    pub(super) method: &'static str,
    pub(super) header: Option<(String, String)>,
    /// Whether the path only tries to bypass access control, so that the new installation may reject it with 400.
    pub(super) is_ambiguous: bool,
}

impl Request {
    /// Returns a GET request for each scheme, or none if the host or the target is invalid. `host` is that of an
    /// Ingress rule, so it may be empty or a wildcard.
    pub(super) fn get(host: &str, target: &str) -> Vec<Request> {
        let host = if host.is_empty() { "*.invalid" } else { host }.replacen('*', MARKER, 1).to_ascii_lowercase();
        if ServerName::try_from(&*host).is_err() || !target.starts_with('/') || PathAndQuery::try_from(target).is_err()
        {
            return Vec::new();
        }
        let request = |scheme| Request {
            host: host.clone(),
            target: target.to_owned(),
            scheme,
            method: "GET",
            header: None,
            is_ambiguous: false,
        };
        Vec::from([Scheme::Https, Scheme::Http].map(request))
    }

    /// Returns whether this is a request for the host of an Ingress rule.
    pub(super) fn is_for(&self, pattern: &str) -> bool {
        let parent = pattern.strip_prefix("*.").or(pattern.is_empty().then_some("invalid"));
        self.host == pattern || self.host.split_once('.').is_some_and(|(_, rest)| Some(rest) == parent)
    }

    pub(super) fn has_forged_header(&self) -> bool {
        self.header.as_ref().is_some_and(|(_, value)| *value == forged_value())
    }
}

/// Returns a header value that occurs nowhere else in a request.
pub(super) fn forged_value() -> String {
    format!("forged-by-{MARKER}")
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.scheme == Scheme::Https { "https" } else { "http" };
        write!(f, "{} {scheme}://{}{}", self.method, self.host, self.target)?;
        self.header.iter().try_for_each(|(name, value)| write!(f, " with {name}: {value}"))
    }
}
