//! Declares the metrics of the validating webhook.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

use crate::telemetry::metrics::Registry;

/// Counts and times the requests to the webhook.
#[derive(Clone, Debug)]
pub(crate) struct WebhookMetrics {
    pub(super) allowed: Counter,
    pub(super) warned: Counter,
    pub(super) denied: Counter,
    pub(super) failed: Counter,
    pub(super) duration: Histogram,
}

impl WebhookMetrics {
    pub(crate) fn new(registry: &mut Registry) -> WebhookMetrics {
        let help = "Requests to the validating webhook: `allowed`, `warned` (allowed with warnings), `denied` or \
            `failed` (not checked because of a TLS error or a malformed, oversized or slow request)";
        let requests = registry.series("webhook_requests", ["result"], help, Counter::default);
        let [allowed, warned, denied, failed] = ["allowed", "warned", "denied", "failed"].map(|it| requests.of([it]));
        let help = "Time to check a request to the validating webhook";
        let duration =
            registry.add("webhook_review_seconds", &[], help, Histogram::new(exponential_buckets(0.001, 4.0, 7)));
        WebhookMetrics { allowed, warned, denied, failed, duration }
    }
}
