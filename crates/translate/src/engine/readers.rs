//! The engine indexes which units read each key.

use super::Engine;
use crate::stages::{Key, Unit};

impl Engine {
    /// Updates the reads of a unit that does not belong to an Ingress, or drops them if it no longer `exists`.
    pub(super) fn declare_while(&mut self, unit: &Unit, exists: bool) {
        let declared_reads = if exists { unit.declared_reads(&self.cluster, &self.stages) } else { Vec::new() };
        self.declare(unit, declared_reads);
        if !exists {
            self.unit_reads.remove(unit);
        }
    }

    /// Replaces the reads of a unit. An on-demand unit is queued when it gains its first reader or loses its last.
    pub(super) fn declare(&mut self, unit: &Unit, mut keys: Vec<Key>) {
        keys.retain(|key| key.is_indexed_for(unit));
        let reads = self.reads(unit);
        if **reads == *keys {
            return;
        }
        let old = std::mem::replace(reads, keys.as_slice().into());
        for key in old.iter().filter(|key| keys.binary_search(key).is_err()) {
            if let Some(units) = self.readers.get_mut(key) {
                units.remove(unit);
                if units.is_empty() {
                    self.readers.remove(key);
                    self.queue.extend(key.source());
                }
            }
        }
        for key in keys.iter().filter(|key| old.binary_search(key).is_err()) {
            let units = self.readers.or_default(key);
            if units.is_empty() {
                self.queue.extend(key.source());
            }
            units.insert(unit.clone(), ());
        }
    }
}
