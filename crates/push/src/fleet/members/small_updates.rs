//! Keeps copies of small encoded updates side by side.
//!
//! After a failover, each of thousands of sessions reads the updates of thousands of sets. In the sets' own caches they
//! are scattered over the heap, and cache misses then take most of the leader's CPU time.

use super::{EncodedUpdate, MemberSet, MemberSets, UpdateBuffer, UpdateSize};

/// The largest update that is kept, in bytes.
const MAX_UPDATE: usize = 512;
/// The most bytes that are kept. A fleet with few sets keeps [`MAX_UPDATE`] for each.
const MAX_BYTES: usize = 4 << 20;

/// Identifies an update to the current state of a set.
#[derive(Clone, Copy)]
struct Key {
    id: u32,
    /// Whether it is for an agent that has the previous state, rather than an unknown one.
    from_previous: bool,
    named: bool,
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
    fn get(&self, key: Key) -> Option<(&[u8], UpdateSize)> {
        let entry = self.entries.get(key.id as usize)?[key.variant()];
        if entry.length == 0 {
            return None;
        }
        let bytes = &self.bytes[entry.offset as usize..][..entry.length.into()];
        Some((bytes, UpdateSize { full: entry.full, items: entry.items.into() }))
    }

    /// Keeps an update if it is small. `sets` is the number of set IDs. When there is no room, all others are dropped.
    fn insert(&mut self, key: Key, update: &EncodedUpdate, sets: usize) {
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

impl MemberSets {
    /// Appends the result of [`MemberSet::encode_update`] to `buffer`. Returns `false` if the set is too large.
    pub fn append_update(&self, set: &MemberSet, from: Option<u64>, named: bool, buffer: &mut UpdateBuffer) -> bool {
        let mut small = self.small_updates.borrow_mut();
        let is_common = from.is_none() || from == set.previous;
        let key = (is_common && buffer.may_copy()).then_some(Key { id: set.id, from_previous: from.is_some(), named });
        if let Some((bytes, size)) = key.and_then(|key| small.get(key)) {
            buffer.copy(bytes, size);
            return true;
        }

        let Some(update) = set.encode_update(from, named) else { return false };
        if let Some(key) = key {
            small.insert(key, &update, self.sets.len());
        }
        buffer.share(update.bytes, update.size);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::limits::Sizes;

    #[test]
    fn a_copied_update_equals_the_encoded_one_while_sets_change_grow_and_reuse_ids() {
        let mut sets = MemberSets { sizes: Sizes { tombstones: 1, ..Sizes::default() }, ..MemberSets::default() };
        for step in 0..300_u64 {
            let members = (step % 3..step % 47).map(|n| Arc::from(format!("10.0.0.{n}:80")));
            sets.set((step % 7).to_string().into(), (step % 5 > 0).then(|| members.collect()), 1);

            for (_, set) in sets.iter() {
                let bases = set.earlier_versions().map(Some).chain([None]);
                for (from, named) in bases.flat_map(|from| [(from, false), (from, true)]) {
                    let mut buffer = UpdateBuffer::default();
                    assert!(sets.append_update(set, from, named, &mut buffer));
                    assert!(sets.append_update(set, from, named, &mut buffer));

                    let update = set.encode_update(from, named).unwrap();
                    assert_eq!(buffer.part(0..buffer.bytes()), update.bytes.repeat(2));
                    assert_eq!(buffer.size().items, 2 * update.size.items);
                }
            }
        }
    }
}
