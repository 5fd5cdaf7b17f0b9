//! Exports the standard Prometheus process metrics, and the version.

use std::sync::atomic::AtomicU64;

use process::{identity, usage};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use super::metrics::Registry;

pub(crate) fn register(registry: &mut Registry) {
    registry.add("build_info", &["version"], identity::BUILD_HELP, identity::build_info());
    registry.add_unprefixed("process_start_time_seconds", &[], identity::START_HELP, identity::start_time());
    let cpu: Counter<f64, AtomicU64> =
        registry.add_unprefixed("process_cpu_seconds", &[], "CPU time, user and system", Counter::default());
    let resident: Gauge =
        registry.add_unprefixed("process_resident_memory_bytes", &[], "Resident memory", Gauge::default());
    registry.on_scrape(move || {
        cpu.inc_by((usage::cpu_time().as_secs_f64() - cpu.get()).max(0.0));
        resident.set(usage::resident_bytes().unwrap_or(0));
    });
}
