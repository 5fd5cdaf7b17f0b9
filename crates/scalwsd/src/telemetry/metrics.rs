//! Defines the proxy's metrics. Only those in `route_metrics` have labels that name objects.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use process::{identity, usage};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use router::Reason;

use super::route_metrics::RouteMetrics;
use super::status_class::{CLASSES, class_index};
use super::stream_metrics::StreamMetrics;
use crate::budget::BudgetMetrics;
use crate::upstream::OutlierMetrics;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Class {
    code: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Result {
    result: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Local {
    reason: &'static str,
}

/// The metric handles. Labels are resolved up front, so incrementing a counter takes no lock.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    by_class: [Counter; 5],
    by_reason: [Counter; Reason::CODES.len()],
    /// Seconds from the request head to the end of the response.
    pub duration: Histogram,
    /// Requests in flight.
    pub requests_active: Gauge,
    /// Accepted client connections.
    pub connections: Counter,
    /// Open client connections.
    pub connections_active: Gauge,
    /// Those of them that use QUIC.
    pub quic_connections_active: Gauge,
    /// The UDP ports that HTTP/3 needs and cannot open.
    pub quic_ports_unbound: Gauge,
    /// Whether a third of the drain timeout has passed.
    pub is_drain_slow: AtomicBool,
    undrained: Gauge,
    /// Failed TLS handshakes.
    pub handshakes_failed: Counter,
    /// Times that accepting had to pause, because descriptors or memory ran out.
    pub accept_pauses: Counter,
    /// Requests rejected as malformed or ambiguous.
    pub rejected: Counter,
    /// Upstream retries.
    pub retries: Counter,
    /// Retries that the retry budget prevented.
    pub retries_refused: Counter,
    /// Failed upstream connection attempts.
    pub connect_errors: Counter,
    /// Upstream responses aborted before their end.
    pub responses_aborted: Counter,
    /// Dropped access log lines.
    pub log_lines_dropped: Counter,
    /// Dropped spans.
    pub spans_dropped: Counter,
    /// Successful reloads.
    pub reloads: Counter,
    /// Rejected reloads.
    pub reloads_refused: Counter,
    /// Seconds that a reload took.
    pub reload_duration: Histogram,
    /// Resources that are loaded.
    pub resources: Gauge,
    /// Resources that are loaded and not live.
    pub not_live: Gauge,
    /// Member set updates.
    pub member_updates: Counter,
    /// For how long the member sets have been stale. Set when the metrics are scraped.
    pub endpoints_stale_seconds: Gauge<f64, AtomicU64>,
    /// Requests and streams that were sent to a cluster IP.
    pub service_fallbacks: Counter,
    /// Requests that passed the local check of a fleet-wide rate limit.
    pub store_checks: Counter,
    /// Those that were admitted without a decision of the store.
    pub store_fallbacks: Counter,
    /// Open upgraded (WebSocket) connections.
    pub tunnels_active: Gauge,
    /// Response body bytes.
    pub bytes_sent: Counter,
    /// Request body bytes.
    pub bytes_received: Counter,
    /// The metrics per object and backend.
    pub routes: RouteMetrics,
    /// The usage and refusals of the resource budget.
    pub budget: Arc<BudgetMetrics>,
    cpu_seconds: Counter<f64, AtomicU64>,
    resident_bytes: Gauge,
    pub(crate) outliers: Arc<OutlierMetrics>,
    pub(crate) streams: StreamMetrics,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics::new()
    }
}

impl Metrics {
    /// Registers all metrics.
    pub fn new() -> Metrics {
        Metrics::with_route_limit(RouteMetrics::DEFAULT_LIMIT)
    }

    pub(super) fn with_route_limit(limit: u32) -> Metrics {
        let mut registry = Registry::with_prefix("scalwsd");
        let requests = Family::<Class, Counter>::default();
        registry.register("requests", "Completed requests, by status class: `1xx` to `5xx`", requests.clone());
        let by_class = CLASSES.map(|code| requests.get_or_create_owned(&Class { code }));
        identity::register(&mut registry);
        let local = Family::<Local, Counter>::default();
        let help = format!("Responses that the proxy generated, by reason code: `{}`", Reason::CODES.join("`, `"));
        registry.register("local_responses", help, local.clone());
        let by_reason = Reason::CODES.map(|reason| local.get_or_create_owned(&Local { reason }));
        let reload_results = Family::<Result, Counter>::default();
        registry.register("reloads", "Configuration reloads, by result: `done` or `refused`", reload_results.clone());
        let histogram = |registry: &mut Registry, name, help, first| {
            let histogram = Histogram::new(exponential_buckets(first, 2.0, 16));
            registry.register_with_unit(name, help, Unit::Seconds, histogram.clone());
            histogram
        };
        let duration = histogram(
            &mut registry,
            "request_duration",
            "Time from receiving the request headers to the end of the response",
            0.000_25,
        );
        let reload_duration =
            histogram(&mut registry, "reload_duration", "Duration of a configuration reload", 0.000_05);
        let counter = |registry: &mut Registry, name, help| {
            let counter = Counter::<u64, AtomicU64>::default();
            registry.register(name, help, counter.clone());
            counter
        };
        let gauge = |registry: &mut Registry, name, help| {
            let gauge = Gauge::default();
            registry.register(name, help, gauge.clone());
            gauge
        };
        let endpoints_stale_seconds = Gauge::<f64, AtomicU64>::default();
        let help =
            "Time since the endpoints were last known to be current; 0 while they are, or without `--service-fallback`";
        registry.register_with_unit("endpoints_stale", help, Unit::Seconds, endpoints_stale_seconds.clone());
        let cpu_seconds = Counter::<f64, AtomicU64>::default();
        registry.register(
            "process_cpu_seconds",
            "CPU time of the worker process, user and system",
            cpu_seconds.clone(),
        );
        let r = &mut registry;
        Metrics {
            by_class,
            by_reason,
            duration,
            reload_duration,
            requests_active: gauge(r, "requests_active", "Requests in flight"),
            connections: counter(r, "connections", "Accepted client connections"),
            connections_active: gauge(r, "connections_active", "Open client connections"),
            quic_connections_active: gauge(r, "quic_connections_active", "Open client connections that use HTTP/3"),
            quic_ports_unbound: gauge(r, "quic_ports_unbound", "UDP ports for HTTP/3 that cannot be opened"),
            is_drain_slow: AtomicBool::new(false),
            undrained: gauge(
                r,
                "connections_undrained",
                "Connections of a terminating proxy that are still open after a third of the drain timeout. They are closed when it expires",
            ),
            handshakes_failed: counter(r, "handshakes_failed", "Failed TLS handshakes with clients"),
            accept_pauses: counter(
                r,
                "accept_pauses",
                "Times that accepting paused for lack of file descriptors or memory",
            ),
            rejected: counter(r, "requests_rejected", "Requests rejected as malformed or ambiguous"),
            retries: counter(r, "upstream_retries", "Retries of upstream requests"),
            retries_refused: counter(r, "upstream_retries_refused", "Retries that a backend's retry budget prevented"),
            connect_errors: counter(r, "upstream_connect_errors", "Failed upstream connection attempts"),
            responses_aborted: counter(
                r,
                "upstream_responses_aborted",
                "Upstream responses aborted before the end of the body",
            ),
            log_lines_dropped: counter(
                r,
                "access_log_lines_dropped",
                "Access log lines dropped because the output was too slow",
            ),
            spans_dropped: counter(r, "spans_dropped", "Spans dropped because the collector was slow or unavailable"),
            reloads: reload_results.get_or_create_owned(&Result { result: "done" }),
            reloads_refused: reload_results.get_or_create_owned(&Result { result: "refused" }),
            resources: gauge(r, "resources", "Loaded resources"),
            not_live: gauge(r, "resources_not_live", "Loaded resources that are not live"),
            member_updates: counter(r, "member_updates", "Member set updates"),
            endpoints_stale_seconds,
            service_fallbacks: counter(
                r,
                "service_fallbacks",
                "Requests, streams and UDP flows sent to a Service's cluster IP because its endpoints were stale",
            ),
            store_checks: counter(
                r,
                "rate_limit_store_checks",
                "Requests that passed the local check of a fleet-wide rate limit",
            ),
            store_fallbacks: counter(
                r,
                "rate_limit_store_fallbacks",
                "Requests admitted by the local check alone, because the rate limit store was slow, down or not configured",
            ),
            tunnels_active: gauge(r, "tunnels_active", "Open upgraded (WebSocket) connections"),
            bytes_sent: counter(r, "response_bytes", "Response body bytes sent"),
            bytes_received: counter(r, "request_bytes", "Request body bytes received"),
            routes: RouteMetrics::new(limit),
            cpu_seconds,
            resident_bytes: gauge(r, "process_resident_memory_bytes", "Resident memory of the worker process"),
            budget: BudgetMetrics::register(r),
            outliers: OutlierMetrics::register(r),
            streams: StreamMetrics::register(r),
            registry,
        }
    }

    /// Counts a response by status class.
    pub fn count_response(&self, status: http::StatusCode) {
        if let Some(counter) = self.by_class.get(class_index(status.as_u16())) {
            counter.inc();
        }
    }

    /// Counts a response that the proxy generated.
    pub fn count_local_response(&self, reason: Reason) {
        if let Some(counter) = self.by_reason.get(reason as usize) {
            counter.inc();
        }
    }

    /// Returns the metrics in OpenMetrics text format.
    pub fn text(&self) -> String {
        self.chunks().collect()
    }

    /// Returns [`Metrics::text`] in chunks, which are encoded when they are requested.
    pub fn chunks(&self) -> impl Iterator<Item = String> + Send + use<> {
        // Non-negative floats are ordered like their bits, so concurrent scrapes cannot lower the counter.
        self.cpu_seconds.inner().fetch_max(usage::cpu_time().as_secs_f64().to_bits(), Ordering::Relaxed);
        self.resident_bytes.set(usage::resident_bytes().unwrap_or(0));
        if self.is_drain_slow.load(Ordering::Relaxed) {
            self.undrained.set(self.connections_active.get());
        }
        let mut first = String::new();
        let _infallible = encode_registry(&mut first, &self.registry);
        std::iter::once(first).chain(self.routes.chunks()).chain(["# EOF\n".to_owned()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_counted_by_status_class() {
        let metrics = Metrics::new();
        metrics.count_response(http::StatusCode::OK);
        metrics.count_response(http::StatusCode::BAD_GATEWAY);
        metrics.count_response(http::StatusCode::BAD_GATEWAY);
        metrics.count_response(http::StatusCode::from_u16(999).unwrap());
        let text = metrics.text();
        assert!(text.contains("scalwsd_requests_total{code=\"2xx\"} 1\n"), "{text}");
        assert!(text.contains("scalwsd_requests_total{code=\"5xx\"} 3\n"), "{text}");
        assert!(text.contains("scalwsd_reloads_total{result=\"done\"} 0\n"), "{text}");
        assert!(text.ends_with("# EOF\n"));
    }
}
