//! This hash table can be iterated only in key order, so no result depends on its layout (ADR 0002).

use std::fmt;
use std::hash::Hash;
use std::sync::Arc;

use foldhash::quality::FixedState;
use indexmap::IndexMap;

use super::SmallMap;

/// A map for long string keys, which a B-tree of 50,000 entries would compare about thirty times per lookup.
///
/// The seed is fixed. A tenant who crafts colliding names slows down lookups of those names only.
///
/// A clone shares the entries. While they are shared, each table keeps its writes in an overlay. The first write after
/// the sharing ends merges the overlay.
#[derive(Clone)]
pub struct Table<K, V> {
    base: Arc<IndexMap<K, V, FixedState>>,
    /// `None` hides an entry of `base`.
    overlay: IndexMap<K, Option<V>, FixedState>,
    /// How many entries the overlay adds in total.
    growth: isize,
}

impl<K: Ord + Hash, V> Table<K, V> {
    fn entry(&self, key: &K) -> Option<(&K, &V)> {
        match self.overlay.get_key_value(key) {
            Some((key, value)) => Some((key, value.as_ref()?)),
            None => self.base.get_key_value(key),
        }
    }

    /// Returns the value of `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.entry(key).map(|(_, value)| value)
    }

    /// Returns the stored key that equals `key`.
    pub fn key(&self, key: &K) -> Option<&K> {
        self.entry(key).map(|(key, _)| key)
    }

    /// Returns whether `key` is present.
    pub fn contains_key(&self, key: &K) -> bool {
        self.entry(key).is_some()
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.base.len().saturating_add_signed(self.growth)
    }

    /// Returns whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns all entries in key order. Sorts on every call.
    pub fn sorted(&self) -> Vec<(&K, &V)> {
        let mut all = Vec::with_capacity(self.len());
        all.extend(self.base.iter().filter(|(key, _)| !self.overlay.contains_key(*key)));
        all.extend(self.overlay.iter().filter_map(|(key, value)| Some((key, value.as_ref()?))));
        // Entries are mostly inserted in sorted runs, which the stable sort merges.
        all.sort_by_key(|(key, _)| *key);
        all
    }
}

impl<K: Ord + Hash + Clone, V: Clone> Table<K, V> {
    fn is_shared(&self) -> bool {
        Arc::strong_count(&self.base) > 1
    }

    /// Returns the entries of a table that is not shared.
    fn merged(&mut self) -> &mut IndexMap<K, V, FixedState> {
        let base = Arc::make_mut(&mut self.base);
        if self.overlay.is_empty() {
            return base;
        }

        for (key, value) in std::mem::take(&mut self.overlay) {
            match value {
                Some(value) => base.insert(key, value),
                None => base.swap_remove(&key),
            };
        }
        self.growth = 0;
        base
    }

    /// Returns the place of a key in the overlay, with the current value.
    fn overlaid(&mut self, key: &K) -> &mut Option<V> {
        self.overlay.entry(key.clone()).or_insert_with(|| self.base.get(key).cloned())
    }

    /// Returns the value of `key` mutably.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        if self.is_shared() { self.overlaid(key).as_mut() } else { self.merged().get_mut(key) }
    }

    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        if !self.is_shared() {
            return self.merged().insert(key, value);
        }
        let old = self.overlaid(&key).replace(value);
        self.growth += isize::from(old.is_none());
        old
    }

    /// Removes `key` and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        if !self.is_shared() {
            return self.merged().swap_remove(key);
        }
        let old = self.overlaid(key).take();
        self.growth -= isize::from(old.is_some());
        old
    }

    /// Inserts or removes a value, and returns the previous one.
    pub fn set(&mut self, key: &K, value: Option<V>) -> Option<V> {
        match value {
            Some(value) => self.insert(key.clone(), value),
            None => self.remove(key),
        }
    }

    /// Returns the value of `key`, inserting the default if it is absent.
    pub fn or_default(&mut self, key: &K) -> &mut V
    where
        V: Default,
    {
        if !self.is_shared() {
            return self.merged().entry(key.clone()).or_default();
        }
        self.growth += isize::from(!self.contains_key(key));
        self.overlaid(key).get_or_insert_default()
    }
}

impl<K: Ord + Hash + Clone, I: Ord + Clone, V: Clone> Table<K, SmallMap<I, V>> {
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
        Table { base: Arc::default(), overlay: IndexMap::default(), growth: 0 }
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
        fn a_table_and_its_clones_behave_like_separate_btree_maps(
            steps in prop::collection::vec((0..3usize, 0..8u8, 0..12u8), 0..100)
        ) {
            let mut pairs = vec![(Table::<u8, usize>::default(), BTreeMap::new()); 3];
            for (number, (which, action, key)) in steps.into_iter().enumerate() {
                let (table, tree) = &mut pairs[which];
                match action {
                    0 => pairs[(which + 1) % 3] = pairs[which].clone(),
                    1 => pairs[which] = Default::default(),
                    2 => prop_assert_eq!(table.or_default(&key), tree.entry(key).or_default()),
                    3 => prop_assert_eq!(table.get_mut(&key).map(std::mem::take), tree.get_mut(&key).map(std::mem::take)),
                    4 => prop_assert_eq!(table.remove(&key), tree.remove(&key)),
                    _ => prop_assert_eq!(table.insert(key, number), tree.insert(key, number)),
                }
                for (table, tree) in &pairs {
                    prop_assert!(table.sorted().into_iter().eq(tree.iter()));
                    prop_assert_eq!((table.len(), table.get(&key)), (tree.len(), tree.get(&key)));
                }
            }
        }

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
