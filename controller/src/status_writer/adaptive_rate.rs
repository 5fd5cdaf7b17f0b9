//! Finds the write rate that the API server tolerates, by slow start and then additive increase and multiplicative
//! decrease (as in RFC 5681).

use super::queue::{Rate, SECOND};

/// The highest rate, as a multiple of the lowest.
const MAX_FACTOR: u64 = 20;
/// After the server has throttled a write, the rate rises by one write per second for this many successes.
const SUCCESSES_PER_STEP: u64 = 32;

/// A rate in writes per second.
#[derive(Debug)]
pub(super) struct AdaptiveRate {
    lowest: u64,
    current: u64,
    successes: u64,
    throttled_at_us: Option<u64>,
}

impl AdaptiveRate {
    pub(super) fn new(lowest: u64) -> AdaptiveRate {
        AdaptiveRate { lowest, current: lowest, successes: 0, throttled_at_us: None }
    }

    /// Records a successful write and returns the new rate.
    pub(super) fn written(&mut self) -> Rate {
        self.successes += 1;
        if self.throttled_at_us.is_none() || self.successes.is_multiple_of(SUCCESSES_PER_STEP) {
            self.current = (self.current + 1).min(self.lowest * MAX_FACTOR);
        }
        Rate::per_second(self.current)
    }

    /// Records a throttled or unanswered write and returns the new rate. Concurrent failures count once.
    pub(super) fn throttled(&mut self, now_us: u64) -> Rate {
        if self.throttled_at_us.is_none_or(|at| now_us >= at + SECOND) {
            self.throttled_at_us = Some(now_us);
            self.current = (self.current / 2).max(self.lowest);
        }
        Rate::per_second(self.current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_rises_to_its_limit_halves_once_per_second_and_recovers_slowly() {
        let mut rate = AdaptiveRate::new(50);
        let after = |rate: &mut AdaptiveRate, writes| (0..writes).fold(0, |_, _| rate.written().burst);
        assert_eq!([after(&mut rate, 100), after(&mut rate, 2_000)], [150, 1_000]);
        assert_eq!([0, 1, SECOND].map(|now_us| rate.throttled(now_us).burst), [500, 500, 250]);
        assert_eq!(after(&mut rate, 320), 260);
        assert_eq!([2, 3, 4, 5].map(|second| rate.throttled(second * SECOND).burst), [130, 65, 50, 50]);
    }
}
