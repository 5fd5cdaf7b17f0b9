//! Decides whether a request has failed and to which namespace it belongs, and passes it to the traffic views.

use std::time::Duration;

use http::StatusCode;
use router::Reason;
use traffic_views::{FailureGroup, SLOW_MS};

use super::{CLIENT_CLOSED_REQUEST, RequestRecord};
use crate::clock;
use crate::protocol::body::Stage;
use crate::telemetry::GrpcStatus;
use crate::telemetry::route_metrics::{Sample, Series, namespace_of};
use crate::telemetry::views::{Class, Failure, Finished, Outcome};

const SLOW: Duration = Duration::from_millis(SLOW_MS);

/// The start of the object of a fleet's default backend, which gets the requests that no route matches.
const FLEET_PREFIX: &str = "ProxyFleet/";

impl RequestRecord {
    /// Returns `false` for an ordinary request that nobody watches. Every request pays for this, and for no more.
    pub(super) fn may_concern_views(&self, sample: &Sample) -> bool {
        self.reason.is_some()
            || sample.status >= CLIENT_CLOSED_REQUEST
            || self.tries > 1
            || self.body_failure.is_some()
            || sample.upstream.is_some_and(|upstream| upstream >= SLOW)
            || (self.is_grpc && self.backend_grpc_status != Some(GrpcStatus::OK))
            || self.telemetry.views.is_watched()
    }

    // Inlined, this would enlarge the code that every request runs.
    #[inline(never)]
    pub(super) fn record_in_views(&self, sample: &Sample) {
        let series = self.series.as_deref();
        let Some(object) = self.login_policy.as_deref().or(series.map(Series::object)) else { return };
        if object.starts_with(FLEET_PREFIX) {
            return;
        }

        let now_ms = clock::now_ms();
        let latency = self.backend_latency(sample, now_ms);
        let reason = self.reason_in_views();
        // A tunnel has no reason code, but may have been reset or have timed out.
        let has_cause = reason.is_some() || self.status == Some(StatusCode::SWITCHING_PROTOCOLS);
        let shows_cause = has_cause && !self.is_cause_foreign && !self.uses_error_backend;
        let outcome = Outcome {
            address: if self.uses_error_backend { None } else { self.member },
            status: Some(sample.status),
            grpc_status: self.grpc_status().map(GrpcStatus::name),
            failure: self.failure(sample.status, latency),
            cause: if shows_cause { self.why.as_deref() } else { None },
            duration: sample.duration,
            latency: latency.unwrap_or(sample.duration),
        };

        let request = Finished {
            namespace: namespace_of(object).unwrap_or_default(),
            object,
            service: series.and_then(Series::backend),
            id: self.id.as_ref().and_then(|id| id.to_str().ok()).unwrap_or_default(),
            method: self.method.as_str(),
            path: self.target.path(),
            client: self.client.address,
            reason: reason.map(Reason::code),
            outcome,
            earlier_attempts: if self.uses_error_backend { &[] } else { self.earlier_attempts() },
        };
        self.telemetry.views.record(&request, now_ms);
    }

    fn reason_in_views(&self) -> Option<Reason> {
        // The error backend may belong to the fleet, so its endpoints and failures are not for the route's namespace.
        if self.uses_error_backend { Some(Reason::NoEndpoints) } else { self.reason.or(self.body_failure) }
    }

    /// Returns how long the last attempt waited for the response head, without the time of the client's upload.
    fn backend_latency(&self, sample: &Sample, now_ms: u64) -> Option<Duration> {
        let upstream = sample.upstream?;
        let of_attempt = self.last_attempt_duration(upstream);
        let Some(progress) = &self.progress else { return Some(of_attempt) };

        let (stage, progress_ms) = progress.stage();
        if !matches!(stage, Stage::Sending | Stage::Done) {
            return Some(Duration::ZERO);
        }
        let since_progress = Duration::from_millis(now_ms.saturating_sub(progress_ms));
        let since_head = self.upstream_started?.elapsed().saturating_sub(upstream);
        Some(of_attempt.min(since_progress.saturating_sub(since_head)))
    }

    fn failure(&self, status: u16, backend_latency: Option<Duration>) -> Option<Failure> {
        if let Some(reason) = self.reason_in_views()
            && let Some(class) = class_of(reason, status)
        {
            return Some(Failure { reason: reason.code(), class });
        }
        if status >= 500 {
            return Some(Failure { reason: FailureGroup::BACKEND, class: Class::ServerError });
        }

        let is_from_backend = self.backend_grpc_status.is_some() || (self.reason.is_none() && !self.is_cancelled());
        if let Some(grpc_status) = self.grpc_status().filter(|status| is_from_backend && *status != GrpcStatus::OK) {
            let class = if grpc_status.is_server_error() { Class::ServerError } else { Class::ClientError };
            return Some(Failure { reason: FailureGroup::BACKEND, class });
        }

        // An endpoint that hangs has no other symptom if its clients give up before the route's timeout.
        let latency = backend_latency?;
        if self.status.is_none() && !self.has_client_left() {
            return Some(Failure { reason: FailureGroup::CLIENT_CLOSED, class: Class::ClientError });
        }
        if latency >= SLOW { Some(Failure { reason: FailureGroup::SLOW, class: Class::Slow }) } else { None }
    }

    fn is_cancelled(&self) -> bool {
        self.grpc_status() == Some(GrpcStatus::CANCELLED)
    }
}

/// Returns the class of a response of the proxy, or `None` if the proxy has not refused or failed the request.
fn class_of(reason: Reason, status: u16) -> Option<Class> {
    match reason {
        // An error page or a response that broke off can have any status.
        Reason::NoEndpoints
        | Reason::UpstreamConnect
        | Reason::UpstreamTimeout
        | Reason::UpstreamError
        | Reason::ExternalError
        | Reason::JwtError
        | Reason::OidcError
        | Reason::Loop
        | Reason::SharedHost
        | Reason::NotLive
        | Reason::BasicBusy
        | Reason::Overloaded => Some(Class::ServerError),

        // Any other status is a fixed response of the route.
        Reason::NoBackend if status >= 500 => Some(Class::ServerError),

        // Any other status is a redirect or a step of a login.
        Reason::BadRequest
        | Reason::Misdirected
        | Reason::BodyTooLarge
        | Reason::ClientTimeout
        | Reason::NoHost
        | Reason::NoRoute
        | Reason::TlsOnly
        | Reason::ClientCertificate
        | Reason::Address
        | Reason::Rate
        | Reason::Concurrent
        | Reason::Basic
        | Reason::External
        | Reason::Jwt
        | Reason::Oidc
        | Reason::Rule
        | Reason::RegexBudget => (status >= 400).then_some(Class::ClientError),

        Reason::NoBackend
        | Reason::ErrorPage
        | Reason::Redirect
        | Reason::Preflight
        | Reason::AcmeChallenge
        | Reason::HealthCheck => None,
    }
}
