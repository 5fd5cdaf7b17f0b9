//! Declares the metrics of provisioning.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use crate::report::{Report, SharedReport};
use crate::source::cluster::OWNED_KINDS;
use crate::telemetry::metrics::{Registry, Series};

/// Counts the writes of objects that Gateways own.
#[derive(Clone, Debug)]
pub(crate) struct ProvisionMetrics {
    writes: Series<Counter, 2>,
}

impl ProvisionMetrics {
    pub(crate) fn new(registry: &mut Registry, report: Arc<SharedReport>) -> ProvisionMetrics {
        let help = "Gateways whose own objects or pods cannot be created or repaired. Leader only";
        let failed = registry.add("provision_failed_gateways", &[], help, Gauge::<u64, AtomicU64>::default());
        registry.on_scrape(move || {
            failed.set(report.read(Report::count_provisioning_failures) as u64);
        });
        let help =
            "Writes of objects that a Gateway owns: `created`, `updated`, `deleted`, `conflict` (HTTP 409) or `failed`";
        let writes = registry.series("provision_writes", ["kind", "result"], help, Counter::default);
        // `rate()` misses the first failure of a series that did not exist before.
        for kind in OWNED_KINDS.iter() {
            drop(writes.of([kind.name, "failed"]));
        }
        ProvisionMetrics { writes }
    }

    pub(super) fn count(&self, kind: &str, result: &str) {
        self.writes.of([kind, result]).inc();
    }
}
