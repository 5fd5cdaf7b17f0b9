//! Limits how fast a queue checks objects that have not changed.
//!
//! A check visits every agent of the object's fleets. A new leader checks all objects, and polls those that wait for
//! proxies, so with thousands of agents it would have no CPU time left for their handshakes.

use super::queue::SECOND;

/// The sustained rate, which takes about a twentieth of a core.
const VISITS_PER_SECOND: u64 = 1_000_000;
/// The budget holds the visits of this time. It is the longest pause of a driver, which thus uses the whole rate.
const BURST_US: u64 = SECOND / 10;

/// A token bucket for visits of agents. Times are monotonic microseconds.
#[derive(Debug, Default)]
pub(super) struct CheckBudget {
    full_at: u64,
}

impl CheckBudget {
    pub(super) fn is_exhausted(&self, now: u64) -> bool {
        self.full_at > now + BURST_US
    }

    /// Records visits that have been made. They may exceed the budget.
    pub(super) fn spend(&mut self, visits: usize, now: u64) {
        self.full_at = self.full_at.max(now) + visits as u64 * SECOND / VISITS_PER_SECOND;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds that 20,000 checks take in chunks of 32, with a pause whenever the budget is exhausted.
    fn seconds_with(agents: usize) -> u64 {
        let mut budget = CheckBudget::default();
        let mut now = 0;
        for _ in 0..20_000 / 32 {
            while budget.is_exhausted(now) {
                now += BURST_US;
            }
            budget.spend(32 * agents, now);
        }
        now.div_ceil(SECOND)
    }

    #[test]
    fn a_small_fleet_is_checked_at_once_and_a_large_one_at_the_full_rate() {
        assert_eq!([5, 100, 5_000].map(seconds_with), [0, 2, 100]);
    }
}
