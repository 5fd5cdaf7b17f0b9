//! Tracks whether the member sets are current, from the confirmations of the agent.

use std::sync::atomic::{AtomicU64, Ordering};

/// How long stale members stay in use. After that, their addresses may belong to other pods.
const TRUSTED_MS: u64 = 15_000;
/// How long an API server outage keeps stale members in use. It must cover the upgrade of a single control plane node.
/// There is a limit because the controllers cannot tell an outage from being cut off while pods come and go.
const OUTAGE_MAX_MS: u64 = 30 * 60_000;
/// The deadline while freshness is not tracked.
const UNTRACKED: u64 = u64::MAX;
/// The deadline before the first confirmation. The age of members that were read from the journal is unknown.
const UNCONFIRMED: u64 = 0;

/// How long the member sets may be used. All times are those of [`crate::clock::now_ms`].
#[derive(Debug)]
pub struct Freshness {
    current_until: AtomicU64,
    /// When the last accepted report of an API server outage expires.
    outage_until: AtomicU64,
}

/// How far stale members can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Staleness {
    /// The API server is unavailable, so kube-proxy knows no better.
    Outage,
    /// A member may be gone.
    Recent,
    /// A member's address may have been reassigned.
    Expired,
}

impl Default for Freshness {
    /// The member sets always count as current.
    fn default() -> Freshness {
        Freshness { current_until: AtomicU64::new(UNTRACKED), outage_until: AtomicU64::new(0) }
    }
}

impl Freshness {
    /// Makes the member sets stale until they are confirmed. This enables the fallback for pools that are loaded later.
    pub fn track(&self) {
        self.current_until.store(UNCONFIRMED, Ordering::Relaxed);
    }

    pub(crate) fn is_tracked(&self) -> bool {
        self.current_until.load(Ordering::Relaxed) != UNTRACKED
    }

    /// Confirms the member sets for `valid_ms`. With 0, they are stale from now on, unless they already were.
    pub fn confirm(&self, now_ms: u64, valid_ms: u32) {
        if !self.is_tracked() {
            return;
        }
        match valid_ms {
            0 => _ = self.current_until.fetch_min(now_ms, Ordering::Relaxed),
            ms => self.current_until.store(now_ms + u64::from(ms), Ordering::Relaxed),
        }
    }

    /// Records that the API server counts as unavailable for `valid_ms`. With 0, an earlier report stays valid, which
    /// covers the time in which the agent moves to another controller.
    pub fn report_outage(&self, now_ms: u64, valid_ms: u32) {
        // Expired members may have missed changes that kube-proxy received before the outage.
        if valid_ms == 0 || self.staleness(now_ms) == Some(Staleness::Expired) {
            return;
        }

        let latest = self.current_until.load(Ordering::Relaxed).saturating_add(OUTAGE_MAX_MS);
        self.outage_until.store(latest.min(now_ms + u64::from(valid_ms)), Ordering::Relaxed);
    }

    /// Returns for how long the member sets have been stale, at most since the process started.
    pub(crate) fn stale_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.current_until.load(Ordering::Relaxed))
    }

    /// Returns `None` while the member sets are current.
    pub(crate) fn staleness(&self, now_ms: u64) -> Option<Staleness> {
        let current_until = self.current_until.load(Ordering::Relaxed);
        if now_ms < current_until {
            return None;
        }
        if current_until == UNCONFIRMED {
            return Some(Staleness::Expired);
        }

        let outage_until = self.outage_until.load(Ordering::Relaxed);
        if now_ms < outage_until {
            return Some(Staleness::Outage);
        }

        let is_expired = now_ms - current_until.max(outage_until) >= TRUSTED_MS;
        Some(if is_expired { Staleness::Expired } else { Staleness::Recent })
    }
}

#[cfg(test)]
mod tests {
    use super::Staleness::{Expired, Outage, Recent};
    use super::*;

    #[test]
    fn a_confirmation_expires_unless_it_is_renewed() {
        let freshness = Freshness::default();
        freshness.track();
        freshness.confirm(1_000, 3_000);
        let states = [3_999, 4_000, 18_999, 19_000].map(|now| freshness.staleness(now));
        assert_eq!(states, [None, Some(Recent), Some(Recent), Some(Expired)]);
        freshness.confirm(20_000, 3_000);
        assert_eq!((freshness.staleness(20_000), freshness.stale_ms(20_000)), (None, 0));
    }

    #[test]
    fn repeated_reports_of_staleness_do_not_restart_the_clock() {
        let freshness = Freshness::default();
        freshness.track();
        freshness.confirm(100, 0);
        assert_eq!(freshness.staleness(100), Some(Expired), "the age of the journal is unknown");
        freshness.confirm(1_000, 3_000);
        freshness.confirm(2_000, 0);
        assert_eq!(freshness.staleness(2_000), Some(Recent));
        freshness.confirm(17_000, 0);
        assert_eq!((freshness.staleness(17_000), freshness.stale_ms(17_000)), (Some(Expired), 15_000));
    }

    /// Returns members that are current until the time 1,000.
    fn stale_after_a_second() -> Freshness {
        let freshness = Freshness::default();
        freshness.track();
        freshness.confirm(0, 1_000);
        freshness
    }

    /// Reports an outage as often as the agent does, and returns each state with the time at which it began.
    fn outage(freshness: &Freshness, times: std::ops::Range<u64>) -> Vec<(u64, Option<Staleness>)> {
        let mut states = Vec::new();
        for now in times.step_by(500) {
            freshness.confirm(now, 0);
            freshness.report_outage(now, 3_000);
            states.push((now, freshness.staleness(now)));
        }
        states.dedup_by_key(|(_, staleness)| *staleness);
        states
    }

    #[test]
    fn members_stay_in_use_through_an_api_server_outage_of_thirty_minutes() {
        let freshness = stale_after_a_second();
        assert_eq!(outage(&freshness, 1_000..1_801_000), [(1_000, Some(Outage))]);
        assert_eq!(freshness.stale_ms(1_801_000), 1_800_000);
    }

    #[test]
    fn the_fallback_begins_after_thirty_minutes_although_the_outage_is_still_reported() {
        let states = outage(&stale_after_a_second(), 1_000..1_802_000);
        assert_eq!(states, [(1_000, Some(Outage)), (1_801_000, Some(Recent))]);
    }

    #[test]
    fn beyond_thirty_minutes_members_stay_expired_until_a_leader_confirms_them() {
        let freshness = stale_after_a_second();
        assert_eq!(outage(&freshness, 1_000..7_200_000).last(), Some(&(1_816_000, Some(Expired))));

        freshness.confirm(7_200_000, 1_000);
        assert_eq!(freshness.staleness(7_200_000), None);
        assert_eq!(outage(&freshness, 7_201_000..9_001_000), [(7_201_000, Some(Outage))]);
    }

    #[test]
    fn the_fallback_begins_when_no_controller_reports_the_outage_any_more() {
        let freshness = stale_after_a_second();
        freshness.report_outage(10_000, 3_000);
        freshness.report_outage(11_000, 0);
        let states = [12_999, 13_000, 27_999, 28_000].map(|now| freshness.staleness(now));
        assert_eq!(states, [Outage, Recent, Recent, Expired].map(Some));
    }

    #[test]
    fn an_outage_brings_back_no_expired_or_unconfirmed_members() {
        assert_eq!(outage(&stale_after_a_second(), 16_000..20_000), [(16_000, Some(Expired))]);

        let restarted = Freshness::default();
        restarted.track();
        assert_eq!(outage(&restarted, 500..5_000), [(500, Some(Expired))]);
    }

    #[test]
    fn untracked_members_are_never_stale() {
        let freshness = Freshness::default();
        freshness.confirm(1_000, 1);
        freshness.confirm(2_000, 0);
        assert_eq!((freshness.staleness(99_000), freshness.stale_ms(99_000)), (None, 0));
    }
}
