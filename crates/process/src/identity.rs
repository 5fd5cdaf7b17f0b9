//! Exports the version and the start time of a process, which show upgrades and restarts.

use std::sync::atomic::AtomicU64;
use std::time::SystemTime;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The help text of [`build_info`].
pub const BUILD_HELP: &str = "Always 1, with the release as `version`";
/// The help text of [`start_time`].
pub const START_HELP: &str = "Unix time at which the process started. A change within one pod is a restart";

/// Returns the metric `build_info`.
pub fn build_info() -> Family<[(&'static str, &'static str); 1], Gauge> {
    let info = Family::<_, Gauge>::default();
    info.get_or_create(&[("version", env!("CARGO_PKG_VERSION"))]).set(1);
    info
}

/// Returns the metric `process_start_time_seconds`. Must be called at startup.
pub fn start_time() -> Gauge<f64, AtomicU64> {
    let gauge = Gauge::default();
    gauge.set(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64());
    gauge
}

/// Registers both metrics.
pub fn register(registry: &mut Registry) {
    registry.register("build_info", BUILD_HELP, build_info());
    registry.register("process_start_time_seconds", START_HELP, start_time());
}
