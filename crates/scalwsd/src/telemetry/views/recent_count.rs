//! Counts the events of the last minutes.

use traffic_views::FAILURE_WINDOW_S;

const MINUTES: u64 = FAILURE_WINDOW_S / 60;
const MINUTE_MS: u64 = 60_000;

/// A count for each minute of the window, so an event stops counting up to a minute early.
#[derive(Debug, Default)]
pub(super) struct RecentCount {
    /// The minute of the first count.
    minute: u64,
    /// The newest first.
    counts: [u32; MINUTES as usize],
}

impl RecentCount {
    pub(super) fn increment(&mut self, now_ms: u64) {
        self.advance(now_ms);
        self.counts[0] = self.counts[0].saturating_add(1);
    }

    pub(super) fn add(&mut self, mut other: RecentCount, now_ms: u64) {
        self.advance(now_ms);
        other.advance(now_ms);
        for (count, added) in self.counts.iter_mut().zip(other.counts) {
            *count = count.saturating_add(added);
        }
    }

    pub(super) fn total(&self, now_ms: u64) -> u64 {
        let current = self.counts.iter().rev().skip(self.expired(now_ms));
        current.copied().map(u64::from).sum()
    }

    /// Returns how many of the counts have left the window.
    fn expired(&self, now_ms: u64) -> usize {
        (now_ms / MINUTE_MS).saturating_sub(self.minute).min(MINUTES) as usize
    }

    fn advance(&mut self, now_ms: u64) {
        let expired = self.expired(now_ms);
        self.counts.rotate_right(expired);
        self.counts[..expired].fill(0);
        self.minute = self.minute.max(now_ms / MINUTE_MS);
    }
}
