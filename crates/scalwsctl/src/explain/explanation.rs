//! Defines the output of `scalwsctl explain -o json`.

use router::Reason;
use serde::Serialize;

/// How a proxy handles a request.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Explanation {
    /// The outcomes if all conditions hold. Weights or session affinity select among several.
    pub outcomes: Vec<Branch>,
    /// Checks made at request time, in evaluation order.
    pub conditions: Vec<Condition>,
    /// The steps that lead to the outcomes.
    pub steps: Vec<Step>,
}

/// An outcome and its probability.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Branch {
    /// From 0 to 1. A branch with share 0 is reached only through session affinity.
    pub share: f64,
    /// The outcome.
    #[serde(flatten)]
    pub outcome: Outcome,
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Outcome {
    /// The request is forwarded to a backend.
    Forward {
        /// The pool.
        pool: String,
        /// The pool's members, or the DNS name that the proxy resolves.
        endpoints: Vec<String>,
        /// The upstream Host header.
        host: String,
        /// The upstream path and query.
        target: String,
        /// The proxy's own response, if this backend serves an error page in its place.
        #[serde(skip_serializing_if = "Option::is_none")]
        instead_of: Option<Box<Outcome>>,
    },
    /// The connection or UDP flow is forwarded to a backend.
    Stream {
        /// The pool.
        pool: String,
        /// As in `Forward`.
        endpoints: Vec<String>,
    },
    /// The proxy redirects.
    Redirect {
        /// The status code.
        status: u16,
        /// The Location header.
        location: String,
    },
    /// The proxy generates the response.
    Response {
        /// The status code.
        status: u16,
        /// The reason code, as in the access log.
        reason: &'static str,
        /// A human-readable explanation.
        why: String,
    },
    /// The connection is closed without a response.
    Closed {
        /// A human-readable reason.
        why: String,
    },
}

impl Outcome {
    pub(super) fn response(reason: Reason, status: u16, why: impl ToString) -> Outcome {
        Outcome::Response { status, reason: reason.code(), why: why.to_string() }
    }

    pub(super) fn closed(why: impl ToString) -> Outcome {
        Outcome::Closed { why: why.to_string() }
    }

    pub(super) fn always(self) -> Vec<Branch> {
        vec![Branch { share: 1.0, outcome: self }]
    }

    /// Returns whether the proxy rejects the request, with or without a custom error page.
    pub fn is_error(&self) -> bool {
        matches!(
            self,
            Outcome::Response { status: 400.., .. }
                | Outcome::Closed { .. }
                | Outcome::Forward { instead_of: Some(_), .. }
        )
    }
}

/// A check that the request must pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Condition {
    /// Alternatives, one of which must be met.
    pub any_of: Vec<Need>,
    /// The outcome if none is met.
    pub otherwise: Outcome,
}

/// A requirement that can be evaluated only at request time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Need {
    /// A client certificate signed by one of the host's CAs.
    Certificate,
    /// No client certificate at all.
    NoCertificate,
    /// A client certificate whose subject matches.
    Subject,
    /// The client is within its limits at this proxy.
    WithinLimits,
    /// No rule matches the identity that authentication has verified.
    NoMatchingRule,
    /// Valid basic authentication credentials.
    Password,
    /// A valid bearer token.
    Token,
    /// The session cookie of an OIDC login.
    Session,
    /// 2xx from the authentication service.
    Approval,
}

/// One step of request processing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Step {
    /// The processing stage.
    pub stage: Stage,
    /// The resource or rule involved.
    pub name: String,
    /// A human-readable description of the effect.
    pub detail: String,
    /// The source objects, as `Kind/namespace/name`.
    pub from: Vec<String>,
}

/// A stage of request processing. `Outranked` is a matching route with lower precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "the glossary defines these terms")]
pub enum Stage {
    Listener,
    Client,
    Host,
    Tls,
    Route,
    Outranked,
    Policy,
    Pool,
    Canary,
    Mirror,
    Errors,
    Headers,
    Timeouts,
    Retries,
    Settings,
}
