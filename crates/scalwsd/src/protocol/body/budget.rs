//! The memory that all bodies of the process may hold together. Who gets none streams; nobody waits for it.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

/// For bodies of requests that are read before a member is chosen.
pub(super) static REQUESTS: Budget = Budget::of(32 << 20);
/// For answers that are read ahead of their clients.
pub(super) static ANSWERS: Budget = Budget::of(32 << 20);
/// For bodies on their way to mirrors.
pub(super) static COPIES: Budget = Budget::of(16 << 20);

/// Bytes that are left.
#[derive(Debug)]
pub(super) struct Budget(AtomicUsize);

/// A part of a budget, given back when it is dropped.
#[derive(Debug)]
pub(super) struct Grant {
    budget: &'static Budget,
    bytes: usize,
}

/// Bytes in one piece, whose memory a budget pays for until the last reference to them is gone.
#[derive(Debug)]
pub(super) struct Buffer {
    bytes: Vec<u8>,
    grant: Grant,
    most: usize,
}

impl Budget {
    const fn of(bytes: usize) -> Budget {
        Budget(AtomicUsize::new(bytes))
    }

    /// So many bytes, if they are left.
    pub(super) fn grant(&'static self, bytes: usize) -> Option<Grant> {
        self.take(bytes).then(|| Grant { budget: self, bytes })
    }

    /// An empty buffer that grows to at most so many bytes.
    pub(super) fn buffer(&'static self, most: usize) -> Buffer {
        Buffer { bytes: Vec::new(), grant: Grant { budget: self, bytes: 0 }, most }
    }

    fn take(&self, bytes: usize) -> bool {
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(bytes)).is_ok()
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.budget.0.fetch_add(self.bytes, Ordering::Relaxed);
    }
}

impl Buffer {
    /// Adds all of these bytes, or says that there is no room. It grows by what has come, not by what a client announces.
    pub(super) fn push(&mut self, more: &[u8]) -> bool {
        let needed = self.bytes.len() + more.len();
        if needed > self.grant.bytes {
            let capacity = needed.max(2 * self.grant.bytes).min(self.most);
            if capacity < needed || !self.grant.budget.take(capacity - self.grant.bytes) {
                return false;
            }
            self.grant.bytes = capacity;
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend_from_slice(more);
        true
    }

    /// What it holds.
    pub(super) fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_share_a_budget_and_give_it_back_with_their_last_reference() {
        static BUDGET: Budget = Budget::of(10);
        let (mut first, mut second) = (BUDGET.buffer(8), BUDGET.buffer(8));
        assert!(first.push(b"12345") && first.push(b"678"));
        assert!(!first.push(b"9"), "a buffer grew beyond its own limit");
        let held = first.freeze().slice(6..);
        assert!(!second.push(b"abc") && BUDGET.grant(3).is_none(), "more is held than the budget has");
        assert_eq!(held, "78");
        drop(held);
        assert!(BUDGET.grant(10).is_some() && BUDGET.grant(11).is_none(), "the budget is not what it was");
    }
}
