//! This hash table can be iterated only in key order, so no result depends on its layout (ADR 0024).

use std::fmt;
use std::hash::{BuildHasher, Hash};

use foldhash::quality::FixedState;
use hashbrown::HashTable;

use super::SmallMap;

/// A map for long string keys, which a B-tree of 50,000 entries would compare about thirty times per lookup.
///
/// The entries are stored without gaps, and only their positions are hashed, so an empty bucket costs five bytes. The
/// seed is fixed. A tenant who crafts colliding names slows down lookups of those names only.
#[derive(Clone)]
pub struct Table<K, V> {
    entries: Vec<(K, V)>,
    positions: HashTable<u32>,
}

fn hash(key: &impl Hash) -> u64 {
    FixedState::default().hash_one(key)
}

impl<K: Ord + Hash, V> Table<K, V> {
    fn position(&self, hash: u64, key: &K) -> Option<usize> {
        self.positions.find(hash, |at| self.entries[*at as usize].0 == *key).map(|at| *at as usize)
    }

    /// Adds an entry whose key is absent, and returns its position.
    fn push(&mut self, key_hash: u64, key: K, value: V) -> usize {
        let at = self.entries.len();
        if at == self.entries.capacity() {
            self.entries.reserve_exact(at / 4 + 1);
        }
        self.entries.push((key, value));
        let position = u32::try_from(at).expect("2^32 entries do not fit into memory");
        self.positions.insert_unique(key_hash, position, |at| hash(&self.entries[*at as usize].0));
        at
    }

    /// Returns the value of `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.position(hash(key), key).map(|at| &self.entries[at].1)
    }

    /// Returns the stored key that equals `key`.
    pub fn key(&self, key: &K) -> Option<&K> {
        self.position(hash(key), key).map(|at| &self.entries[at].0)
    }

    /// Returns the value of `key` mutably.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.position(hash(key), key).map(|at| &mut self.entries[at].1)
    }

    /// Returns whether `key` is present.
    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let hash = hash(&key);
        if let Some(at) = self.position(hash, &key) {
            return Some(std::mem::replace(&mut self.entries[at].1, value));
        }
        self.push(hash, key, value);
        None
    }

    /// Removes `key` and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let found = self.positions.find_entry(hash(key), |at| self.entries[*at as usize].0 == *key);
        let (at, _) = found.ok()?.remove();
        let (_, value) = self.entries.swap_remove(at as usize);
        let last = self.entries.len();
        if let Some((moved, _)) = self.entries.get(at as usize)
            && let Some(position) = self.positions.find_mut(hash(moved), |position| *position as usize == last)
        {
            *position = at;
        }
        if last + 16 < self.entries.capacity() / 2 {
            self.entries.shrink_to(last + last / 4);
        }
        Some(value)
    }

    /// Inserts or removes a value, and returns the previous one.
    pub fn set(&mut self, key: &K, value: Option<V>) -> Option<V>
    where
        K: Clone,
    {
        match value {
            Some(value) => self.insert(key.clone(), value),
            None => self.remove(key),
        }
    }

    /// Returns the value of `key`, inserting the default if it is absent.
    pub fn or_default(&mut self, key: &K) -> &mut V
    where
        K: Clone,
        V: Default,
    {
        let hash = hash(key);
        let at = self.position(hash, key).unwrap_or_else(|| self.push(hash, key.clone(), V::default()));
        &mut self.entries[at].1
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns all entries in key order. Sorts on every call.
    pub fn sorted(&self) -> Vec<(&K, &V)> {
        let mut all: Vec<_> = self.entries.iter().map(|(key, value)| (key, value)).collect();
        // Entries are mostly inserted in sorted runs, which the stable sort merges.
        all.sort_by_key(|(key, _)| *key);
        all
    }
}

impl<K: Ord + Hash, I: Ord, V> Table<K, SmallMap<I, V>> {
    /// Removes `inner` from the map at `key`, and the map itself if that leaves it empty.
    pub fn remove_nested(&mut self, key: &K, inner: &I) {
        let Some(map) = self.get_mut(key) else { return };
        map.remove(inner);
        if map.is_empty() {
            self.remove(key);
        }
    }
}

impl<K: Ord + Hash + Clone, I: Ord + Clone> Table<K, SmallMap<I, u32>> {
    /// Increments or decrements a counter. One that reaches zero is removed.
    pub(crate) fn count(&mut self, key: &K, inner: &I, add: bool) {
        let number = self.or_default(key).or_default(inner.clone());
        *number = if add { *number + 1 } else { number.saturating_sub(1) };
        if *number == 0 {
            self.remove_nested(key, inner);
        }
    }
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Table<K, V> {
        Table { entries: Vec::new(), positions: HashTable::new() }
    }
}

impl<K: Ord + Hash + fmt::Debug, V: fmt::Debug> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.sorted()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_a_btree_map(steps in prop::collection::vec((0..80u8, any::<bool>()), 0..300)) {
            let (mut table, mut tree) = (Table::default(), BTreeMap::new());
            let removals = (0..80).map(|key| (key, false));
            for (number, (key, put)) in steps.into_iter().chain(removals).enumerate() {
                let old = if put { tree.insert(key, number) } else { tree.remove(&key) };
                prop_assert_eq!(table.set(&key, put.then_some(number)), old);
                prop_assert!(table.sorted().into_iter().eq(tree.iter()));
                prop_assert!(tree.iter().all(|(key, value)| table.get(key) == Some(value)));
            }
        }
    }

    #[test]
    fn similar_names_hash_evenly() {
        let mut places = [0u32; 1 << 12];
        for number in 0..40_960 {
            let hash = FixedState::default().hash_one((format!("team-{}", number / 10), format!("app-{number}")));
            places[usize::try_from(hash % (1 << 12)).unwrap()] += 1;
        }
        // The mean is ten per bucket.
        assert!(places.iter().all(|count| *count < 50), "{:?}", places.iter().max());
        assert!(places.iter().filter(|count| **count == 0).count() < 10);
    }

    #[test]
    fn iteration_ignores_insertion_order() {
        let (mut up, mut down) = (Table::default(), Table::default());
        for key in 0..1_000 {
            up.insert(key, ());
            down.insert(999 - key, ());
        }
        down.insert(1_000, ());
        down.remove(&1_000);
        assert!(up.sorted().is_sorted(), "by key");
        assert_eq!(up.sorted(), down.sorted(), "the same keys show the same");
        assert_eq!(format!("{up:?}"), format!("{down:?}"), "in messages too");
    }
}
