//! Has every module register its metrics at startup, so that the same metrics exist with any flags.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use crate::acme::AcmeMetrics;
use crate::auth::metrics::Enrollments;
use crate::ca::metrics::ExpiryGauge;
use crate::pipeline::Publisher;
use crate::provision::ProvisionMetrics;
use crate::sessions::SentBytes;
use crate::source::cluster::{WatchMetrics, WatchStates};
use crate::status_writer::{StatusMetrics, state_files};
use crate::telemetry;
use crate::telemetry::metrics::{Registry, Row};
use crate::webhook::WebhookMetrics;

/// The metric handles to hand to the tasks that update them.
pub(crate) struct TaskMetrics {
    pub(crate) watches: Arc<WatchStates>,
    pub(crate) sent: SentBytes,
    pub(crate) enrollments: Enrollments,
    pub(crate) ca_expiry: ExpiryGauge,
    pub(crate) server_expiry: ExpiryGauge,
    pub(crate) statuses: StatusMetrics,
    pub(crate) provision: ProvisionMetrics,
    pub(crate) acme: AcmeMetrics,
    pub(crate) webhook: WebhookMetrics,
    pub(crate) state_failures: Counter,
}

pub(crate) fn register(registry: &mut Registry, publisher: &Publisher) -> TaskMetrics {
    let help = "Queued work: `watch` (event batches to translate), `push` (agents with an outstanding ACK), \
        `admission` (agents in their initial sync), `traces` (not yet exported)";
    let queues = registry.series("queue_depth", ["queue"], help, Gauge::<u64, AtomicU64>::default);
    let metrics = TaskMetrics {
        watches: Arc::default(),
        sent: SentBytes::new(registry),
        enrollments: Enrollments::new(registry),
        ca_expiry: ExpiryGauge::for_ca(registry),
        server_expiry: ExpiryGauge::for_server(registry),
        statuses: StatusMetrics::new(registry),
        provision: ProvisionMetrics::new(registry, Arc::clone(&publisher.report)),
        acme: AcmeMetrics::new(registry, Arc::clone(&publisher.report)),
        webhook: WebhookMetrics::new(registry),
        state_failures: state_files::register(registry),
    };
    let watches = Arc::clone(&metrics.watches);
    let watch_metrics = WatchMetrics::new(registry);
    let Publisher { fleets, timeline, .. } = publisher.clone();
    registry.on_scrape(move || {
        watch_metrics.update(&watches);
        queues.of(["watch"]).set(watches.waiting() as u64);
        queues.of(["push"]).set(timeline.awaited() as u64);
        let syncing =
            fleets.all().into_iter().map(|(_, fleet)| fleet.with(|fleet| fleet.full_sync_limit().taken() as u64));
        queues.of(["admission"]).set(syncing.sum());
        queues.of(["traces"]).set(timeline.open_traces() as u64);
    });
    telemetry::process::register(registry);
    metrics
}

/// Returns all of the controller's metrics, for the reference documentation.
pub fn declared_metrics() -> Vec<Row> {
    let mut registry = Registry::default();
    let publisher = Publisher::new([], 0, &mut registry);
    register(&mut registry, &publisher);
    registry.rows().to_vec()
}
