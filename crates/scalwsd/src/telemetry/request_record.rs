//! Collects data about a request and emits its metrics, access log line and span when it ends.

mod views;

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use config::{AccessLogFormat, Name, Recording};
use http::header::{HeaderMap, REFERER, USER_AGENT};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, Uri, Version};
use router::{Hop, Reason};

use super::access_log::{Client, Line, Time, milliseconds, truncate};
use super::route_metrics::{Sample, Series};
use super::span::Span;
use super::{FailedAttempt, GrpcStatus, Telemetry};
use crate::budget::Reservation;
use crate::peer::Peer;
use crate::policy::Slot;
use crate::protocol::body::{BodyEnd, BodyError, Progress, Stage};
use crate::protocol::headers::{X_REQUEST_ID, has_grpc_type, is_harmless_id};
use crate::protocol::validate::Authority;
use crate::upstream::{AttemptObserver, Failure, SendError};

/// The status that nginx logs when the client disconnects before the response.
const CLIENT_CLOSED_REQUEST: u16 = 499;

/// The telemetry of one request, emitted on drop.
#[derive(Debug)]
pub struct RequestRecord {
    telemetry: Arc<Telemetry>,
    /// The concurrency limit slots, released when the request ends.
    pub slots: Vec<Slot>,
    /// The memory of a large request head, parts of which the record keeps.
    pub head_memory: Option<Reservation>,
    /// The client connection.
    pub peer: Arc<Peer>,
    started: Instant,
    version: Version,
    method: Method,
    target: Uri,
    agent: Option<HeaderValue>,
    /// The values of the headers that the access log is extended with.
    headers: Vec<Option<HeaderValue>>,
    client: Hop,
    format: AccessLogFormat,
    nginx_fields: Option<Box<NginxFields>>,
    span: Option<Box<Span>>,
    /// The HTTP authority, as received.
    authority: Option<Box<str>>,
    /// The configured host, while traffic is sampled.
    sampled_host: Option<Box<str>>,
    /// The `X-Request-ID` sent upstream, or with an error of the proxy.
    pub id: Option<HeaderValue>,
    /// The user of an OIDC login.
    pub subject: Option<Box<str>>,
    /// The fragment of the matched route.
    pub fragment: Option<Name>,
    /// The series of the matched route's object, and of its backend once that is selected.
    pub series: Option<Arc<Series>>,
    upstream_started: Option<Instant>,
    upstream: Option<Duration>,
    /// The member of the last attempt.
    pub member: Option<SocketAddr>,
    /// The number of attempts.
    pub tries: u32,
    /// The limit on the retries of a route bounds its length.
    failed_attempts: Vec<FailedAttempt>,
    /// The time from the start of the first attempt to the start of the last one.
    before_last_attempt: Duration,
    /// Whether this is a gRPC call, or a gRPC-Web call that the proxy converts.
    pub is_grpc: bool,
    /// The status that the backend has sent, or that stands for the failure of its response body.
    backend_grpc_status: Option<GrpcStatus>,
    /// The progress of the request body.
    pub progress: Option<Arc<Progress>>,
    /// The bytes that the client sent after an upgrade.
    pub tunnel_received: u64,
    /// Set if the proxy responds in place of the backend.
    pub reason: Option<Reason>,
    /// The explanation in the access log.
    pub(crate) why: Option<String>,
    /// Whether `why` is from a policy of another namespace or of the fleet, so that the traffic views leave it out.
    pub is_cause_foreign: bool,
    /// Whether the request goes to the error backend, because its Service has no endpoints.
    pub uses_error_backend: bool,
    /// The policy whose callback, login or logout path was requested, as `RoutePolicy/namespace/name`.
    pub login_policy: Option<Box<str>>,
    /// Set if the response has broken off because of the backend.
    body_failure: Option<Reason>,
    status: Option<StatusCode>,
    bytes: u64,
    complete: bool,
}

/// Fields used only by the ingress-nginx log format.
#[derive(Debug)]
struct NginxFields {
    referer: Option<HeaderValue>,
    head_bytes: u64,
}

impl NginxFields {
    fn of(head: &Parts) -> Box<NginxFields> {
        let target = head.uri.path_and_query().map_or(0, |target| target.as_str().len());
        let lines = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + ": \r\n".len());
        let bytes = head.method.as_str().len() + target + "  HTTP/1.1\r\n\r\n".len() + lines.sum::<usize>();
        Box::new(NginxFields { referer: head.headers.get(REFERER).cloned(), head_bytes: bytes as u64 })
    }
}

impl RequestRecord {
    /// Starts recording a request. The record is boxed, because it is large and moves through every stage.
    pub fn new(
        telemetry: Arc<Telemetry>,
        peer: Arc<Peer>,
        head: &Parts,
        client: Hop,
        format: AccessLogFormat,
    ) -> Box<RequestRecord> {
        telemetry.metrics.requests_active.inc();

        // The head is not kept, so copy the headers that the log format needs.
        let format = if telemetry.access_log.is_on() { format } else { AccessLogFormat::Off };
        let agent = if format == AccessLogFormat::Off { None } else { head.headers.get(USER_AGENT).cloned() };
        let logged = if format == AccessLogFormat::Json { telemetry.access_log.headers() } else { &[] };
        let headers = logged.iter().map(|name| head.headers.get(name).cloned()).collect();
        let nginx_fields = if format == AccessLogFormat::IngressNginx { Some(NginxFields::of(head)) } else { None };

        Box::new(RequestRecord {
            peer,
            started: Instant::now(),
            version: head.version,
            method: head.method.clone(),
            target: head.uri.clone(),
            agent,
            headers,
            client,
            format,
            nginx_fields,
            span: None,
            authority: None,
            sampled_host: None,
            id: None,
            subject: None,
            fragment: None,
            series: None,
            upstream_started: None,
            upstream: None,
            member: None,
            tries: 0,
            failed_attempts: Vec::new(),
            before_last_attempt: Duration::ZERO,
            is_grpc: head.version >= Version::HTTP_2 && head.method == Method::POST && has_grpc_type(&head.headers),
            backend_grpc_status: None,
            head_memory: None,
            slots: Vec::new(),
            progress: None,
            tunnel_received: 0,
            reason: None,
            why: None,
            is_cause_foreign: false,
            uses_error_backend: false,
            login_policy: None,
            body_failure: None,
            status: None,
            bytes: 0,
            complete: true,
            telemetry,
        })
    }

    /// Applies a route's logging and tracing settings. Tracing sets `traceparent` in `headers`.
    pub fn configure(&mut self, recording: &Recording, fragment: &Name, headers: &mut HeaderMap) {
        if recording.unlogged {
            self.skip_access_log();
        }
        if let Some(wanted) = &recording.span
            && let Some(tracer) = &self.telemetry.tracer
        {
            self.span = Span::begin(wanted, tracer, headers).map(Box::new);
            // These are not set yet if the access log is disabled.
            self.fragment = Some(fragment.clone());
            self.agent = headers.get(USER_AGENT).cloned();
        }
    }

    /// Records the HTTP authority, if a log line or a span may need it.
    pub fn set_authority(&mut self, authority: &Authority) {
        if self.format != AccessLogFormat::Off || self.telemetry.tracer.is_some() {
            self.authority = Some(authority.written.as_str().into());
        }
    }

    /// Records the configured host, if traffic is being sampled.
    pub fn set_host(&mut self, host: &config::HostName) {
        if self.telemetry.traffic.is_on() {
            self.sampled_host = Some(host.domain.to_string().into());
        }
    }

    /// Takes the client's request ID, for a request that is not forwarded and has no ID yet.
    pub fn read_request_id(&mut self, headers: &HeaderMap) {
        if self.id.is_none() {
            self.id = headers.get(X_REQUEST_ID).filter(|id| is_harmless_id(id)).cloned();
        }
    }

    /// Omits this request from the access log.
    pub fn skip_access_log(&mut self) {
        self.format = AccessLogFormat::Off;
    }

    /// Returns the telemetry outputs.
    pub fn telemetry(&self) -> &Arc<Telemetry> {
        &self.telemetry
    }

    /// Returns the request method.
    pub fn method(&self) -> &Method {
        &self.method
    }

    /// Records that the upstream has sent its response head, or that the last attempt has failed.
    pub fn end_upstream(&mut self) {
        self.upstream = self.upstream_started.map(|started| started.elapsed());
    }

    /// Records the response status.
    pub fn set_status(&mut self, status: StatusCode) {
        self.status = Some(status);
    }

    /// Reads the status of a gRPC call from the backend's headers or trailers.
    pub fn read_grpc_status(&mut self, fields: &HeaderMap) {
        if self.is_grpc {
            self.backend_grpc_status = GrpcStatus::of(fields).or(self.backend_grpc_status);
        }
    }

    /// Records that the backend's response body has failed or timed out.
    pub fn set_body_error(&mut self, error: &BodyError) {
        if self.has_client_left() {
            return;
        }

        let is_timeout = matches!(error, BodyError::TimedOut);
        self.body_failure = Some(if is_timeout { Reason::UpstreamTimeout } else { Reason::UpstreamError });
        if is_timeout {
            self.explain("the route's request timeout or read timeout has ended the response body");
        } else {
            self.explain(format!("the response body of the endpoint broke off: {error}"));
        }

        if self.is_grpc {
            let status = if is_timeout { GrpcStatus::DEADLINE_EXCEEDED } else { GrpcStatus::INTERNAL };
            self.backend_grpc_status.get_or_insert(status);
        }
    }

    /// Records that the response has ended early, unless [`Self::set_body_error`] has explained that.
    pub fn set_aborted(&mut self) {
        if self.body_failure.is_none() {
            self.explain("the response was aborted");
        }
    }

    /// Returns whether the client has broken off its request body, which also fails the upstream request.
    fn has_client_left(&self) -> bool {
        self.progress.as_ref().is_some_and(|progress| progress.stage().0 == Stage::Broken)
    }

    /// Returns the status of a gRPC call that has ended, or `None` for any other request.
    pub fn grpc_status(&self) -> Option<GrpcStatus> {
        if !self.is_grpc || self.backend_grpc_status.is_some() {
            return self.backend_grpc_status;
        }

        match self.status {
            Some(status) if self.complete && !self.has_client_left() => Some(GrpcStatus::for_http(status)),
            _ => Some(GrpcStatus::CANCELLED),
        }
    }

    /// Returns the attempts before the last one, oldest first.
    pub fn earlier_attempts(&self) -> &[FailedAttempt] {
        // The deadline may expire, or the client may leave, between a failure and its retry.
        let earlier = self.tries.saturating_sub(1) as usize;
        self.failed_attempts.get(..earlier).unwrap_or(&self.failed_attempts)
    }

    /// Returns the part of [`Sample::upstream`] that the last attempt took.
    pub fn last_attempt_duration(&self, upstream: Duration) -> Duration {
        upstream.saturating_sub(self.before_last_attempt)
    }

    /// Explains a local response or an error, replacing any earlier one. Whatever `why` repeats of a header, query or
    /// body must be quoted with `{:?}`, because the traffic views remove only quoted text.
    pub fn explain(&mut self, why: impl Into<String>) {
        self.why = Some(why.into());
    }

    /// Records the response body size and whether it was sent completely.
    pub fn set_sent(&mut self, bytes: u64, end: BodyEnd) {
        self.bytes = bytes;
        self.complete = end == BodyEnd::Complete;
    }

    /// Emits the access log line and the span.
    fn write(&self, sample: &Sample) {
        let id = text(self.id.as_ref());
        let agent = text(self.agent.as_ref());
        let referer = text(self.nginx_fields.as_ref().and_then(|more| more.referer.as_ref()));
        let peer = Client::from(self.peer.client);
        let direct = peer.address == self.client.address;
        let target = match self.target.path_and_query() {
            Some(path) if self.version >= Version::HTTP_2 || self.target.scheme().is_none() => Cow::from(path.as_str()),
            _ => self.target.to_string().into(),
        };

        let line = Line {
            time: Time(SystemTime::now() - sample.duration),
            client: Some(if direct { peer } else { Client { address: self.client.address, port: None } }),
            peer: if direct { None } else { Some(peer) },
            port: self.peer.listener.port,
            protocol: match self.version {
                Version::HTTP_3 => "HTTP/3.0",
                Version::HTTP_2 => "HTTP/2.0",
                Version::HTTP_10 => "HTTP/1.0",
                _ => "HTTP/1.1",
            },
            tls: self.client.https,
            method: truncate(self.method.as_str()),
            host: self.authority.as_deref().map_or("", truncate),
            target: truncate(&target),
            status: sample.status,
            grpc_status: sample.grpc,
            bytes: self.bytes,
            request_bytes: sample.received,
            duration_ms: milliseconds(sample.duration),
            upstream_ms: sample.upstream.map(milliseconds),
            id: &id,
            subject: self.subject.as_deref().map(truncate),
            fragment: self.fragment.as_ref().map(ToString::to_string),
            service: self.series.as_deref().and_then(Series::backend),
            member: self.member.map(|m| m.to_string()),
            tries: self.tries,
            earlier_attempts: self.earlier_attempts(),
            reason: self.reason.map(Reason::code),
            why: self.why.as_deref(),
            complete: self.complete,
            agent: truncate(&agent),
            headers: &self.headers,
            referer: truncate(&referer),
            head_bytes: self.nginx_fields.as_ref().map_or(0, |more| more.head_bytes),
        };

        self.telemetry.access_log.log(&line, self.format);
        if let Some(span) = &self.span
            && let Some(tracer) = &self.telemetry.tracer
        {
            span.end(&line, sample.duration, tracer);
        }
    }
}

impl Drop for RequestRecord {
    fn drop(&mut self) {
        let metrics = &self.telemetry.metrics;
        let duration = self.started.elapsed();
        metrics.requests_active.dec();
        metrics.duration.observe(duration.as_secs_f64());
        metrics.bytes_sent.inc_by(self.bytes);
        let received = self.progress.as_ref().map_or(0, |p| p.bytes()) + self.tunnel_received;
        metrics.bytes_received.inc_by(received);
        if let Some(status) = self.status {
            metrics.count_response(status);
        }
        if let Some(reason) = self.reason {
            metrics.count_local_response(reason);
        }

        let sample = Sample {
            status: self.status.map_or(CLIENT_CLOSED_REQUEST, |status| status.as_u16()),
            duration,
            // The client may disconnect during an attempt.
            upstream: self.upstream.or_else(|| self.upstream_started.map(|started| started.elapsed())),
            received,
            sent: self.bytes,
            grpc: self.grpc_status(),
            reason: self.reason,
        };
        if let Some(series) = &self.series {
            metrics.routes.record(series, &sample);
        }

        if self.may_concern_views(&sample) {
            self.record_in_views(&sample);
        }

        if let Some(host) = &self.sampled_host {
            let namespace = self.series.as_deref().map_or("", Series::namespace);
            self.telemetry.traffic.record(host, namespace, self.client.address, status_for_rollouts(&sample));
        }

        if self.format != AccessLogFormat::Off || self.span.is_some() {
            self.write(&sample);
        }
    }
}

/// Returns the status for the traffic sample, in which every failure has one of 400 or more.
fn status_for_rollouts(sample: &Sample) -> u16 {
    if sample.status >= 400 {
        return sample.status;
    }
    // A redirect to a login page is a denial too.
    if sample.reason == Some(Reason::External) {
        return StatusCode::UNAUTHORIZED.as_u16();
    }
    if sample.grpc.is_some_and(GrpcStatus::is_server_error) {
        return StatusCode::INTERNAL_SERVER_ERROR.as_u16();
    }
    sample.status
}

fn text(value: Option<&HeaderValue>) -> Cow<'_, str> {
    String::from_utf8_lossy(value.map_or(b"", HeaderValue::as_bytes))
}

impl AttemptObserver for RequestRecord {
    fn on_attempt(&mut self, member: SocketAddr) {
        self.member = Some(member);
        match self.upstream_started {
            Some(started) => self.before_last_attempt = started.elapsed(),
            None => self.upstream_started = Some(Instant::now()),
        }
        self.tries += 1;
    }

    fn on_failed_attempt(&mut self, outcome: Result<StatusCode, &SendError>, is_stale_connection: bool) {
        let Some((member, started)) = self.member.zip(self.upstream_started) else { return };
        let why = match outcome {
            Ok(status) => format!("the endpoint responded with {}", status.as_u16()),
            Err(error) => error.to_string(),
        };
        self.failed_attempts.push(FailedAttempt {
            member,
            reason: outcome.err().map(SendError::reason),
            status: outcome.unwrap_or_else(SendError::status),
            why,
            is_stale_connection,
            duration: self.last_attempt_duration(started.elapsed()),
        });
    }

    fn on_retry(&self) {
        self.telemetry.metrics.retries.inc();
    }

    fn on_retry_refused(&self) {
        self.telemetry.metrics.retries_refused.inc();
    }

    fn on_fallback(&mut self, cluster_ip: SocketAddr) {
        self.member = Some(cluster_ip);
        self.telemetry.metrics.service_fallbacks.inc();
    }

    fn on_ejection(&self, failure: Failure) {
        if let Some(series) = &self.series {
            self.telemetry.metrics.routes.count_ejection(series, failure);
        }
    }

    fn on_connect_error(&self) {
        self.telemetry.metrics.connect_errors.inc();
    }
}
