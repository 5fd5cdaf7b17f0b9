//! Declares the status writer's metrics.

use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;

use crate::telemetry::metrics::Registry;

/// Histogram bucket bounds in seconds.
const LAG_BUCKETS: [f64; 13] = [0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 1800.0];

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct WriteLabels {
    kind: String,
    result: &'static str,
}

/// Metrics of status and Event writes. Labels never contain tenant input.
#[derive(Clone, Debug)]
pub(crate) struct StatusMetrics {
    lag: Histogram,
    writes: Family<WriteLabels, Counter>,
    pub(super) depth: Gauge,
}

impl StatusMetrics {
    pub(crate) fn new(registry: &mut Registry) -> StatusMetrics {
        StatusMetrics {
            lag: registry.add(
                "status_lag_seconds",
                &[],
                "Time from detecting a missing status or Event until it is written",
                Histogram::new(LAG_BUCKETS),
            ),
            writes: registry.add(
                "status_writes",
                &["kind", "result"],
                "Writes of statuses and Events: `written`, `conflict` (HTTP 409), `gone` or `failed`",
                Family::default(),
            ),
            depth: registry.add("status_queue_depth", &[], "Pending status and Event writes", Gauge::default()),
        }
    }

    pub(super) fn count(&self, kind: &str, result: &'static str) {
        self.writes.get_or_create(&WriteLabels { kind: kind.to_owned(), result }).inc();
    }

    pub(super) fn lag(&self, lag: Duration) {
        self.lag.observe(lag.as_secs_f64());
    }
}
