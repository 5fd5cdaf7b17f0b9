//! This hash table can be iterated only in key order, so no result depends on its layout (ADR 0024).

use std::collections::HashMap;
use std::fmt;
use std::hash::Hash;

use foldhash::quality::FixedState;

use super::SmallMap;

/// A map for long string keys, which a B-tree of 50,000 entries would compare about thirty times per lookup.
///
/// The seed is fixed. A tenant who crafts colliding names slows down lookups of those names only.
#[derive(Clone)]
pub(crate) struct Table<K, V>(HashMap<K, V, FixedState>);

impl<K: Ord + Hash, V> Table<K, V> {
    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.0.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.0.get_mut(key)
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.0.insert(key, value)
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.0.remove(key)
    }

    /// Inserts or removes a value, and returns the previous one.
    pub(crate) fn set(&mut self, key: &K, value: Option<V>) -> Option<V>
    where
        K: Clone,
    {
        match value {
            Some(value) => self.insert(key.clone(), value),
            None => self.remove(key),
        }
    }

    pub(crate) fn or_default(&mut self, key: &K) -> &mut V
    where
        K: Clone,
        V: Default,
    {
        self.0.entry(key.clone()).or_default()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns all entries in key order. Sorts on every call.
    pub(crate) fn sorted(&self) -> Vec<(&K, &V)> {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_unstable_by_key(|(key, _)| *key);
        all
    }
}

impl<K: Ord + Hash, I: Ord, V> Table<K, SmallMap<I, V>> {
    /// Removes `inner` from the map at `key`, and the map itself if that leaves it empty.
    pub(crate) fn remove_nested(&mut self, key: &K, inner: &I) {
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
        Table(HashMap::default())
    }
}

impl<K: Ord + Hash + fmt::Debug, V: fmt::Debug> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.sorted()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::hash::BuildHasher;

    use super::*;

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
