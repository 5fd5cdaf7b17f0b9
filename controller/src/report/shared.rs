//! Shares the [`Report`] between tasks and notifies them when it changes.
//!
//! The lock order is report, then fleet, then timeline. No lock is held across an `await`.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use parking_lot::FairMutex;
use push::server_session::Role;
use tokio::sync::watch;
use translate::FleetName;

use super::{AgentEvent, ExpectedPods, Report, WorkloadPods};

/// The interval of health checks while a change waits to be counted as on time or late.
const TIMING_INTERVAL: Duration = Duration::from_millis(250);

/// The report with its lock and its clock.
#[derive(Debug)]
pub struct SharedReport {
    /// Fair, so that a reader that relocks for each chunk of objects cannot starve a publication.
    report: FairMutex<Report>,
    revision: watch::Sender<u64>,
    /// Whether the status writer has objects to check.
    has_dirty: watch::Sender<bool>,
    started: Instant,
}

impl SharedReport {
    /// Creates the report, whose clock counts from `started`.
    pub(crate) fn new(report: Report, started: Instant) -> SharedReport {
        let has_dirty = watch::Sender::new(false);
        SharedReport { report: FairMutex::new(report), revision: watch::Sender::new(0), has_dirty, started }
    }

    /// Calls `read` with the report locked.
    pub fn read<T>(&self, read: impl FnOnce(&Report) -> T) -> T {
        read(&self.report.lock())
    }

    /// Modifies the report and notifies subscribers if its revision changed.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Report) -> T) -> T {
        let mut report = self.report.lock();
        let value = change(&mut report);
        let revision = report.revision();
        // Under the lock, so that an older value cannot replace a newer one.
        let has_dirty = report.status_targets().has_dirty();
        self.has_dirty.send_if_modified(|old| std::mem::replace(old, has_dirty) != has_dirty);
        drop(report);

        self.revision.send_if_modified(|old| std::mem::replace(old, revision) != revision);
        value
    }

    /// Subscribes to the report's revision.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.revision.subscribe()
    }

    /// Waits until the status writer has objects to check.
    pub(crate) async fn wait_for_dirty(&self) {
        // `self` has the sender, so the channel cannot close.
        let _ = self.has_dirty.subscribe().wait_for(|has_dirty| *has_dirty).await;
    }

    /// Returns the microseconds since the controller started.
    pub fn now_us(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Returns the wall clock together with [`SharedReport::now_us`].
    pub(crate) fn now(&self) -> (Timestamp, u64) {
        (Timestamp::now(), self.now_us())
    }

    /// Sets this replica's role. Until the first call, the replica counts as the leader.
    pub fn set_role(&self, role: Role) {
        self.update(|report| report.set_role(role, self.now_us()));
    }

    /// Queues a sample for the fleet's rollout.
    pub fn add_traffic_sample(&self, fleet: &FleetName, sample: super::AgentSample) {
        self.update(|report| report.add_traffic_sample(fleet, sample));
    }

    /// Replaces a fleet's expected pods.
    pub fn set_expected_pods(&self, fleet: &FleetName, pods: ExpectedPods) {
        self.update(|report| report.set_expected_pods(fleet, pods, self.now_us()));
    }

    /// Replaces the expected pods of all fleets. The first call declares that pods are watched.
    pub fn set_workload_pods(&self, pods: WorkloadPods) {
        self.update(|report| report.set_workload_pods(pods, self.now_us()));
    }

    /// Records an agent event.
    pub fn record(&self, name: &FleetName, agent: &str, event: AgentEvent) {
        let now = self.now_us();
        self.update(|report| report.record(name, agent, now, event));
    }

    /// Periodically checks for unresponsive or lagging agents and for expired certificates.
    pub(crate) async fn check_health_periodically(&self) -> Infallible {
        loop {
            self.wait_for_health_check(crate::tick::next()).await;
            self.update(|report| {
                report.check_health(self.now_us());
                report.set_wall_clock(Timestamp::now().as_second());
            });
        }
    }

    /// A change may be published late in its second, so it cannot wait for the next tick to be counted as on time.
    async fn wait_for_health_check(&self, tick: impl Future<Output = ()>) {
        let mut revision = self.subscribe();
        if !self.read(Report::is_timing_changes) {
            tokio::select! {
                () = tick => return,
                _ = revision.changed() => {}
            }
        }
        tokio::time::sleep(TIMING_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_change_after_a_quiet_period_is_checked_without_a_tick() {
        let report = SharedReport::new(Report::default(), Instant::now());
        let mut check = std::pin::pin!(report.wait_for_health_check(std::future::pending()));
        assert!(check.as_mut().now_or_never().is_none());

        report.revision.send_modify(|revision| *revision += 1);
        assert!(testkit::within(Duration::from_secs(60), check).await.is_some());
    }
}
