//! Tracks whether the member sets are current, from the confirmations of the agent.

use std::sync::atomic::{AtomicU64, Ordering};

/// How long stale members stay in use. After that, their addresses may belong to other pods.
const TRUSTED_MS: u64 = 15_000;
/// The deadline while freshness is not tracked.
const UNTRACKED: u64 = u64::MAX;
/// The deadline before the first confirmation. The age of members that were read from the journal is unknown.
const UNCONFIRMED: u64 = 0;

/// The time until which the member sets are current. All times are those of [`crate::clock::now_ms`].
#[derive(Debug)]
pub struct Freshness(AtomicU64);

/// How far stale members can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Staleness {
    /// A member may be gone.
    Recent,
    /// A member's address may have been reassigned.
    Expired,
}

impl Default for Freshness {
    /// The member sets always count as current.
    fn default() -> Freshness {
        Freshness(AtomicU64::new(UNTRACKED))
    }
}

impl Freshness {
    /// Makes the member sets stale until they are confirmed. This enables the fallback for pools that are loaded later.
    pub fn track(&self) {
        self.0.store(UNCONFIRMED, Ordering::Relaxed);
    }

    pub(crate) fn is_tracked(&self) -> bool {
        self.0.load(Ordering::Relaxed) != UNTRACKED
    }

    /// Confirms the member sets for `valid_ms`. With 0, they are stale from now on, unless they already were.
    pub fn confirm(&self, now_ms: u64, valid_ms: u32) {
        if !self.is_tracked() {
            return;
        }
        match valid_ms {
            0 => _ = self.0.fetch_min(now_ms, Ordering::Relaxed),
            ms => self.0.store(now_ms + u64::from(ms), Ordering::Relaxed),
        }
    }

    /// Returns for how long the member sets have been stale, at most since the process started.
    pub(crate) fn stale_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.0.load(Ordering::Relaxed))
    }

    /// Returns `None` while the member sets are current.
    pub(crate) fn staleness(&self, now_ms: u64) -> Option<Staleness> {
        let until = self.0.load(Ordering::Relaxed);
        let is_expired = now_ms.checked_sub(until)? >= TRUSTED_MS || until == UNCONFIRMED;
        Some(if is_expired { Staleness::Expired } else { Staleness::Recent })
    }
}

#[cfg(test)]
mod tests {
    use super::Staleness::{Expired, Recent};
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

    #[test]
    fn untracked_members_are_never_stale() {
        let freshness = Freshness::default();
        freshness.confirm(1_000, 1);
        freshness.confirm(2_000, 0);
        assert_eq!((freshness.staleness(99_000), freshness.stale_ms(99_000)), (None, 0));
    }
}
