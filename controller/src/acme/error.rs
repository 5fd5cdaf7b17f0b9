//! Classifies the errors of the CA by how they are retried.

use std::time::Duration;

use http::StatusCode;
use instant_acme::Problem;

/// The maximum length of the CA's text in status and Events.
const MESSAGE_CHARS_MAX: usize = 600;

/// How a failure is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ErrorKind {
    /// The CA is unreachable or sent an invalid response. The same order is retried soon.
    Unavailable,
    /// The same order is retried after a long delay.
    RateLimited,
    /// The order has failed. A new one is placed after a long delay.
    Rejected,
}

/// A failed exchange with the CA.
#[derive(Clone, Debug)]
pub(super) struct CaError {
    pub(super) kind: ErrorKind,
    /// Bounded, and free of control characters.
    pub(super) message: String,
    /// The ACME error type without its namespace (RFC 8555 section 6.7).
    pub(super) problem: Option<String>,
    /// Whether the CA no longer accepts the account, so that another must be registered.
    pub(super) is_account_gone: bool,
    pub(super) retry_after: Option<Duration>,
}

/// An HTTP error. instant-acme would discard its `Retry-After`, and its status unless it has a problem document.
#[derive(Debug, thiserror::Error)]
#[error("the CA responded to {url} with HTTP {status}")]
pub(super) struct ErrorResponse {
    pub(super) url: http::Uri,
    pub(super) status: StatusCode,
    pub(super) problem: Option<Problem>,
    pub(super) retry_after: Option<Duration>,
}

impl CaError {
    pub(super) fn new(kind: ErrorKind, message: &str) -> CaError {
        let message = config::text::sanitize(message, MESSAGE_CHARS_MAX);
        CaError { kind, message, problem: None, is_account_gone: false, retry_after: None }
    }

    pub(super) fn is(&self, problem: &str) -> bool {
        self.problem.as_deref() == Some(problem)
    }

    pub(super) fn of_problem(problem: &Problem) -> CaError {
        let name = problem.r#type.as_deref().map(|urn| urn.rsplit(':').next().unwrap_or(urn));
        let kind = match name {
            Some("rateLimited") => ErrorKind::RateLimited,
            None | Some("badNonce" | "orderNotReady" | "serverInternal") => ErrorKind::Unavailable,
            Some(_) => ErrorKind::Rejected,
        };
        let details = problem.subproblems.iter().filter_map(|subproblem| subproblem.detail.as_deref());
        let details: Vec<_> = problem.detail.as_deref().into_iter().chain(details).collect();
        let message = format!("the CA reports {}: {}", name.unwrap_or("an error"), details.join("; "));
        CaError { problem: name.map(str::to_owned), ..CaError::new(kind, &message) }
    }
}

impl From<instant_acme::Error> for CaError {
    fn from(error: instant_acme::Error) -> CaError {
        let unavailable = |message: String| CaError::new(ErrorKind::Unavailable, &message);
        match error {
            instant_acme::Error::Api(problem) => CaError::of_problem(&problem),
            instant_acme::Error::Timeout(at) => CaError {
                retry_after: at.map(|at| at.saturating_duration_since(std::time::Instant::now())),
                ..unavailable("the CA is still processing the order".to_owned())
            },
            instant_acme::Error::Other(other) => match other.downcast_ref::<ErrorResponse>() {
                Some(response @ ErrorResponse { status, problem, retry_after, .. }) => {
                    let error = problem.as_ref().map_or_else(|| unavailable(response.to_string()), CaError::of_problem);
                    let kind = match *status {
                        StatusCode::TOO_MANY_REQUESTS => ErrorKind::RateLimited,
                        status if status.is_server_error() => ErrorKind::Unavailable,
                        _ => error.kind,
                    };
                    // Deactivation has no type of its own (RFC 8555 section 7.3.6), so match Pebble's and Boulder's
                    // text.
                    // The error of a challenge can quote a tenant's response, but never arrives here.
                    let phrases = ["Account has been deactivated", "Account is not valid, has status"];
                    let is_deactivated = phrases.iter().any(|phrase| error.message.contains(phrase));
                    let is_account_gone = error.is("accountDoesNotExist") || error.is("unauthorized") && is_deactivated;
                    CaError { kind, is_account_gone, retry_after: *retry_after, ..error }
                }
                None => {
                    let why = format!("{:#}", anyhow::Error::from_boxed(other));
                    let fix =
                        if why.contains("UnknownIssuer") { "; the operator must set --acme-ca-bundle" } else { "" };
                    unavailable(format!("the request to the CA failed: {why}{fix}"))
                }
            },
            other => unavailable(format!("the CA sent an invalid response: {other}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_http_error_about_the_account_replaces_it() {
        for (name, detail, wanted) in [
            ("accountDoesNotExist", "", true),
            ("unauthorized", "Account has been deactivated", true),
            ("unauthorized", "Account is not valid, has status \"deactivated\"", true),
            ("unauthorized", "No authorization for account-deactivated.example.com", false),
            ("malformed", "The account has a deactivated authorization", false),
        ] {
            let (r#type, detail) = (Some(format!("urn:ietf:params:acme:error:{name}")), Some(detail.to_owned()));
            let problem = Problem { r#type, detail, status: None, subproblems: Vec::new() };
            assert!(
                !CaError::from(instant_acme::Error::Api(problem.clone())).is_account_gone,
                "a tenant may control it"
            );
            let (url, status) = (http::Uri::default(), StatusCode::FORBIDDEN);
            let response = ErrorResponse { url, status, problem: Some(problem), retry_after: None };
            assert_eq!(CaError::from(instant_acme::Error::Other(Box::new(response))).is_account_gone, wanted, "{name}");
        }
    }
}
