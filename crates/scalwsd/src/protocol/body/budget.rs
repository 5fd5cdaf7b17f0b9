//! Limits the memory and disk space used for buffering bodies, and shares them between namespaces.
//!
//! A namespace may hold as much of a budget as it leaves free for the others, so busy namespaces converge on equal
//! shares. A quarter of each budget is set aside for small amounts, so that they cannot starve the remaining ones.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

/// The number of namespaces that can draw on the reserved quarter of a budget at once.
const RESERVED_SHARES: u64 = 64;

/// The budgets of the process.
#[derive(Debug)]
pub struct Buffers {
    /// The directory for request bodies that do not fit in memory.
    pub(super) directory: PathBuf,
    pub(super) request_files: Arc<Budget>,
    pub(super) requests: Arc<Budget>,
    /// For responses read ahead of the client.
    pub(super) responses: Arc<Budget>,
    /// For request bodies copied to mirrors.
    pub(super) mirrors: Arc<Budget>,
}

impl Buffers {
    /// The default memory budget in bytes.
    pub const MEMORY_BYTES: u64 = 32 << 20;

    /// Allows `memory_bytes` each for requests, responses and mirrors, and `disk_bytes` of files in `directory`.
    pub fn new(memory_bytes: u64, directory: PathBuf, disk_bytes: u64) -> Arc<Buffers> {
        let [requests, responses, mirrors, request_files] =
            [memory_bytes, memory_bytes, memory_bytes, disk_bytes].map(Budget::new);
        Arc::new(Buffers { directory, request_files, requests, responses, mirrors })
    }

    /// Returns budgets that allow no buffering, for a configuration that serves no requests.
    pub fn none() -> Arc<Buffers> {
        Buffers::new(0, PathBuf::new(), 0)
    }
}

/// The budgets, and the namespace that is charged for using them.
#[derive(Clone, Debug)]
pub struct Account {
    /// The budgets of the process.
    pub buffers: Arc<Buffers>,
    /// The namespace.
    pub namespace: Arc<str>,
}

/// A number of bytes that namespaces share.
#[derive(Debug)]
pub(super) struct Budget {
    capacity: u64,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    total: u64,
    by_namespace: HashMap<Arc<str>, u64>,
}

/// A namespace's share of a budget, released on drop.
#[derive(Debug)]
pub(super) struct Reservation {
    budget: Arc<Budget>,
    namespace: Arc<str>,
    bytes: u64,
}

impl Budget {
    fn new(capacity: u64) -> Arc<Budget> {
        Arc::new(Budget { capacity, usage: Mutex::default() })
    }

    /// Returns an empty reservation.
    pub(super) fn reservation(self: &Arc<Self>, namespace: &Arc<str>) -> Reservation {
        Reservation { budget: Arc::clone(self), namespace: Arc::clone(namespace), bytes: 0 }
    }

    /// Returns whether `namespace` could reserve `bytes` now.
    pub(super) fn has_room(&self, namespace: &str, bytes: u64) -> bool {
        self.allows(&self.usage.lock(), namespace, bytes)
    }

    fn allows(&self, usage: &Usage, namespace: &str, bytes: u64) -> bool {
        let Some(free) = (self.capacity - usage.total).checked_sub(bytes) else { return false };
        let used = usage.by_namespace.get(namespace).unwrap_or(&0) + bytes;
        let reserved = self.capacity / 4;
        used <= reserved / RESERVED_SHARES || used <= free.saturating_sub(reserved)
    }
}

impl Reservation {
    /// Grows the reservation to at least `bytes`. Returns `false` if the namespace has used up its share.
    pub(super) fn grow_to(&mut self, bytes: u64) -> bool {
        let more @ 1.. = bytes.saturating_sub(self.bytes) else { return true };
        let mut usage = self.budget.usage.lock();
        if !self.budget.allows(&usage, &self.namespace, more) {
            return false;
        }
        usage.total += more;
        *usage.by_namespace.entry(Arc::clone(&self.namespace)).or_default() += more;
        self.bytes = bytes;
        true
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes == 0 {
            return;
        }
        let mut usage = self.budget.usage.lock();
        usage.total -= self.bytes;
        match usage.by_namespace.get_mut(&self.namespace) {
            Some(used) if *used > self.bytes => *used -= self.bytes,
            _ => drop(usage.by_namespace.remove(&self.namespace)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAPACITY: u64 = 256 * 100;

    /// Reserves all that the budget gives to a namespace.
    fn fill(budget: &Arc<Budget>, namespace: impl ToString) -> Reservation {
        let mut reservation = budget.reservation(&namespace.to_string().into());
        while reservation.grow_to(reservation.bytes + 10) {}
        reservation
    }

    #[test]
    fn greedy_namespaces_neither_starve_another_nor_exceed_the_capacity() {
        let budget = Budget::new(CAPACITY);
        let mut reservations: Vec<_> = (0..RESERVED_SHARES).map(|namespace| fill(&budget, namespace)).collect();
        assert_eq!(reservations[0].bytes, CAPACITY * 3 / 8);
        assert!(reservations.iter().all(|reservation| reservation.bytes >= CAPACITY / 256));
        reservations.extend((100..200).map(|namespace| fill(&budget, namespace)));
        assert_eq!(reservations.iter().map(|reservation| reservation.bytes).sum::<u64>(), CAPACITY);
        drop(reservations);
        let usage = budget.usage.lock();
        assert_eq!((usage.total, usage.by_namespace.len()), (0, 0));
    }

    #[test]
    fn busy_namespaces_converge_on_equal_shares() {
        let budget = Budget::new(CAPACITY);
        let mut reservations = [fill(&budget, 0), fill(&budget, 1)];
        for namespace in [0, 1].repeat(5) {
            reservations[namespace] = budget.reservation(&"idle".into());
            reservations[namespace] = fill(&budget, namespace);
        }
        assert!(reservations.iter().all(|reservation| reservation.bytes.abs_diff(CAPACITY / 4) <= 20));
    }
}
