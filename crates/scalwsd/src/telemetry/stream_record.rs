//! Records one TCP stream or UDP flow in the metrics, and in the access log when it ends.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Instant, SystemTime};

use config::{AccessLogFormat, Name};
use http::StatusCode;
use router::Reason;

use super::Telemetry;
use super::access_log::{Line, Time, milliseconds};
use super::route_metrics::Series;
use super::stream_metrics::{ProtocolMetrics, StreamProtocol};
use crate::upstream::{AttemptObserver, SendError};

/// The record of a stream. Dropping it writes the access log line.
#[derive(Debug)]
pub(crate) struct StreamRecord {
    telemetry: Arc<Telemetry>,
    protocol: StreamProtocol,
    client: SocketAddr,
    port: u16,
    started: (SystemTime, Instant),
    pub(crate) format: AccessLogFormat,
    /// The SNI.
    pub(crate) host: Box<str>,
    pub(crate) fragment: Option<Name>,
    pub(crate) series: Option<Arc<Series>>,
    reason: Option<Reason>,
    /// The reason for a refusal, or for an end that neither side asked for.
    pub(crate) why: Option<Cow<'static, str>>,
    /// 200 once the stream is forwarded.
    status: StatusCode,
    member: Option<SocketAddr>,
    tries: u32,
    sent: AtomicU64,
    received: AtomicU64,
}

impl StreamRecord {
    pub(crate) fn new(
        telemetry: Arc<Telemetry>,
        protocol: StreamProtocol,
        client: SocketAddr,
        port: u16,
        format: AccessLogFormat,
    ) -> StreamRecord {
        StreamRecord {
            telemetry,
            protocol,
            client,
            port,
            started: (SystemTime::now(), Instant::now()),
            format,
            host: Box::default(),
            fragment: None,
            series: None,
            reason: None,
            why: None,
            status: StatusCode::SERVICE_UNAVAILABLE,
            member: None,
            tries: 0,
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
        }
    }

    fn metrics(&self) -> &ProtocolMetrics {
        self.telemetry.metrics.streams.of(self.protocol)
    }

    fn count(&self) {
        self.metrics().count(self.status);
        if let Some(series) = &self.series {
            self.telemetry.metrics.routes.count_stream(series, self.status.as_u16());
        }
    }

    fn count_route_bytes(&self, received: usize, sent: usize) {
        if let Some(series) = &self.series {
            self.telemetry.metrics.routes.count_bytes(series, received as u64, sent as u64);
        }
    }

    /// Records that the stream has reached a member.
    pub(crate) fn set_forwarded(&mut self) {
        self.status = StatusCode::OK;
        self.count();
        self.metrics().active.inc();
    }

    /// Records that the stream will not be forwarded.
    pub(crate) fn set_refused(&mut self, error: &SendError) {
        self.status = error.status();
        self.reason = Some(error.reason());
        self.why = Some(error.to_string().into());
        // A share may name any status, but 200 stands for a forwarded stream.
        if self.status.is_success() {
            self.status = StatusCode::INTERNAL_SERVER_ERROR;
        }
        self.count();
    }

    /// Counts bytes from the member to the client.
    pub(crate) fn count_sent(&self, bytes: usize) {
        self.sent.fetch_add(bytes as u64, Ordering::Relaxed);
        self.metrics().sent.inc_by(bytes as u64);
        self.count_route_bytes(0, bytes);
    }

    /// Counts bytes from the client to the member.
    pub(crate) fn count_received(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Ordering::Relaxed);
        self.metrics().received.inc_by(bytes as u64);
        self.count_route_bytes(bytes, 0);
    }
}

impl AttemptObserver for StreamRecord {
    fn on_attempt(&mut self, member: SocketAddr) {
        self.member = Some(member);
        self.tries += 1;
    }

    fn on_fallback(&mut self, cluster_ip: SocketAddr) {
        self.member = Some(cluster_ip);
        self.telemetry.metrics.service_fallbacks.inc();
    }

    fn on_connect_error(&self) {
        self.telemetry.metrics.connect_errors.inc();
    }
}

impl Drop for StreamRecord {
    fn drop(&mut self) {
        if self.status == StatusCode::OK {
            self.metrics().active.dec();
        }
        if !self.telemetry.access_log.is_on() {
            return;
        }
        let line = Line {
            time: Time(self.started.0),
            client: Some(self.client.into()),
            port: self.port,
            protocol: self.protocol.as_str(),
            tls: self.protocol == StreamProtocol::Tls,
            host: &self.host,
            status: self.status.as_u16(),
            bytes: *self.sent.get_mut(),
            request_bytes: *self.received.get_mut(),
            duration_ms: milliseconds(self.started.1.elapsed()),
            fragment: self.fragment.as_ref().map(Name::to_string),
            member: self.member.map(|member| member.to_string()),
            tries: self.tries,
            service: self.series.as_deref().and_then(Series::backend),
            reason: self.reason.map(Reason::code),
            why: self.why.as_deref(),
            complete: true,
            ..Line::default()
        };
        self.telemetry.access_log.log(&line, self.format);
    }
}
