//! Detects a translation step that hangs.
//!
//! Translation never waits, so a hang consumes CPU time. Only that is measured, because elapsed time also passes while
//! the process is suspended, throttled or starved.

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use parking_lot::Mutex;
use rustix::process::Pid;
use translate::{Change, ClusterState};

const MIN_LIMIT: Duration = Duration::from_secs(20);
/// One change can affect every object. Unoptimized builds are much slower.
const PER_OBJECT_OR_KIB: Duration = Duration::from_millis(if cfg!(debug_assertions) { 10 } else { 1 });
/// The unit of CPU times in `/proc` (`USER_HZ`).
const TICK: Duration = Duration::from_millis(10);

/// Returns the CPU time that one step may take to apply `changes`.
pub(super) fn limit(cluster: &ClusterState, changes: &[Change]) -> Duration {
    #[cfg(all(feature = "poison", debug_assertions))]
    if let Some(limit) = crate::poison::step_limit() {
        return limit;
    }
    // Even the objects that a budget refuses are parsed, in time linear in their size.
    let size = |change: &Change| if let Change::Put(object) = change { object.size() } else { 0 };
    let bytes = cluster.bytes() + changes.iter().map(size).sum::<usize>();
    let units = (cluster.len() + changes.len()).max(bytes >> 10);
    MIN_LIMIT + PER_OBJECT_OR_KIB.saturating_mul(u32::try_from(units).unwrap_or(u32::MAX))
}

/// Watches one step at a time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watchdog(Arc<Mutex<Option<Armed>>>);

#[derive(Debug)]
struct Armed {
    thread: Pid,
    limit: Duration,
    /// The CPU time of the thread at the first check during this step.
    first_seen: Option<Duration>,
}

impl Watchdog {
    /// Starts a step on the calling thread.
    pub(super) fn arm(&self, limit: Duration) {
        *self.0.lock() = Some(Armed { thread: rustix::thread::gettid(), limit, first_seen: None });
    }

    pub(super) fn disarm(&self) {
        *self.0.lock() = None;
    }

    /// Returns when a step exceeds its limit. A thread cannot be stopped, so the process must then exit.
    pub(crate) async fn run(self) -> anyhow::Error {
        loop {
            crate::tick::next().await;
            let mut step = self.0.lock();
            let Some(armed) = &mut *step else { continue };
            let Some(now) = cpu_time(armed.thread) else { continue };
            let first_seen = *armed.first_seen.get_or_insert(now);
            if now.saturating_sub(first_seen) > armed.limit {
                return anyhow!("a translation step took more than {:?} of CPU time", armed.limit);
            }
        }
    }
}

/// Returns the sum of `utime` and `stime`. See proc_pid_stat(5).
fn cpu_time(thread: Pid) -> Option<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/self/task/{}/stat", thread.as_raw_nonzero())).ok()?;
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    times.map(|ticks| Some(TICK * ticks.parse::<u32>().ok()?)).sum()
}
