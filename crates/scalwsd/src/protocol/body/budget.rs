//! Limits the memory used for buffering bodies. When a budget is exhausted, bodies are streamed instead.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

/// For request bodies buffered before a member is selected.
pub(super) static REQUESTS: Budget = Budget::of(32 << 20);
/// For responses read ahead of the client.
pub(super) static RESPONSES: Budget = Budget::of(32 << 20);
/// For request bodies copied to mirrors.
pub(super) static MIRRORS: Budget = Budget::of(16 << 20);

/// The remaining bytes.
#[derive(Debug)]
pub(super) struct Budget(AtomicUsize);

/// A share of a budget, released on drop.
#[derive(Debug)]
pub(super) struct Reservation {
    budget: &'static Budget,
    bytes: usize,
}

/// A contiguous buffer that is charged to a budget until its last reference is dropped.
#[derive(Debug)]
pub(super) struct Buffer {
    bytes: Vec<u8>,
    reservation: Reservation,
    max_bytes: usize,
}

impl Budget {
    const fn of(bytes: usize) -> Budget {
        Budget(AtomicUsize::new(bytes))
    }

    /// Reserves `bytes`, or returns `None` if the budget is too low.
    pub(super) fn reserve(&'static self, bytes: usize) -> Option<Reservation> {
        self.take(bytes).then(|| Reservation { budget: self, bytes })
    }

    /// Returns an empty buffer that can grow to `max_bytes`.
    pub(super) fn buffer(&'static self, max_bytes: usize) -> Buffer {
        Buffer { bytes: Vec::new(), reservation: Reservation { budget: self, bytes: 0 }, max_bytes }
    }

    fn take(&self, bytes: usize) -> bool {
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(bytes)).is_ok()
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.0.fetch_add(self.bytes, Ordering::Relaxed);
    }
}

impl Buffer {
    /// Appends all of `more`, or returns `false`. Capacity depends on bytes received, never on a declared length.
    pub(super) fn push(&mut self, more: &[u8]) -> bool {
        let needed = self.bytes.len() + more.len();
        if needed > self.reservation.bytes {
            let capacity = needed.max(2 * self.reservation.bytes).min(self.max_bytes);
            if capacity < needed || !self.reservation.budget.take(capacity - self.reservation.bytes) {
                return false;
            }
            self.reservation.bytes = capacity;
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend_from_slice(more);
        true
    }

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
    fn buffers_release_their_budget_on_drop() {
        static BUDGET: Budget = Budget::of(10);
        let (mut first, mut second) = (BUDGET.buffer(8), BUDGET.buffer(8));
        assert!(first.push(b"12345") && first.push(b"678"));
        assert!(!first.push(b"9"), "a buffer grew beyond its own limit");
        let buffered = first.freeze().slice(6..);
        assert!(!second.push(b"abc") && BUDGET.reserve(3).is_none(), "the budget was exceeded");
        assert_eq!(buffered, "78");
        drop(buffered);
        assert!(BUDGET.reserve(10).is_some() && BUDGET.reserve(11).is_none(), "the budget is not what it was");
    }
}
