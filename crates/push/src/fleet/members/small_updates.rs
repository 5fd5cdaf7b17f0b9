//! Keeps copies of small encoded updates side by side.
//!
//! After a failover, each of thousands of sessions reads the updates of thousands of sets. In the sets' own caches they
//! are scattered over the heap, and cache misses then take most of the leader's CPU time.

use super::{EncodedUpdate, UpdateSize};

/// The largest update that is kept, in bytes.
const MAX_UPDATE: usize = 512;
/// The most bytes that are kept. A fleet with few sets keeps [`MAX_UPDATE`] for each.
const MAX_BYTES: usize = 4 << 20;

/// Identifies an update to the current state of a set.
#[derive(Clone, Copy)]
pub(super) struct Key {
    pub(super) id: u32,
    /// Whether it is for an agent that has the previous state, rather than an unknown one.
    pub(super) from_previous: bool,
    pub(super) named: bool,
}

impl Key {
    fn variant(self) -> usize {
        2 * usize::from(self.from_previous) + usize::from(self.named)
    }
}

/// The position and size of an update. Its length is 0 if there is none.
#[derive(Clone, Copy, Default)]
struct Entry {
    offset: u32,
    length: u16,
    items: u8,
    full: bool,
}

#[derive(Default)]
pub(super) struct SmallUpdates {
    /// Indexed by set ID and [`Key::variant`].
    entries: Vec<[Entry; 4]>,
    bytes: Vec<u8>,
}

impl SmallUpdates {
    pub(super) fn get(&self, key: Key) -> Option<(&[u8], UpdateSize)> {
        let entry = self.entries.get(key.id as usize)?[key.variant()];
        if entry.length == 0 {
            return None;
        }
        let bytes = &self.bytes[entry.offset as usize..][..entry.length.into()];
        Some((bytes, UpdateSize { full: entry.full, items: entry.items.into() }))
    }

    /// Keeps an update if it is small. `sets` is the number of set IDs. When there is no room, all others are dropped.
    pub(super) fn insert(&mut self, key: Key, update: &EncodedUpdate, sets: usize) {
        let length = update.bytes.len();
        let Ok(items) = u8::try_from(update.size.items) else { return };
        if length > MAX_UPDATE {
            return;
        }

        if self.bytes.len() + length > MAX_BYTES.min(sets * MAX_UPDATE) {
            self.entries.clear();
            self.bytes.clear();
        }
        self.entries.resize(sets, Default::default());

        let entry = Entry { offset: self.bytes.len() as u32, length: length as u16, items, full: update.size.full };
        self.entries[key.id as usize][key.variant()] = entry;
        self.bytes.extend_from_slice(&update.bytes);
    }

    /// Drops the updates of a set that has changed.
    pub(super) fn remove(&mut self, id: usize) {
        if let Some(entries) = self.entries.get_mut(id) {
            *entries = Default::default();
        }
    }
}
