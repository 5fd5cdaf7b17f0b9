//! Why a request is not let in, and the answer that says so.

use std::borrow::Cow;

use http::{HeaderName, HeaderValue, StatusCode};

/// What denied a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A route for TLS alone.
    TlsOnly,
    /// A list of networks.
    Address,
    /// A rate.
    Rate,
    /// The limit of requests under way.
    Concurrent,
    /// No password, or a wrong one.
    Basic,
    /// Too many passwords wait to be checked.
    BasicBusy,
    /// The authentication service said no.
    External,
    /// The authentication service said neither yes nor no.
    ExternalError,
}

impl Reason {
    /// The label of each in metrics, in their order.
    pub const LABELS: [&str; 8] =
        ["tls_only", "address", "rate", "concurrent", "basic", "basic_busy", "external", "external_error"];
}

/// A request that is not let in.
#[derive(Debug)]
pub struct Denial {
    pub(crate) reason: Reason,
    pub(crate) status: StatusCode,
    /// For the access log.
    pub(crate) why: Cow<'static, str>,
    /// A challenge, or a location.
    pub(crate) headers: Vec<(HeaderName, HeaderValue)>,
}

impl Denial {
    /// A denial whose answer has no headers of its own. `why` goes to the access log, never to the client.
    pub fn new(reason: Reason, status: StatusCode, why: impl Into<Cow<'static, str>>) -> Denial {
        Denial { reason, status, why: why.into(), headers: Vec::new() }
    }

    pub(super) fn with<'v>(mut self, name: HeaderName, values: impl IntoIterator<Item = &'v HeaderValue>) -> Denial {
        self.headers.extend(values.into_iter().map(|value| (name.clone(), value.clone())));
        self
    }

    /// The answer when this control or an earlier one would have been enough: rather a way in than 403, and every challenge.
    pub(super) fn after(mut self, earlier: Option<Denial>) -> Denial {
        match earlier {
            Some(earlier) if earlier.status == self.status => drop(self.headers.splice(..0, earlier.headers)),
            Some(earlier) if self.status == StatusCode::FORBIDDEN => return earlier,
            _ => {}
        }
        self
    }
}
