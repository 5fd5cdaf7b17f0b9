//! Shares the expiry of leadership with every task that acts as leader.
//!
//! A suspended process can resume those tasks before the election task, so they check the term before each action.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// The expiry of leadership on a monotonic clock that advances while the process is stopped.
#[derive(Debug)]
pub struct Term {
    began: Instant,
    /// Milliseconds since `began`.
    until: AtomicU64,
}

impl Term {
    /// Returns a term that never expires, for `--leader-elect=false`.
    pub fn endless() -> Term {
        Term { began: Instant::now(), until: AtomicU64::new(u64::MAX) }
    }

    /// Returns an expired term.
    pub fn none() -> Term {
        Term { began: Instant::now(), until: AtomicU64::new(0) }
    }

    /// Returns the term's clock in milliseconds.
    pub fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Converts a time on the term's clock to an `Instant`.
    pub fn at(&self, ms: u64) -> Option<Instant> {
        self.began.checked_add(std::time::Duration::from_millis(ms))
    }

    /// Sets the expiry. `None` ends the term.
    pub fn set(&self, until_ms: Option<u64>) {
        // The matching role is published afterwards on a channel.
        self.until.store(until_ms.unwrap_or(0), Ordering::Release);
    }

    /// Returns whether the term is still valid.
    pub fn holds(&self) -> bool {
        self.now_ms() < self.until.load(Ordering::Acquire)
    }
}
