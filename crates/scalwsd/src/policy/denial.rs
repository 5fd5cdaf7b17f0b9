//! Describes why a request was denied.

use std::borrow::Cow;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode};
use router::OverBudget;

/// The check that denied a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The route requires TLS.
    TlsOnly,
    /// An IP allow list or deny list.
    Address,
    /// A rate limit.
    Rate,
    /// The concurrent request limit.
    Concurrent,
    /// Missing or invalid Basic credentials.
    Basic,
    /// The password was not verified in time.
    BasicBusy,
    /// The authentication service denied the request.
    External,
    /// The authentication service failed or returned an unexpected status.
    ExternalError,
    /// A rule responded, with any status.
    Rule,
    /// A missing or invalid bearer token.
    Jwt,
    /// The keys for bearer tokens are unavailable.
    JwtError,
    /// Matching regexes took too many steps.
    RegexBudget,
}

impl Reason {
    /// The metric labels, in variant order.
    pub const LABELS: [&str; 12] = [
        "tls_only",
        "address",
        "rate",
        "concurrent",
        "basic",
        "basic_busy",
        "external",
        "external_error",
        "rule",
        "jwt",
        "jwt_error",
        "regex_budget",
    ];
}

/// The reason and the response for a denied request.
#[derive(Debug)]
pub struct Denial {
    pub(crate) reason: Reason,
    pub(crate) status: StatusCode,
    /// For the access log.
    pub(crate) why: Cow<'static, str>,
    /// The response headers, such as `WWW-Authenticate` or `Location`.
    pub(crate) headers: Vec<(HeaderName, HeaderValue)>,
    /// The response body from an authorization service or a rule.
    pub(crate) body: Option<Bytes>,
}

impl From<OverBudget> for Denial {
    fn from(error: OverBudget) -> Denial {
        Denial::new(Reason::RegexBudget, StatusCode::BAD_REQUEST, error.to_string())
    }
}

impl Denial {
    /// Creates a denial. `why` goes to the access log, never to the client.
    pub fn new(reason: Reason, status: StatusCode, why: impl Into<Cow<'static, str>>) -> Denial {
        Denial { reason, status, why: why.into(), headers: Vec::new(), body: None }
    }

    pub(super) fn with<'v>(mut self, name: HeaderName, values: impl IntoIterator<Item = &'v HeaderValue>) -> Denial {
        self.headers.extend(values.into_iter().map(|value| (name.clone(), value.clone())));
        self
    }

    /// Combines denials for `satisfy: any`: keeps all challenges and prefers any other status to 403.
    pub(super) fn after(mut self, earlier: Option<Denial>) -> Denial {
        match earlier {
            Some(earlier) if earlier.status == self.status => drop(self.headers.splice(..0, earlier.headers)),
            Some(earlier) if self.status == StatusCode::FORBIDDEN => return earlier,
            _ => {}
        }
        self
    }
}
