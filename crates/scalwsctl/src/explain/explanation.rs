//! What is said of a request, as `scalwsctl explain -o json` writes it.

use serde::Serialize;

/// What becomes of a request.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Explanation {
    /// What it comes to if all conditions hold: one, or several between which weights or a session decide.
    pub outcomes: Vec<Branch>,
    /// What only the proxy can tell, in the order in which it is asked.
    pub conditions: Vec<Condition>,
    /// How it gets there.
    pub steps: Vec<Step>,
}

/// An outcome, and how often it is the one.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Branch {
    /// From 0 to 1. What has 0 is reached only by sessions that are bound to it.
    pub share: f64,
    /// The outcome.
    #[serde(flatten)]
    pub outcome: Outcome,
}

/// How a request ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Outcome {
    /// A backend gets it.
    Forward {
        /// The pool.
        pool: String,
        /// Its members, or the name that the proxy resolves.
        endpoints: Vec<String>,
        /// The Host that the backend sees.
        host: String,
        /// Path and query that it sees.
        target: String,
        /// For a backend of error pages: what the proxy would have answered.
        #[serde(skip_serializing_if = "Option::is_none")]
        instead_of: Option<Box<Outcome>>,
    },
    /// A backend gets the bytes of the connection.
    Stream {
        /// The pool.
        pool: String,
        /// As in `Forward`.
        endpoints: Vec<String>,
    },
    /// The proxy redirects.
    Redirect {
        /// The status.
        status: u16,
        /// Where to.
        location: String,
    },
    /// The proxy answers by itself.
    Answer {
        /// The status.
        status: u16,
        /// A sentence for people.
        why: String,
    },
    /// The connection ends without an answer.
    Closed {
        /// A sentence for people.
        why: String,
    },
}

impl Outcome {
    pub(super) fn answer(status: u16, why: impl ToString) -> Outcome {
        Outcome::Answer { status, why: why.to_string() }
    }

    pub(super) fn closed(why: impl ToString) -> Outcome {
        Outcome::Closed { why: why.to_string() }
    }

    pub(super) fn always(self) -> Vec<Branch> {
        vec![Branch { share: 1.0, outcome: self }]
    }

    /// Whether the proxy turns the request away, be it with an error page.
    pub fn is_error(&self) -> bool {
        matches!(
            self,
            Outcome::Answer { status: 400.., .. }
                | Outcome::Closed { .. }
                | Outcome::Forward { instead_of: Some(_), .. }
        )
    }
}

/// Something that must hold for the request to go on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Condition {
    /// One of these is enough.
    pub any_of: Vec<Need>,
    /// What comes of the request without it.
    pub otherwise: Outcome,
}

/// What the configuration does not tell of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Need {
    /// A client certificate of the host's authorities.
    Certificate,
    /// No client certificate at all.
    NoCertificate,
    /// A client certificate whose subject matches.
    Subject,
    /// The client is within its limits at this proxy.
    WithinLimits,
    /// A user with the right password.
    Password,
    /// 2xx from the authentication service.
    Approval,
}

/// One thing that takes part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Step {
    /// What it is.
    pub stage: Stage,
    /// Which.
    pub name: String,
    /// What it means for this request, for people.
    pub detail: String,
    /// The objects that it came from, `Kind/namespace/name`.
    pub from: Vec<String>,
}

/// What takes part in a request. `Outranked` is a route that fits too, and lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "they are the words of the glossary")]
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
}
