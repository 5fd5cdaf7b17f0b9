//! Describes a response that the proxy sends instead of running the action of a route.

use std::borrow::Cow;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION};
use http::{HeaderName, HeaderValue, StatusCode};
use router::{EarlyResponse, OverBudget};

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
    /// `None` if the response is not counted as a denial.
    pub(crate) reason: Option<Reason>,
    pub(crate) status: StatusCode,
    /// For the access log, unless it is empty.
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

impl From<EarlyResponse> for Denial {
    fn from(early: EarlyResponse) -> Denial {
        let mut denial = match early.location() {
            Some(location) => Denial::redirect(early.status(), location),
            None => Denial::uncounted(early.status(), ""),
        };
        if denial.why.is_empty() && !matches!(early, EarlyResponse::ToHttps { .. } | EarlyResponse::Preflight) {
            denial.why = early.to_string().into();
        }
        denial.reason = match early {
            EarlyResponse::TlsOnly => Some(Reason::TlsOnly),
            EarlyResponse::OnDenyList | EarlyResponse::NotOnAllowList => Some(Reason::Address),
            EarlyResponse::Rule(_) | EarlyResponse::AmbiguousRule => Some(Reason::Rule),
            EarlyResponse::TooManyInterpretations | EarlyResponse::TooLargeToAuthorize(_) => Some(Reason::External),
            EarlyResponse::OverBudget(_) => Some(Reason::RegexBudget),
            EarlyResponse::HealthCheck
            | EarlyResponse::InvalidPath(_)
            | EarlyResponse::OtherListener
            | EarlyResponse::NoHost
            | EarlyResponse::NoHttps
            | EarlyResponse::HostNotLive
            | EarlyResponse::AmbiguousRoute
            | EarlyResponse::NoRoute
            | EarlyResponse::RouteNotLive
            | EarlyResponse::Loop
            | EarlyResponse::ToHttps { .. }
            | EarlyResponse::PolicyNotLive
            | EarlyResponse::Preflight => None,
        };
        if let EarlyResponse::Rule(response) = early
            && let Some(body) = response.body
        {
            denial.headers.extend(HeaderValue::try_from(response.content_type).map(|value| (CONTENT_TYPE, value)));
            denial.body = Some(body.into());
        }
        denial
    }
}

impl Denial {
    /// Creates a denial. `why` goes to the access log, never to the client.
    pub fn new(reason: Reason, status: StatusCode, why: impl Into<Cow<'static, str>>) -> Denial {
        Denial { reason: Some(reason), ..Denial::uncounted(status, why) }
    }

    /// Creates a response that no access control caused.
    pub(crate) fn uncounted(status: StatusCode, why: impl Into<Cow<'static, str>>) -> Denial {
        Denial { reason: None, status, why: why.into(), headers: Vec::new(), body: None }
    }

    /// Creates a redirect.
    pub(crate) fn redirect(status: StatusCode, location: &str) -> Denial {
        match HeaderValue::from_str(location) {
            Ok(location) => Denial::uncounted(status, "").with(LOCATION, [&location]),
            Err(_) => Denial::uncounted(StatusCode::BAD_REQUEST, "the redirect location is invalid"),
        }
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
