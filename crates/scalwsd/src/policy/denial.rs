//! Describes a response that the proxy sends instead of running the action of a route.

use std::borrow::Cow;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION, SET_COOKIE};
use http::{HeaderName, HeaderValue, StatusCode};
use router::{EarlyResponse, OverBudget, Reason};

use crate::budget::{Charge, EVICTED};
use crate::protocol::headers::value_memory;

/// The reason and the response for a denied request.
#[derive(Debug)]
pub struct Denial {
    pub(crate) reason: Reason,
    pub(crate) status: StatusCode,
    /// For the access log, unless it is empty.
    pub(crate) why: Cow<'static, str>,
    /// The response headers, such as `WWW-Authenticate` or `Location`.
    pub(crate) headers: Vec<(HeaderName, HeaderValue)>,
    /// The response body from an authorization service or a rule.
    pub(crate) body: Option<Bytes>,
    /// The user who has logged in or out, for the access log.
    pub(crate) subject: Option<Box<str>>,
}

impl From<OverBudget> for Denial {
    fn from(error: OverBudget) -> Denial {
        EarlyResponse::OverBudget(error).into()
    }
}

impl From<EarlyResponse> for Denial {
    fn from(early: EarlyResponse) -> Denial {
        let mut denial = match early.location() {
            Some(location) => Denial::redirect(early.status(), location),
            None => Denial::new(early.reason(), early.status(), ""),
        };
        if denial.why.is_empty() && !matches!(early, EarlyResponse::ToHttps { .. } | EarlyResponse::Preflight) {
            denial.why = early.to_string().into();
        }
        denial.reason = early.reason();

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
    /// Creates a denial. `why` goes to the access log and, without its quoted text, to the traffic views.
    pub fn new(reason: Reason, status: StatusCode, why: impl Into<Cow<'static, str>>) -> Denial {
        Denial { reason, status, why: why.into(), headers: Vec::new(), body: None, subject: None }
    }

    /// Creates a redirect.
    pub(crate) fn redirect(status: StatusCode, location: &str) -> Denial {
        match HeaderValue::from_str(location) {
            Ok(location) => Denial::new(Reason::Redirect, status, "").with(LOCATION, [&location]),
            Err(_) => Denial::new(Reason::BadRequest, StatusCode::BAD_REQUEST, "the redirect location is invalid"),
        }
    }

    /// Creates the response to a request that was evicted, or for which the budget has no memory.
    pub(crate) fn overloaded() -> Denial {
        Denial::new(Reason::Overloaded, StatusCode::SERVICE_UNAVAILABLE, EVICTED)
    }

    /// Returns this denial if the budget has room for its headers, such as an expanded `Location`, and otherwise 503.
    pub(crate) fn or_overloaded(self, charge: &Charge) -> Denial {
        let bytes = self.headers.iter().map(|(_, value)| value_memory(value)).sum();
        if charge.admits_head(bytes) { self } else { Denial::overloaded() }
    }

    pub(super) fn with<'v>(mut self, name: HeaderName, values: impl IntoIterator<Item = &'v HeaderValue>) -> Denial {
        self.headers.extend(values.into_iter().map(|value| (name.clone(), value.clone())));
        self
    }

    /// Removes and returns the `Set-Cookie` values if this response starts a login.
    pub(crate) fn take_login_cookies(&mut self) -> Vec<HeaderValue> {
        if self.reason != Reason::Oidc {
            return Vec::new();
        }
        self.headers.extract_if(.., |(name, _)| *name == SET_COOKIE).map(|(_, value)| value).collect()
    }

    /// Returns whether this is the page that tells a user of a denied or failed login.
    pub(crate) fn is_login_page(&self) -> bool {
        matches!(self.reason, Reason::Oidc | Reason::OidcError) && self.body.is_some()
    }

    /// Returns whether this says more than that the client lacks credentials for a token or a login: it starts the
    /// login, or the user is known and lacks a claim, or the issuer is unavailable.
    fn is_decisive(&self) -> bool {
        matches!(self.reason, Reason::Jwt | Reason::JwtError | Reason::Oidc | Reason::OidcError)
            && self.status != StatusCode::UNAUTHORIZED
    }

    /// Combines denials for `satisfy: any`: keeps all challenges, and prefers a decisive denial, and then any other
    /// status to 403.
    pub(super) fn after(mut self, earlier: Option<Denial>) -> Denial {
        let Some(earlier) = earlier else { return self };
        if earlier.is_decisive() {
            return earlier;
        }
        if self.is_decisive() {
            return self;
        }

        if earlier.status == self.status {
            self.headers.splice(..0, earlier.headers);
            return self;
        }
        if self.status == StatusCode::FORBIDDEN { earlier } else { self }
    }
}
