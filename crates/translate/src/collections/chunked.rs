//! This ordered map shares its entries with its copies, so that a copy of the engine is cheap (ADR 0002).

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

/// The length at which a chunk is split.
const CHUNK_LEN_MAX: usize = 128;

type Chunk<K, V> = Arc<Vec<(K, V)>>;

/// A sorted list in chunks, none of which is empty. A write to a shared map copies the list of chunks and one chunk.
#[derive(Clone)]
pub(crate) struct ChunkedMap<K, V>(Arc<Vec<Chunk<K, V>>>);

impl<K, V> ChunkedMap<K, V> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over the entries in key order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.0.iter().flat_map(|chunk| chunk.iter()).map(|(key, value)| (key, value))
    }

    pub(crate) fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Ord + Clone, V: Clone> ChunkedMap<K, V> {
    /// Returns the chunk for a key, and the position in that chunk as a binary search does.
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let chunk = self.0.partition_point(|entries| entries[0].0.borrow() <= key).saturating_sub(1);
        let Some(entries) = self.0.get(chunk) else { return (0, Err(0)) };
        (chunk, entries.binary_search_by(|(known, _)| known.borrow().cmp(key)))
    }

    fn chunk_mut(&mut self, chunk: usize) -> &mut Vec<(K, V)> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.0)[chunk])
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, found) = self.search(key);
        found.ok().map(|at| &self.0[chunk][at].1)
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (chunk, found) = self.search(key);
        let at = found.ok()?;
        Some(&mut self.chunk_mut(chunk)[at].1)
    }

    /// Returns the value of `key`, inserting the result of `make` if it is absent.
    pub(crate) fn or_insert_with(&mut self, key: K, make: impl FnOnce() -> V) -> &mut V {
        let (chunk, found) = self.search(&key);
        let at = match found {
            Ok(at) => return &mut self.chunk_mut(chunk)[at].1,
            Err(at) => at,
        };

        if self.is_empty() {
            Arc::make_mut(&mut self.0).push(Arc::default());
        }
        let entries = self.chunk_mut(chunk);
        entries.insert(at, (key, make()));
        if entries.len() < CHUNK_LEN_MAX {
            return &mut self.chunk_mut(chunk)[at].1;
        }

        let half = CHUNK_LEN_MAX / 2;
        let second = entries.split_off(half);
        entries.shrink_to_fit();
        Arc::make_mut(&mut self.0).insert(chunk + 1, Arc::new(second));
        &mut self.chunk_mut(chunk + at / half)[at % half].1
    }

    /// Inserts a value, unless the key is present.
    pub(crate) fn insert_new(&mut self, key: K, value: V) {
        self.or_insert_with(key, || value);
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (chunk, found) = self.search(key);
        let at = found.ok()?;
        let entries = self.chunk_mut(chunk);
        let (_, value) = entries.remove(at);

        if entries.is_empty() {
            Arc::make_mut(&mut self.0).remove(chunk);
        } else if entries.len() < entries.capacity() / 4 {
            entries.shrink_to_fit();
        }
        Some(value)
    }

    pub(crate) fn pop_last(&mut self) -> Option<(K, V)> {
        let key = self.keys().next_back()?.clone();
        let value = self.remove(&key)?;
        Some((key, value))
    }

    /// Iterates over the keys that are not less than `first`, in order.
    pub(crate) fn keys_from(&self, first: &K) -> impl Iterator<Item = &K> + use<'_, K, V> {
        let (chunk, Ok(at) | Err(at)) = self.search(first);
        self.0[chunk..].iter().flat_map(|entries| entries.iter()).skip(at).map(|(key, _)| key)
    }

    /// Iterates over the entries in key order, with mutable values.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        let chunks = Arc::make_mut(&mut self.0).iter_mut();
        chunks.flat_map(|chunk| Arc::make_mut(chunk).iter_mut()).map(|(key, value)| (&*key, value))
    }
}

impl<K, V> Default for ChunkedMap<K, V> {
    fn default() -> ChunkedMap<K, V> {
        ChunkedMap(Arc::default())
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for ChunkedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use testkit::Rng;

    use super::*;

    #[test]
    fn a_map_and_its_copies_behave_like_separate_btree_maps() {
        let mut rng = Rng::new(1);
        let mut pairs = vec![(ChunkedMap::default(), BTreeMap::new()); 2];
        for step in 0..12_000 {
            let which = rng.index(2);
            if step % 1_000 == 500 {
                pairs[1 - which] = pairs[which].clone();
            }

            // The maps grow to several chunks, and are then emptied.
            let (map, tree) = &mut pairs[which];
            let key = rng.index(1_000);
            match rng.index(if step < 8_000 { 6 } else { 2 }) {
                0 => assert_eq!(map.remove(&key), tree.remove(&key)),
                1 if step < 8_000 => {
                    assert_eq!(map.get_mut(&key).map(std::mem::take), tree.get_mut(&key).map(std::mem::take));
                }
                1 => assert_eq!(map.pop_last(), tree.pop_last()),
                _ => assert_eq!(map.or_insert_with(key, || step), tree.entry(key).or_insert(step)),
            }

            assert_eq!(map.get(&key), tree.get(&key));
            if step % 100 == 0 {
                assert!(map.iter_mut().eq(tree.iter_mut()));
                assert!(map.keys_from(&key).eq(tree.range(key..).map(|(key, _)| key)));
                assert!(pairs.iter().all(|(map, tree)| map.iter().eq(tree.iter())));
            }
        }
        assert!(pairs.iter().all(|(map, _)| map.is_empty()));
    }
}
