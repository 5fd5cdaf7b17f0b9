//! How a request is forwarded beyond where to: bodies, tries, balancing, canaries, mirrors and error pages.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::is_default;
use crate::{PoolName, Template};

/// The most bytes of a request's body where nothing else is said.
pub const BODY_BYTES_DEFAULT: u64 = 1 << 20;

/// How a route forwards. The defaults are those of an Ingress without annotations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ForwardOptions {
    /// Another query for the upstream; none if it comes out empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query: Option<Template>,
    /// Headers that are set from the request, after `requestHeaders`. `host` may be one. An empty value removes the header.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub computed_headers: Vec<(String, Template)>,
    /// The client's certificate goes to the upstream as `ssl-client-cert`, in percent-encoded PEM.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pass_client_certificate: bool,
    /// The most bytes of a request's body, or 413; 0 is without limit (default 1 MiB).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body_bytes: Option<u64>,
    /// The request's body is sent as it comes. Otherwise its first MiB is read before a member is chosen.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stream_request: bool,
    /// Up to a MiB of the answer is read ahead of a slow client.
    #[serde(default, skip_serializing_if = "is_default")]
    pub buffer_response: bool,
    /// The most bytes of an answer's head, if that is more than every route takes anyway (64 KiB); at most 1 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_head_bytes: Option<u32>,
    /// What makes another try.
    #[serde(default, skip_serializing_if = "is_default")]
    pub retry: Retry,
    /// How a member of a share's pool is chosen.
    #[serde(default, skip_serializing_if = "is_default")]
    pub balancing: Balancing,
    /// Another pool for some of the requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<Box<Canary>>,
    /// A copy of each request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<Box<Mirror>>,
    /// Who answers instead when something fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_pages: Option<Box<ErrorPages>>,
    /// The beginning of `Location`, and of the URL in `Refresh`, in answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<Replace>,
    /// The `Domain` of cookies that answers set: the whole of it, whatever its case and leading dot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cookie_domain: Option<Replace>,
    /// The beginning of the `Path` of cookies that answers set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cookie_path: Option<Replace>,
}

impl ForwardOptions {
    /// Bodies of any size, sent as they come, and no second try after a timeout.
    pub fn streaming() -> ForwardOptions {
        let retry = Retry { on_timeout: false, ..Retry::default() };
        ForwardOptions { body_bytes: Some(0), stream_request: true, retry, ..ForwardOptions::default() }
    }
}

/// One text in place of another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Replace {
    /// What is there.
    pub from: String,
    /// What is put in its place.
    pub to: Template,
}

/// What makes another try. A request that a member has got is repeated only at another member, and only if its body is still held.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Retry {
    /// There is no connection, it breaks, or the answer is no HTTP (default: true).
    pub on_error: bool,
    /// A member is silent for too long (default: true).
    pub on_timeout: bool,
    /// A member answers with one of these.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub on_status: Vec<u16>,
    /// Requests are repeated whose method is not idempotent (RFC 9110 section 9.2.2).
    #[serde(default, skip_serializing_if = "is_default")]
    pub non_idempotent: bool,
    /// No try begins later than so many milliseconds after the first; 0 is without limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub within_ms: u64,
}

impl Default for Retry {
    fn default() -> Retry {
        Retry { on_error: true, on_timeout: true, on_status: Vec::new(), non_idempotent: false, within_ms: 0 }
    }
}

/// How a member is chosen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Balancing {
    /// The less loaded of two that are drawn at random.
    #[default]
    LeastLoaded,
    /// One after the other.
    RoundRobin,
    /// By consistent hashing of this text: every proxy chooses the same.
    Hash(Template),
    /// By a cookie that the proxy sets: every proxy chooses the same.
    Cookie(Box<Affinity>),
}

/// Session affinity by a cookie (RFC 6265 section 4.1), always `HttpOnly`. Its value shows no address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Affinity {
    /// Its name.
    pub name: String,
    /// Its `Path`.
    pub path: String,
    /// Its `Domain`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// Its `Max-Age`, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_age: Option<u32>,
    /// Its `Expires`, in seconds from when it is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<u32>,
    /// Its `SameSite`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub same_site: Option<SameSite>,
    /// It is `Secure` without https too.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secure: bool,
    /// A session keeps its member as long as that is there. Otherwise new members get their share of the sessions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub persistent: bool,
    /// After a failed try the session moves to the member that answered.
    #[serde(default, skip_serializing_if = "is_default")]
    pub change_on_failure: bool,
}

/// The `SameSite` attribute of a cookie.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "their names are those of the values")]
pub enum SameSite {
    None,
    Lax,
    Strict,
}

/// Another pool for some requests. While it has no member, all go to the shares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Canary {
    /// The pool.
    pub pool: PoolName,
    /// How its member is chosen.
    #[serde(default, skip_serializing_if = "is_default")]
    pub balancing: Balancing,
    /// Which requests.
    pub rule: CanaryRule,
}

/// Which requests go to a canary. The first that decides counts: affinity, header, cookie, weight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CanaryRule {
    /// A cookie of affinity does not decide.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignore_affinity: bool,
    /// The name of a header in lower case, and what it must say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub header: Option<(String, CanaryHeader)>,
    /// The name of a cookie that says `always` or `never`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cookie: Option<String>,
    /// So many of `total` requests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub weight: u32,
    /// At least 1, and at least `weight`.
    pub total: u32,
}

/// What the header of a canary must say.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum CanaryHeader {
    /// `always` is the canary, `never` is not; all else decides nothing.
    AlwaysOrNever,
    /// This is the canary; all else decides nothing.
    Value(String),
    /// A value in which this regular expression is found is the canary; all else decides nothing.
    Pattern(String),
}

/// A copy of each request that was let in. Nothing waits for it; copies are dropped when the mirror is slow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Mirror {
    /// Where it goes.
    pub pool: PoolName,
    /// Its Host.
    pub host: Template,
    /// Its path and query.
    pub target: Template,
    /// It has no body.
    #[serde(default, skip_serializing_if = "is_default")]
    pub without_body: bool,
}

/// A backend that answers instead. It is told `X-Code`, `X-Format` and `X-Original-URI`. Never for what a policy answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ErrorPages {
    /// The backend. If it fails too, the first status is answered.
    pub pool: PoolName,
    /// Answers with these statuses, 400 to 599, are replaced by its answer to `GET /`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub statuses: Vec<u16>,
    /// Only when the proxy made the status, not the upstream.
    #[serde(default, skip_serializing_if = "is_default")]
    pub only_own: bool,
    /// It gets the request itself, with `X-Code: 503`, while the share has no member or is the status 503.
    #[serde(default, skip_serializing_if = "is_default")]
    pub when_empty: bool,
    /// More headers for it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<(String, String)>,
}
