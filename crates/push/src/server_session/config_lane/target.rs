//! Selects the configuration to send to an agent: the released one, or the newest if it becomes a canary.

use super::ConfigLane;
use crate::fleet::{Desired, Fleet, Retry};

impl ConfigLane {
    /// Returns the configuration that Welcome and heartbeats announce.
    pub(in crate::server_session) fn target(&self, fleet: &mut Fleet) -> Desired {
        match self.released(fleet) {
            Some(released) if self.base != Some(fleet.root()) => released,
            _ => fleet.newest(),
        }
    }

    fn released(&self, fleet: &mut Fleet) -> Option<Desired> {
        fleet.gate.join(&self.agent, &self.scalwsd_version);
        fleet.released(&self.agent).filter(|released| released.version >= self.highest)
    }

    /// Returns the configuration to push now, if any.
    pub(super) fn next_push(&mut self, now: u64, fleet: &mut Fleet) -> Option<Desired> {
        self.retry_at = None;
        let newest = fleet.newest();
        if self.has(&newest) || !fleet.is_published() {
            return None;
        }
        // A new version of the root that the agent already runs loads nothing, not even a quarantined leaf.
        if self.base == Some(newest.root) {
            return self.may_send(&newest, now, fleet).then_some(newest);
        }
        if !fleet.may_push() {
            return None;
        }
        // An agent catches up before it can be a canary, so that the others never wait for its full sync.
        // Bucket digests do not count as being behind: it sends them if the history no longer has the released one.
        let released = self.released(fleet).filter(|released| self.applied != Some((released.version, released.root)));
        if let Some(released) = released
            && self.may_send(&released, now, fleet)
        {
            return Some(released);
        }
        if !self.may_send(&newest, now, fleet) {
            return None;
        }
        let retry = fleet.with_gate(|gate| gate.ask(&self.agent, newest.serial, self.is_proxy_down, now));
        self.is_due(retry, now).then_some(newest)
    }

    fn has(&self, desired: &Desired) -> bool {
        self.applied == Some((desired.version, desired.root)) && self.buckets.is_none()
    }

    fn may_send(&mut self, desired: &Desired, now: u64, fleet: &mut Fleet) -> bool {
        let retry = fleet.refusals(&self.agent, &self.scalwsd_version).retry(&desired.root);
        self.blocked_root != Some(desired.root) && self.is_due(retry, now)
    }

    /// Returns whether it is time, and otherwise sets the timer.
    fn is_due(&mut self, retry: Retry, now: u64) -> bool {
        match retry {
            Retry::Now => true,
            Retry::At(at) if at <= now => true,
            Retry::At(at) => {
                self.retry_at = Some(self.retry_at.map_or(at, |earlier| earlier.min(at)));
                false
            }
            Retry::Never => false,
        }
    }
}
