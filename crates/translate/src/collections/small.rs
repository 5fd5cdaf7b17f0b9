//! These ordered collections use little memory for one or two entries and still scale to many.
//!
//! A B-tree node allocates room for eleven entries, but most hosts have one claim and most Services one reader.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;

/// The length at which the vector becomes a tree, because inserting into a vector takes linear time.
const VEC_LEN_MAX: usize = 16;

/// An ordered map that is a sorted vector while it is small.
#[derive(Clone)]
pub enum SmallMap<K, V> {
    /// Entries sorted by key, without spare capacity.
    Vec(Vec<(K, V)>),
    /// A tree, which is kept until the map is empty.
    Tree(Box<BTreeMap<K, V>>),
}

/// An ordered set built on [`SmallMap`].
pub type SmallSet<T> = SmallMap<T, ()>;

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> SmallMap<K, V> {
        SmallMap::Vec(Vec::new())
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    fn search<Q: Ord + ?Sized>(entries: &[(K, V)], key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        entries.binary_search_by(|(known, _)| known.borrow().cmp(key))
    }

    /// Returns the value of `key`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match self {
            SmallMap::Vec(entries) => Self::search(entries, key).ok().map(|at| &entries[at].1),
            SmallMap::Tree(tree) => tree.get(key),
        }
    }

    /// Returns the value of `key` mutably.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        match self {
            SmallMap::Vec(entries) => Self::search(entries, key).ok().map(|at| &mut entries[at].1),
            SmallMap::Tree(tree) => tree.get_mut(key),
        }
    }

    /// Returns whether `key` is present.
    pub fn contains<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Returns the value of `key`, inserting the result of `make` if it is absent.
    pub fn or_insert_with(&mut self, key: K, make: impl FnOnce() -> V) -> &mut V {
        self.grow();
        match self {
            SmallMap::Vec(entries) => {
                let at = match Self::search(entries, &key) {
                    Ok(at) => at,
                    Err(at) => {
                        // Most maps keep one entry, so amortized growth would waste memory.
                        entries.reserve_exact(1);
                        entries.insert(at, (key, make()));
                        at
                    }
                };
                &mut entries[at].1
            }
            SmallMap::Tree(tree) => tree.entry(key).or_insert_with(make),
        }
    }

    /// Returns the value of `key`, inserting the default if it is absent.
    pub fn or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.or_insert_with(key, V::default)
    }

    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let mut value = Some(value);
        let new = self.or_insert_with(key, || value.take().expect("made once"));
        value.map(|value| std::mem::replace(new, value))
    }

    /// Removes `key` and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            SmallMap::Vec(entries) => {
                let removed = Self::search(entries, key).ok().map(|at| entries.remove(at).1);
                entries.shrink_to_fit();
                removed
            }
            SmallMap::Tree(tree) => {
                let removed = tree.remove(key);
                if tree.is_empty() {
                    *self = SmallMap::default();
                }
                removed
            }
        }
    }

    fn grow(&mut self) {
        if let SmallMap::Vec(entries) = self
            && entries.len() >= VEC_LEN_MAX
        {
            *self = SmallMap::Tree(Box::new(std::mem::take(entries).into_iter().collect()));
        }
    }

    /// Returns whether the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        let (few, many) = match self {
            SmallMap::Vec(entries) => (Some(entries.iter()), None),
            SmallMap::Tree(tree) => (None, Some(tree.iter())),
        };
        few.into_iter().flatten().map(|(key, value)| (key, value)).chain(many.into_iter().flatten())
    }

    /// Iterates over the entries in key order, with mutable values.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        let (few, many) = match self {
            SmallMap::Vec(entries) => (Some(entries.iter_mut()), None),
            SmallMap::Tree(tree) => (None, Some(tree.iter_mut())),
        };
        few.into_iter().flatten().map(|(key, value)| (&*key, value)).chain(many.into_iter().flatten())
    }

    /// Iterates over the keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the entry with the smallest key.
    pub fn first(&self) -> Option<(&K, &V)> {
        match self {
            SmallMap::Vec(entries) => entries.first().map(|(key, value)| (key, value)),
            SmallMap::Tree(tree) => tree.first_key_value(),
        }
    }
}

impl<K: Ord, I: Ord, V> SmallMap<K, SmallMap<I, V>> {
    /// Removes `inner` from the map at `key`, and the map itself if that leaves it empty.
    pub fn remove_nested(&mut self, key: &K, inner: &I) {
        let Some(map) = self.get_mut(key) else { return };
        map.remove(inner);
        if map.is_empty() {
            self.remove(key);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SmallMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> SmallMap<K, V> {
        let mut map = SmallMap::default();
        entries.into_iter().for_each(|(key, value)| drop(map.insert(key, value)));
        map
    }
}

impl<K: Ord, V: PartialEq> PartialEq for SmallMap<K, V> {
    fn eq(&self, other: &SmallMap<K, V>) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Ord, V: Eq> Eq for SmallMap<K, V> {}

impl<K: Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for SmallMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn behaves_like_a_btree_map(steps in prop::collection::vec((0..40u8, any::<bool>()), 0..300)) {
            let (mut map, mut tree) = (SmallMap::default(), BTreeMap::new());
            for (number, (key, put)) in steps.into_iter().enumerate() {
                let old = if put { (map.insert(key, number), tree.insert(key, number)) } else { (map.remove(&key), tree.remove(&key)) };
                prop_assert_eq!(old.0, old.1);
                prop_assert!(map.iter().eq(tree.iter()), "in the same order");
                prop_assert_eq!(map.first(), tree.first_key_value());
                prop_assert_eq!(map.is_empty(), tree.is_empty());
                let rebuilt: SmallMap<u8, usize> = tree.clone().into_iter().collect();
                prop_assert_eq!(&map, &rebuilt, "however it came to be");
                for key in 0..40 {
                    prop_assert_eq!(map.get(&key), tree.get(&key));
                }
            }
        }
    }
}
