//! Follows each proxy's oldest missing change across its sessions, so that a reconnect or a failover hides no lag.
//!
//! The timeline takes the samples, but knows only sessions. This module tells it what a returning proxy lacks.

use std::sync::Arc;

use translate::FleetName;

use super::agents::Agent;
use super::change_log::ChangeLog;
use super::timeliness::Timeliness;
use crate::report::Report;
use crate::telemetry::timeline::{FleetTimeline, Lane, Missing};

impl Agent {
    /// Returns whether the agent connected without a configuration and has not completed its initial sync.
    pub(super) fn is_starting(&self) -> bool {
        self.connected && self.progress.iter().any(|progress| progress.has.is_none())
    }
}

/// The changes of a fleet, and the figures that measure their lag.
#[derive(Clone, Debug, Default)]
pub(in crate::report) struct FleetLag {
    pub(super) changes: ChangeLog,
    pub(in crate::report) timeliness: Timeliness,
    /// `None` until the first agent connects.
    timeline: Option<Arc<FleetTimeline>>,
}

impl FleetLag {
    /// Returns the oldest change that a proxy lacks although it was serving at the time.
    pub(super) fn oldest_missing(&self, agent: &Agent, lane: Lane) -> Option<Missing> {
        let progress = &agent.progress[lane as usize];
        progress.oldest.or_else(|| {
            let change = self.changes.first_after(lane, progress.has?)?;
            Some(Missing { position: change.position(lane), seen_us: change.seen_us })
        })
    }

    /// Continues the lag of a proxy that was already serving in its new session.
    pub(super) fn welcomed(&mut self, agent: &mut Agent) {
        for lane in Lane::ALL {
            let progress = &mut agent.progress[lane as usize];
            // A known position takes precedence, so that a change still counts if its ACK was lost.
            if progress.has.is_none()
                && let Some(roots) = &agent.hello_roots
            {
                progress.has = self.changes.position_of(lane, &roots[lane as usize]);
            }
            let Some(has) = progress.has else { continue };

            // No leader has counted the changes of a failover.
            self.changes.all_after(lane, has).for_each(|change| self.timeliness.start(change));
            if let Some(timeline) = &self.timeline {
                timeline.already_serves(agent.session, lane, self.oldest_missing(agent, lane));
            }
        }
    }

    /// Must be called periodically, before the log can evict a change that the proxy lacks.
    pub(super) fn check(&self, agent: &mut Agent) {
        let is_out_of_service = !agent.has_stream && agent.pod.as_ref().is_some_and(|pod| !pod.ready);
        for lane in Lane::ALL {
            let oldest = self.oldest_missing(agent, lane);
            let progress = &mut agent.progress[lane as usize];
            if is_out_of_service && progress.oldest.is_none() {
                progress.has = self.changes.latest().map(|change| change.position(lane));
            } else {
                progress.oldest = oldest;
            }
        }
    }

    /// Ends the lag of a proxy whose pod is gone, and which will therefore never acknowledge.
    pub(super) fn removed(&self, agent: &Agent, now_us: u64) {
        let Some(timeline) = &self.timeline else { return };
        for lane in Lane::ALL {
            if let Some(oldest) = self.oldest_missing(agent, lane) {
                timeline.record_lag(lane, now_us.saturating_sub(oldest.seen_us));
            }
        }
    }

    /// Returns the longest sample since the previous call.
    pub(super) fn take_longest_us(&self) -> Option<u64> {
        self.timeline.as_ref()?.take_longest_us()
    }
}

impl Report {
    /// Sets the timeline that takes a fleet's samples.
    pub(crate) fn set_timeline(&mut self, name: &FleetName, timeline: Arc<FleetTimeline>) {
        if let Some(fleet) = self.proxies.edit_silently().fleets.get_mut(name) {
            fleet.lag.timeline = Some(timeline);
        }
    }

    /// Returns whether a change waits for a health check to count it as on time or late.
    pub(crate) fn is_timing_changes(&self) -> bool {
        self.leads() && self.proxies.fleets.values().any(|fleet| fleet.lag.timeliness.has_pending())
    }

    /// Starts to time the latest publication of a fleet, whose change the controller saw at `seen_us`.
    pub(crate) fn time_change(&mut self, name: &FleetName, seen_us: u64) {
        if self.leads()
            && let Some(fleet) = self.proxies.edit_silently().fleets.get_mut(name)
            && let Some(change) = fleet.lag.changes.latest_mut()
        {
            change.seen_us = seen_us;
            fleet.lag.timeliness.start(change);
        }
    }

    /// Forgets how far the proxies have come, because another leader pushes to them.
    pub(in crate::report) fn forget_progress(&mut self) {
        for fleet in self.proxies.edit_silently().fleets.values_mut() {
            fleet.lag.changes.followed();
            fleet.agents.values_mut().for_each(|agent| agent.progress = Default::default());
        }
    }
}

#[cfg(test)]
mod tests;
