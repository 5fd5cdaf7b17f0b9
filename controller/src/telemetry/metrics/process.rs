//! Exports the standard Prometheus process metrics for CPU and memory.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use rustix::time::{ClockId, clock_gettime};

use super::table::Table;

#[derive(Debug)]
pub(super) struct Process {
    cpu: Counter<f64, AtomicU64>,
    resident: Gauge,
}

impl Process {
    pub(super) fn new(table: &mut Table) -> Process {
        Process {
            cpu: table.add_unprefixed("process_cpu_seconds", &[], "CPU time, user and system", Counter::default()),
            resident: table.add_unprefixed("process_resident_memory_bytes", &[], "Resident memory", Gauge::default()),
        }
    }

    pub(super) fn update(&self) {
        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        self.cpu.inc_by((cpu.as_secs_f64() - self.cpu.get()).max(0.0));
        self.resident.set(resident_kib().unwrap_or(0) * 1024);
    }
}

/// See proc_pid_status(5).
fn resident_kib() -> Option<i64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?.parse().ok()
}
