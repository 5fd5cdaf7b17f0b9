//! Stops a preview before it exhausts the memory of the leader, and returns the preview's memory to the kernel.

use std::cell::Cell;

/// The steps between two measurements. A preview with fewer steps needs too little memory to be refused.
const STEPS_PER_CHECK: u64 = 256;

/// The guard of one preview. Drop it last.
#[derive(Debug)]
pub(crate) struct MemoryGuard {
    /// `None` if the process has no known limit.
    resident_max: Option<u64>,
    steps: Cell<u64>,
    is_exceeded: Cell<bool>,
}

impl MemoryGuard {
    /// Creates a guard that leaves an eighth of `limit` to the pipeline and to the work between two measurements.
    pub(crate) fn new(limit: Option<u64>) -> MemoryGuard {
        MemoryGuard {
            resident_max: limit.map(|limit| limit / 8 * 7),
            steps: Cell::new(0),
            is_exceeded: Cell::new(false),
        }
    }

    /// Counts a step of work, and returns whether the preview may continue. A refusal is final.
    pub(super) fn step(&self) -> bool {
        self.steps.update(|steps| steps + 1);
        let is_due = self.steps.get().is_multiple_of(STEPS_PER_CHECK) && !self.is_exceeded.get();
        if is_due && self.is_above_maximum() {
            // Memory that is free but still resident must not count.
            mimalloc::collect(true);
            self.is_exceeded.set(self.is_above_maximum());
        }
        !self.is_exceeded.get()
    }

    fn is_above_maximum(&self) -> bool {
        let usage = process::usage::resident_bytes().zip(self.resident_max);
        usage.is_some_and(|(used, most)| used.unsigned_abs() > most)
    }
}

impl Drop for MemoryGuard {
    fn drop(&mut self) {
        mimalloc::collect(true);
    }
}
