//! What the proxy counts about itself. No series per host, route or pool: their number would be the tenants' to choose.

use std::fmt::Write;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

use crate::policy::Reason;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Class {
    code: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Result {
    result: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Denied {
    reason: &'static str,
}

/// All handles are taken out of their families once: counting a request takes no lock.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    by_class: [Counter; 5],
    by_reason: [Counter; Reason::LABELS.len()],
    /// Seconds from a request's head to the end of its answer.
    pub duration: Histogram,
    /// Requests under way.
    pub requests_active: Gauge,
    /// Connections that were accepted.
    pub connections: Counter,
    /// Connections that are open.
    pub connections_active: Gauge,
    /// Handshakes that did not end in a connection.
    pub handshakes_failed: Counter,
    /// Times that accepting had to pause, because descriptors or memory ran out.
    pub accept_pauses: Counter,
    /// Requests that were refused because they could mean two things.
    pub rejected: Counter,
    /// Tries beyond the first.
    pub retries: Counter,
    /// Connections to members that could not be made.
    pub connect_errors: Counter,
    /// Answers that members began and did not end.
    pub responses_aborted: Counter,
    /// Lines of the access log that were lost because its reader was too slow.
    pub log_lines_dropped: Counter,
    /// Spans that were lost because their collector was too slow or took none.
    pub spans_dropped: Counter,
    /// Reloads that were done.
    pub reloads: Counter,
    /// Reloads that were refused as a whole.
    pub reloads_refused: Counter,
    /// Seconds that a reload took.
    pub reload_duration: Histogram,
    /// Resources that are loaded.
    pub resources: Gauge,
    /// Resources that are loaded and not live.
    pub not_live: Gauge,
    /// Changes of member sets.
    pub member_updates: Counter,
    /// Open connections of WebSocket and of TLS passthrough.
    pub tunnels_active: Gauge,
    /// Bytes of answers.
    pub bytes_sent: Counter,
    /// Bytes of request bodies.
    pub bytes_received: Counter,
}

const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics::new()
    }
}

impl Metrics {
    /// Everything at 0.
    pub fn new() -> Metrics {
        let mut registry = Registry::with_prefix("scalwsd");
        let requests = Family::<Class, Counter>::default();
        registry.register("requests", "Completed requests, by status class: `1xx` to `5xx`", requests.clone());
        let by_class = CLASSES.map(|code| requests.get_or_create_owned(&Class { code }));
        let denials = Family::<Denied, Counter>::default();
        let help = format!("Requests denied by a policy, by reason: `{}`", Reason::LABELS.join("`, `"));
        registry.register("requests_denied", help, denials.clone());
        let by_reason = Reason::LABELS.map(|reason| denials.get_or_create_owned(&Denied { reason }));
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
        let r = &mut registry;
        Metrics {
            by_class,
            by_reason,
            duration,
            reload_duration,
            requests_active: gauge(r, "requests_active", "Requests in flight"),
            connections: counter(r, "connections", "Accepted client connections"),
            connections_active: gauge(r, "connections_active", "Open client connections"),
            handshakes_failed: counter(r, "handshakes_failed", "Failed TLS handshakes with clients"),
            accept_pauses: counter(
                r,
                "accept_pauses",
                "Times that accepting paused for lack of file descriptors or memory",
            ),
            rejected: counter(r, "requests_rejected", "Requests rejected as malformed or ambiguous"),
            retries: counter(r, "upstream_retries", "Retries of upstream requests"),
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
            tunnels_active: gauge(r, "tunnels_active", "Open WebSocket and TLS passthrough connections"),
            bytes_sent: counter(r, "response_bytes", "Response body bytes sent"),
            bytes_received: counter(r, "request_bytes", "Request body bytes received"),
            registry,
        }
    }

    /// Counts an answer.
    pub fn count_response(&self, status: http::StatusCode) {
        let class = usize::from(status.as_u16() / 100).clamp(1, 5) - 1;
        if let Some(counter) = self.by_class.get(class) {
            counter.inc();
        }
    }

    /// Counts a request that was not let in.
    pub fn count_denial(&self, reason: Reason) {
        if let Some(counter) = self.by_reason.get(reason as usize) {
            counter.inc();
        }
    }

    /// The OpenMetrics text.
    pub fn text(&self) -> String {
        let mut out = String::new();
        if encode(&mut out, &self.registry).is_err() {
            // Writing to a String does not fail.
            let _infallible = out.write_str("# EOF\n");
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_counted_by_class_and_written_as_openmetrics() {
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
