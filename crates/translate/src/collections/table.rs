//! This hash table can be iterated only in key order, so no result depends on its layout (ADR 0002).

use std::fmt;
use std::hash::Hash;

use foldhash::quality::FixedState;
use indexmap::IndexMap;

use super::SmallMap;

/// A map for long string keys, which a B-tree of 50,000 entries would compare about thirty times per lookup.
///
/// The seed is fixed. A tenant who crafts colliding names slows down lookups of those names only.
#[derive(Clone)]
pub struct Table<K, V>(IndexMap<K, V, FixedState>);

impl<K: Ord + Hash, V> Table<K, V> {
    /// Returns the value of `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.0.get(key)
    }

    /// Returns the stored key that equals `key`.
    pub fn key(&self, key: &K) -> Option<&K> {
        self.0.get_key_value(key).map(|(key, _)| key)
    }

    /// Returns the value of `key` mutably.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.0.get_mut(key)
    }

    /// Returns whether `key` is present.
    pub fn contains_key(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.0.insert(key, value)
    }

    /// Removes `key` and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.0.swap_remove(key)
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
        self.0.entry(key.clone()).or_default()
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns all entries in key order. Sorts on every call.
    pub fn sorted(&self) -> Vec<(&K, &V)> {
        let mut all: Vec<_> = self.0.iter().collect();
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
        Table(IndexMap::default())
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
    use std::hash::BuildHasher;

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
