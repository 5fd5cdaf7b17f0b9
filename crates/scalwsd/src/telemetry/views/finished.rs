//! Describes a finished request, and copies the parts of it that may leave the proxy.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

use traffic_views::{Backend, Example, FailureGroup, Filter, Request};

use crate::telemetry::FailedAttempt;

const METHOD_BYTES_MAX: usize = 16;
const ID_BYTES_MAX: usize = 128;
const PATH_BYTES_MAX: usize = 256;
const CAUSE_BYTES_MAX: usize = 512;

/// A request that belongs to a namespace. It only borrows, so that counting it allocates nothing.
pub(in crate::telemetry) struct Finished<'a> {
    pub namespace: &'a str,
    /// As `Kind/namespace/name`.
    pub object: &'a str,
    /// As `namespace/name`.
    pub service: Option<&'a str>,
    pub id: &'a str,
    pub method: &'a str,
    /// Without the query.
    pub path: &'a str,
    pub client: IpAddr,
    /// The reason code, if the proxy has responded or the response has broken off.
    pub reason: Option<&'static str>,
    /// The result for the client.
    pub outcome: Outcome<'a>,
    pub earlier_attempts: &'a [FailedAttempt],
}

/// The result of a request, or of an attempt that was retried.
#[derive(Clone, Copy)]
pub(in crate::telemetry) struct Outcome<'a> {
    pub address: Option<SocketAddr>,
    /// `None` for an attempt.
    pub status: Option<u16>,
    pub grpc_status: Option<&'static str>,
    pub failure: Option<Failure>,
    /// As in the access log, so still with quoted text.
    pub cause: Option<&'a str>,
    pub duration: Duration,
    /// The time until the response head.
    pub latency: Duration,
}

/// What went wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::telemetry) struct Failure {
    /// The [`FailureGroup::reason`].
    pub reason: &'static str,
    pub class: Class,
}

/// How a failure has affected the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::telemetry) enum Class {
    /// The request failed because of the proxy or the backend.
    ServerError,
    /// The request was denied or invalid.
    ClientError,
    /// An attempt failed, and another one followed.
    Retried,
    /// Nothing failed, but the response head was late.
    Slow,
}

impl Finished<'_> {
    /// Returns the failed attempts, and then the result for the client.
    pub(super) fn outcomes(&self) -> impl Iterator<Item = Outcome<'_>> {
        self.retried().chain([self.outcome])
    }

    fn retried(&self) -> impl Iterator<Item = Outcome<'_>> {
        // A healthy endpoint may close an idle connection at any time.
        let failed = self.earlier_attempts.iter().filter(|attempt| !attempt.is_stale_connection);
        failed.map(|attempt| {
            let reason = attempt.reason.map_or(FailureGroup::BACKEND, router::Reason::code);
            Outcome {
                address: Some(attempt.member),
                status: None,
                grpc_status: None,
                failure: Some(Failure { reason, class: Class::Retried }),
                cause: Some(&attempt.why),
                duration: attempt.duration,
                latency: attempt.duration,
            }
        })
    }

    pub(super) fn matches(&self, filter: &Filter) -> bool {
        let Filter { statuses, errors, min_duration_ms, path_prefix, client, request_id } = filter;
        let status = self.outcome.status.unwrap_or_default();

        (statuses.is_empty() || statuses.iter().any(|range| range.contains(&status)))
            && (!errors || self.outcome.is_error())
            && self.outcome.duration >= Duration::from_millis(*min_duration_ms)
            && path_prefix.as_ref().is_none_or(|prefix| self.path.starts_with(prefix))
            && client.is_none_or(|range| range.contains(&self.client))
            && request_id.as_ref().is_none_or(|id| id == self.id)
    }

    pub(super) fn is_sent_to(&self, backend: &Backend, outcome: &Outcome<'_>) -> bool {
        backend.address == outcome.address && backend.service.as_deref() == self.service
    }

    pub(super) fn backend(&self, outcome: &Outcome<'_>) -> Backend {
        Backend { service: self.service.map(str::to_owned), address: outcome.address, pod: None }
    }

    pub(super) fn example(&self, outcome: &Outcome<'_>) -> Example {
        Example {
            time_ms: unix_ms(),
            duration_ms: outcome.duration.as_millis() as u64,
            request_id: truncated(self.id, ID_BYTES_MAX),
            path: Some(truncated(self.path, PATH_BYTES_MAX)),
            cause: outcome.cause.map(without_quoted_text),
        }
    }

    pub(super) fn request(&self) -> Request {
        let Example { time_ms, duration_ms: _, request_id, path, cause } = self.example(&self.outcome);
        Request {
            time_ms,
            proxy: String::new(),
            object: self.object.to_owned(),
            request_id,
            method: truncated(self.method, METHOD_BYTES_MAX),
            path,
            client: Some(self.client),
            status: self.outcome.status.unwrap_or_default(),
            grpc_status: self.outcome.grpc_status.map(str::to_owned),
            duration_us: self.outcome.duration.as_micros() as u64,
            backend: self.backend(&self.outcome),
            retried: self.retried().map(|attempt| self.backend(&attempt)).collect(),
            reason: self.reason.map(str::to_owned),
            cause,
        }
    }
}

impl Outcome<'_> {
    pub(super) fn is_error(&self) -> bool {
        self.failure.is_some_and(|failure| failure.class != Class::Slow)
    }
}

fn unix_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

fn truncated(text: &str, bytes_max: usize) -> String {
    match text.split_at_checked(text.floor_char_boundary(bytes_max)) {
        Some((kept, rest)) if !rest.is_empty() => format!("{kept}…"),
        _ => text.to_owned(),
    }
}

/// Removes the content of each string that `{:?}` has quoted, which is how a cause repeats what a peer has sent.
fn without_quoted_text(cause: &str) -> String {
    let mut kept = String::new();
    let mut characters = cause.chars();
    while let Some(character) = characters.next() {
        if character != '"' {
            kept.push(character);
            continue;
        }

        kept.push_str("\"…\"");
        while let Some(quoted) = characters.next().filter(|quoted| *quoted != '"') {
            if quoted == '\\' {
                characters.next();
            }
        }
    }
    truncated(&kept, CAUSE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upstream::SendError;
    use crate::upstream::member::ConnectError;

    #[test]
    fn no_name_of_a_server_stays_in_a_cause() {
        let address = SocketAddr::from(([127, 0, 0, 1], 443));
        let handshake = ConnectError::Tls { address, name: "secret.test".to_owned(), why: String::new() };
        for error in [SendError::from(handshake), SendError::unresolved("secret.test:443")] {
            assert!(error.to_string().contains("secret.test"), "{error}");
            assert!(!without_quoted_text(&error.to_string()).contains("secret"), "{error}");
        }
    }

    #[test]
    fn no_quoted_text_stays_in_a_cause() {
        for secret in ["secret", "\" secret", "\\\" secret", "secret\\", "\"\"secret\"", "\n secret"] {
            let cause = format!("got {secret:?} and {secret:?}; fix it");
            assert_eq!(without_quoted_text(&cause), "got \"…\" and \"…\"; fix it");
        }
        assert_eq!(without_quoted_text("got \"a truncated secr"), "got \"…\"");
    }

    #[test]
    fn text_is_truncated_between_characters() {
        assert_eq!(truncated("aéé", 5), "aéé");
        assert_eq!(truncated("aéé", 4), "aé…");
        assert_eq!(without_quoted_text(&"x".repeat(9_000)).len(), CAUSE_BYTES_MAX + "…".len());
    }
}
