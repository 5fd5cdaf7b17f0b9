//! These ordered collections use little memory for one or two entries and still scale to many.
//!
//! A B-tree node allocates room for eleven entries, but most hosts have one claim and most Services one reader.

use std::borrow::Borrow;
use std::fmt;

use super::ChunkedMap;

/// The length above which the slice becomes a tree, because inserting into a slice takes linear time.
const SLICE_LEN_MAX: usize = 16;

/// An ordered map that stores a single entry inline, and is a sorted slice while it is small.
#[derive(Clone)]
pub struct SmallMap<K, V>(Entries<K, V>);

#[derive(Clone)]
enum Entries<K, V> {
    One((K, V)),
    /// Sorted by key.
    Few(Box<[(K, V)]>),
    /// Kept until the map is empty.
    Tree(ChunkedMap<K, V>),
}

/// An ordered set built on [`SmallMap`].
pub type SmallSet<T> = SmallMap<T, ()>;

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> SmallMap<K, V> {
        SmallMap(Entries::Few(Box::default()))
    }
}

impl<K: Ord + Clone, V: Clone> SmallMap<K, V> {
    fn search<Q: Ord + ?Sized>(entries: &[(K, V)], key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        entries.binary_search_by(|(known, _)| known.borrow().cmp(key))
    }

    /// Returns the entries as a slice, or else as a tree.
    fn entries(&self) -> Result<&[(K, V)], &ChunkedMap<K, V>> {
        match &self.0 {
            Entries::One(entry) => Ok(std::slice::from_ref(entry)),
            Entries::Few(entries) => Ok(entries),
            Entries::Tree(tree) => Err(tree),
        }
    }

    fn entries_mut(&mut self) -> Result<&mut [(K, V)], &mut ChunkedMap<K, V>> {
        match &mut self.0 {
            Entries::One(entry) => Ok(std::slice::from_mut(entry)),
            Entries::Few(entries) => Ok(entries),
            Entries::Tree(tree) => Err(tree),
        }
    }

    /// Changes the entries as a sorted vector, and stores them in the form that suits their number.
    fn edit<T>(&mut self, change: impl FnOnce(&mut Vec<(K, V)>) -> T) -> T {
        let mut entries = match std::mem::take(self).0 {
            Entries::One(entry) => vec![entry],
            Entries::Few(entries) => entries.into_vec(),
            Entries::Tree(tree) => tree.iter().map(|(key, value)| (key.clone(), value.clone())).collect(),
        };
        let result = change(&mut entries);
        self.0 = match <[_; 1]>::try_from(entries) {
            Ok([entry]) => Entries::One(entry),
            Err(entries) if entries.len() <= SLICE_LEN_MAX => Entries::Few(entries.into()),
            Err(entries) => {
                let mut tree = ChunkedMap::default();
                for (key, value) in entries {
                    tree.insert_new(key, value);
                }
                Entries::Tree(tree)
            }
        };
        result
    }

    /// Returns the value of `key`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match self.entries() {
            Ok(entries) => Self::search(entries, key).ok().map(|at| &entries[at].1),
            Err(tree) => tree.get(key),
        }
    }

    /// Returns the value of `key` mutably.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        match self.entries_mut() {
            Ok(entries) => Self::search(entries, key).ok().map(|at| &mut entries[at].1),
            Err(tree) => tree.get_mut(key),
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
        let found = self.entries().ok().map(|entries| Self::search(entries, &key));
        let at = match found {
            None => return self.entries_mut().err().expect("it is a tree").or_insert_with(key, make),
            Some(Ok(at)) => at,
            Some(Err(at)) if self.is_empty() => {
                self.0 = Entries::One((key, make()));
                at
            }
            Some(Err(at)) => {
                self.edit(|entries| {
                    entries.reserve_exact(1);
                    entries.insert(at, (key, make()));
                });
                at
            }
        };
        self.iter_mut().nth(at).expect("it was found or inserted there").1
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
        match self.entries_mut() {
            Ok(entries) => {
                let at = Self::search(entries, key).ok()?;
                Some(self.edit(|entries| entries.remove(at).1))
            }
            Err(tree) => {
                let removed = tree.remove(key);
                if tree.is_empty() {
                    *self = SmallMap::default();
                }
                removed
            }
        }
    }

    /// Returns whether the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.entries().is_ok_and(<[_]>::is_empty)
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        let few = self.entries().ok();
        let many = self.entries().err();
        few.into_iter().flatten().map(|(key, value)| (key, value)).chain(many.into_iter().flat_map(ChunkedMap::iter))
    }

    /// Iterates over the entries in key order, with mutable values.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        let (few, many) = match self.entries_mut() {
            Ok(entries) => (Some(entries), None),
            Err(tree) => (None, Some(tree)),
        };
        few.into_iter()
            .flatten()
            .map(|(key, value)| (&*key, value))
            .chain(many.into_iter().flat_map(ChunkedMap::iter_mut))
    }

    /// Iterates over the keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Iterates over the keys from `first` on, in order.
    pub fn keys_from(&self, first: K) -> impl Iterator<Item = &K> {
        let few = self.entries().ok().map(|entries| &entries[entries.partition_point(|(key, _)| *key < first)..]);
        let many = self.entries().err().map(|tree| tree.keys_from(&first));
        few.into_iter().flatten().map(|(key, _)| key).chain(many.into_iter().flatten())
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the entry with the smallest key.
    pub fn first(&self) -> Option<(&K, &V)> {
        match self.entries() {
            Ok(entries) => entries.first().map(|(key, value)| (key, value)),
            Err(tree) => tree.iter().next(),
        }
    }
}

impl<K: Ord + Clone, I: Ord + Clone, V: Clone> SmallMap<K, SmallMap<I, V>> {
    /// Removes `inner` from the map at `key`, and the map itself if that leaves it empty.
    pub fn remove_nested(&mut self, key: &K, inner: &I) {
        let Some(map) = self.get_mut(key) else { return };
        map.remove(inner);
        if map.is_empty() {
            self.remove(key);
        }
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SmallMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> SmallMap<K, V> {
        let mut map = SmallMap::default();
        entries.into_iter().for_each(|(key, value)| drop(map.insert(key, value)));
        map
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for SmallMap<K, V> {
    fn eq(&self, other: &SmallMap<K, V>) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for SmallMap<K, V> {}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for SmallMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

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
