//! Exports the standard Prometheus process metrics for CPU and memory.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use rustix::time::{ClockId, clock_gettime};

use super::metrics::Registry;

pub(crate) fn register(registry: &mut Registry) {
    let cpu: Counter<f64, AtomicU64> =
        registry.add_unprefixed("process_cpu_seconds", &[], "CPU time, user and system", Counter::default());
    let resident: Gauge =
        registry.add_unprefixed("process_resident_memory_bytes", &[], "Resident memory", Gauge::default());
    registry.on_scrape(move || {
        let used = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        cpu.inc_by((used.as_secs_f64() - cpu.get()).max(0.0));
        resident.set(resident_kib().unwrap_or(0) * 1024);
    });
}

/// See proc_pid_status(5).
fn resident_kib() -> Option<i64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?.parse().ok()
}
