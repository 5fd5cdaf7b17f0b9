//! The engine indexes which units read each key.

use std::sync::Arc;

use super::Engine;
use crate::collections::SmallSet;
use crate::stages::{Key, Unit};

impl Engine {
    /// Updates the reads of a unit that does not belong to an Ingress, or drops them if it no longer `exists`.
    pub(super) fn declare_while(&mut self, unit: &Unit, exists: bool) {
        let mut keys = if exists { unit.declared_reads(&self.cluster, &self.stages) } else { Vec::new() };
        keys.retain(|key| key.is_indexed_for(unit));
        if !keys.is_empty() {
            self.declare(unit, keys);
        } else if self.unit_reads.contains_key(unit) {
            self.declare(unit, keys);
            self.unit_reads.remove(unit);
        }
    }

    /// Returns the units that the index lists for a key.
    pub(super) fn readers_of<'a>(&'a self, key: &Key) -> impl Iterator<Item = &'a Unit> + use<'a> {
        self.readers.get(key).into_iter().flat_map(SmallSet::keys)
    }

    /// Replaces the reads of a unit. An on-demand unit is queued when it gains its first reader or loses its last.
    pub(super) fn declare(&mut self, unit: &Unit, mut keys: Vec<Key>) {
        keys.retain(|key| key.is_indexed_for(unit));
        if **self.reads(unit) == *keys {
            return;
        }
        // Most units of a kind read the same class or Gateway, and then share one list.
        let other = keys.first().and_then(|key| self.readers.get(key)?.first()).map(|(other, ())| other.clone());
        let shared = other.map(|other| Arc::clone(self.reads(&other))).filter(|reads| **reads == *keys);
        let keys = shared.unwrap_or_else(|| keys.into());
        let old = std::mem::replace(self.reads(unit), Arc::clone(&keys));
        self.note_references(&old);
        self.note_references(&keys);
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
            let is_first = units.is_empty();
            units.insert(unit.clone(), ());
            if is_first {
                self.queue.extend(key.source());
            }
        }
    }
}
