//! Counts durations in buckets, so that the leader can compute quantiles across proxies.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Each doubling of the duration has this many buckets, so a quantile is at most 19 % too high.
const BUCKETS_PER_DOUBLING: f64 = 4.0;

/// The number of durations by bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latency(BTreeMap<u8, u64>);

impl Latency {
    /// Counts a duration.
    pub fn record(&mut self, duration: Duration) {
        let micros = (duration.as_secs_f64() * 1e6).max(1.0);
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is positive, and saturates")]
        let bucket = (micros.log2() * BUCKETS_PER_DOUBLING).ceil() as u8;
        *self.0.entry(bucket).or_default() += 1;
    }

    /// Adds the durations of `other`.
    pub fn merge(&mut self, other: &Latency) {
        for (bucket, count) in &other.0 {
            let total = self.0.entry(*bucket).or_default();
            *total = total.saturating_add(*count);
        }
    }

    /// Returns a duration that `percent` of the durations do not exceed, or `None` if there are none.
    pub fn percentile(&self, percent: u8) -> Option<Duration> {
        let total: u128 = self.0.values().copied().map(u128::from).sum();
        let rank = (total * u128::from(percent)).div_ceil(100).max(1);

        let mut seen = 0;
        for (bucket, count) in &self.0 {
            seen += u128::from(*count);
            if seen >= rank {
                let micros = (f64::from(*bucket) / BUCKETS_PER_DOUBLING).exp2();
                return Some(Duration::from_secs_f64(micros / 1e6));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(milliseconds: impl IntoIterator<Item = u64>) -> Latency {
        let mut latency = Latency::default();
        for duration in milliseconds {
            latency.record(Duration::from_millis(duration));
        }
        latency
    }

    #[test]
    fn a_percentile_of_merged_proxies_is_at_most_a_fifth_too_high() {
        let mut latency = of(1..=500);
        latency.merge(&of(501..=1_000));
        for percent in [1, 50, 99, 100] {
            let exact = Duration::from_millis(u64::from(percent) * 10);
            let estimate = latency.percentile(percent).unwrap();
            assert!(exact <= estimate && estimate <= exact * 6 / 5, "{percent}: {estimate:?}");
        }
        assert_eq!(Latency::default().percentile(50), None);
    }

    #[test]
    fn the_largest_counts_and_buckets_do_not_overflow() {
        let largest = Latency(BTreeMap::from([(0, u64::MAX), (u8::MAX, u64::MAX)]));
        let mut latency = largest.clone();
        latency.merge(&largest);
        assert_eq!(latency, largest);
        assert!(latency.percentile(99) > Some(Duration::from_hours(24)));
    }
}
