//! Declares the metrics of ACME.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use status::AcmeState;

use crate::report::SharedReport;
use crate::telemetry::metrics::Registry;

/// Counts the attempts to get a certificate.
#[derive(Clone, Debug)]
pub(crate) struct AcmeMetrics {
    pub(super) issued: Counter,
    pub(super) failed: Counter,
}

impl AcmeMetrics {
    pub(crate) fn new(registry: &mut Registry, report: Arc<SharedReport>) -> AcmeMetrics {
        let help = "Hosts that use ACME: `waiting`, `ordering`, `stalled`, `issued`, `failed` or `denied`. Leader only";
        let hosts = registry.series("acme_hosts", ["state"], help, Gauge::<u64, AtomicU64>::default);
        let help = "ACME certificates whose renewal is due and has failed, is stalled or is denied. Leader only";
        let failing = registry.add("acme_failing_renewals", &[], help, Gauge::<u64, AtomicU64>::default());
        registry.on_scrape(move || {
            report.read(|report| {
                for state in AcmeState::ALL {
                    hosts.of([state.as_str()]).set(report.acme().count(|progress| progress.state == state));
                }
                failing.set(report.acme().count(|progress| progress.is_renewal_failing));
            });
        });
        let help = "Attempts to get an ACME certificate: `issued` or `failed`";
        let orders = registry.series("acme_orders", ["result"], help, Counter::default);
        AcmeMetrics { issued: orders.of(["issued"]), failed: orders.of(["failed"]) }
    }
}
