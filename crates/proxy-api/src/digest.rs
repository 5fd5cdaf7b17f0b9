//! Computes Merkle trees over resources and member sets: one leaf each, 256 buckets and one root.
//!
//! Inputs are length-prefixed, so their encoding is unambiguous. Digests do not depend on the journal format.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A BLAKE3 digest; as text 64 lower-case hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// Hashes `bytes`.
    pub fn of(bytes: &[u8]) -> Digest {
        Digest(*blake3::hash(bytes).as_bytes())
    }

    /// Returns the first 12 hexadecimal digits, for display.
    pub fn short(&self) -> String {
        self.to_string().chars().take(12).collect()
    }

    /// Converts raw bytes. Returns `None` unless there are exactly 32.
    pub fn from_slice(bytes: &[u8]) -> Option<Digest> {
        bytes.try_into().ok().map(Digest)
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&blake3::Hash::from_bytes(self.0).to_hex())
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.short())
    }
}

/// An error while parsing a digest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a digest must be 64 lowercase hexadecimal digits")]
pub struct DigestError;

impl FromStr for Digest {
    type Err = DigestError;
    fn from_str(text: &str) -> Result<Digest, DigestError> {
        let bytes = text.as_bytes();
        if bytes.len() != 64 {
            return Err(DigestError);
        }
        let digit = |b: u8| match b {
            b'0'..=b'9' => Ok(b - b'0'),
            b'a'..=b'f' => Ok(b - b'a' + 10),
            _ => Err(DigestError),
        };
        let mut out = [0; 32];
        for (i, slot) in out.iter_mut().enumerate() {
            *slot = digit(bytes[2 * i])? * 16 + digit(bytes[2 * i + 1])?;
        }
        Ok(Digest(out))
    }
}

impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Digest, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Kind and name of a resource, both opaque.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key {
    /// The kind, such as `fragment`.
    pub kind: Arc<str>,
    /// The encoded name.
    pub name: Arc<str>,
}

impl Key {
    /// Creates a key.
    pub fn new(kind: &str, name: &str) -> Key {
        Key { kind: shared_kind(kind), name: name.into() }
    }

    /// Returns the bucket index: the first byte of `blake3(kind, name)`.
    pub fn bucket(&self) -> u8 {
        hash(&[self.kind.as_bytes(), self.name.as_bytes()]).0[0]
    }
}

/// Interns common kinds to save one allocation per resource.
fn shared_kind(kind: &str) -> Arc<str> {
    static COMMON_KINDS: OnceLock<[Arc<str>; 6]> = OnceLock::new();
    let usual =
        COMMON_KINDS.get_or_init(|| ["fragment", "host", "pool", "certificate", "listener", "policy"].map(Arc::from));
    usual.iter().find(|known| ***known == *kind).map_or_else(|| kind.into(), Arc::clone)
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.name)
    }
}

/// Hashes `parts`, prefixing each with its length as a little-endian `u64`.
pub(crate) fn hash(parts: &[&[u8]]) -> Digest {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part);
    }
    Digest(*hasher.finalize().as_bytes())
}

/// Returns the leaf digest of a resource: `blake3(kind, name, blake3(body))`.
pub fn leaf(key: &Key, body: &[u8]) -> Digest {
    hash(&[key.kind.as_bytes(), key.name.as_bytes(), &Digest::of(body).0])
}

/// Returns the digest of a member set: `blake3(name, members...)`. The members must be sorted.
pub fn members<'a>(set: &str, sorted: impl IntoIterator<Item = &'a str>) -> Digest {
    let mut hasher = blake3::Hasher::new();
    let mut add = |part: &[u8]| {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part);
    };
    add(set.as_bytes());
    sorted.into_iter().for_each(|member| add(member.as_bytes()));
    Digest(*hasher.finalize().as_bytes())
}

/// The byte range of a body in a journal, with an offset below 2^40 and a length below 2^24.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Place(u64);

impl Place {
    const LEN_BITS: u32 = 24;

    /// Creates a range, or returns `None` if a value is too large.
    pub fn new(offset: u64, len: usize) -> Option<Place> {
        let len = u64::try_from(len).ok().filter(|len| *len < 1 << Place::LEN_BITS)?;
        (offset < 1 << (u64::BITS - Place::LEN_BITS)).then_some(Place((offset << Place::LEN_BITS) | len))
    }

    /// Returns the offset of the first byte.
    pub fn offset(self) -> u64 {
        self.0 >> Place::LEN_BITS
    }

    /// Returns the length in bytes.
    pub fn len(self) -> usize {
        // Below 2^24.
        (self.0 & ((1 << Place::LEN_BITS) - 1)) as usize
    }

    /// Returns whether the range is empty, which means that no location is recorded.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }
}

/// A leaf digest and where its body is.
#[derive(Clone, Debug)]
struct Leaf<K, V> {
    key: K,
    digest: Digest,
    place: V,
}

/// A Merkle tree with 256 buckets. Changed buckets and the root are rehashed lazily.
///
/// Buckets are sorted vectors, which use about half the memory of B-trees. Each leaf has a value `V` that is not
/// hashed:
/// the location of its body, or the body itself.
#[derive(Clone, Debug)]
pub struct Buckets<K, V = Place> {
    leaves: Vec<Vec<Leaf<K, V>>>,
    digests: Vec<Digest>,
    root: Digest,
    stale: Vec<u8>,
    len: usize,
}

/// A key of [`Buckets`].
pub trait Bucketed: Ord + Clone {
    /// Returns the bucket index.
    fn bucket_number(&self) -> u8;
}

impl Bucketed for Key {
    fn bucket_number(&self) -> u8 {
        self.bucket()
    }
}

impl Bucketed for Arc<str> {
    fn bucket_number(&self) -> u8 {
        hash(&[self.as_bytes()]).0[0]
    }
}

/// The tree of a configuration, with [`leaf`] digests.
pub type Tree = Buckets<Key>;

/// The tree of all member sets, with [`members`] digests keyed by set name.
pub type MemberTree = Buckets<Arc<str>>;

impl<K: Bucketed, V: Clone> Default for Buckets<K, V> {
    fn default() -> Self {
        let empty = hash(&[]);
        let digests = vec![empty; 256];
        let root = root_of(&digests);
        Buckets { leaves: vec![Vec::new(); 256], digests, root, stale: Vec::new(), len: 0 }
    }
}

/// Returns the root of the 256 bucket digests.
pub fn root_of(digests: &[Digest]) -> Digest {
    hash_all(digests)
}

/// Equivalent to [`hash`], but hashes one contiguous buffer, which is several times faster.
fn hash_all<'a>(digests: impl IntoIterator<Item = &'a Digest>) -> Digest {
    let digests = digests.into_iter();
    let mut bytes = Vec::with_capacity(digests.size_hint().0 * 40);
    for Digest(digest) in digests {
        bytes.extend_from_slice(&(digest.len() as u64).to_le_bytes());
        bytes.extend_from_slice(digest);
    }
    Digest::of(&bytes)
}

impl<K: Bucketed, V: Clone + Default> Buckets<K, V> {
    /// Inserts a leaf and returns the previous one.
    pub fn insert(&mut self, key: K, leaf: Digest) -> Option<Digest> {
        self.insert_at(key, leaf, V::default()).map(|(old, _)| old)
    }

    /// Inserts a leaf with its body location and returns the previous pair.
    pub fn insert_at(&mut self, key: K, digest: Digest, place: V) -> Option<(Digest, V)> {
        let bucket = key.bucket_number();
        let leaves = &mut self.leaves[usize::from(bucket)];
        // Keys usually arrive sorted.
        let last = leaves.last().map(|last| last.key.cmp(&key));
        let found = match last {
            None | Some(Ordering::Less) => Err(leaves.len()),
            Some(_) => leaves.binary_search_by(|leaf| leaf.key.cmp(&key)),
        };
        match found {
            Ok(at) => {
                let leaf = &mut leaves[at];
                let old = (std::mem::replace(&mut leaf.digest, digest), std::mem::replace(&mut leaf.place, place));
                if old.0 != digest {
                    self.stale.push(bucket);
                }
                Some(old)
            }
            Err(at) => {
                if leaves.len() == leaves.capacity() {
                    leaves.reserve_exact(leaves.len() / 8 + 4);
                }
                leaves.insert(at, Leaf { key, digest, place });
                self.len += 1;
                self.stale.push(bucket);
                None
            }
        }
    }

    /// Removes and returns a leaf.
    pub fn remove(&mut self, key: &K) -> Option<Digest> {
        let bucket = key.bucket_number();
        let leaves = &mut self.leaves[usize::from(bucket)];
        let at = leaves.binary_search_by(|leaf| leaf.key.cmp(key)).ok()?;
        let old = leaves.remove(at);
        self.len -= 1;
        self.stale.push(bucket);
        Some(old.digest)
    }

    /// Returns the leaf for `key`.
    pub fn get(&self, key: &K) -> Option<Digest> {
        self.entry(key).map(|(digest, _)| *digest)
    }

    /// Returns the leaf and the body location for `key`.
    pub fn get_at(&self, key: &K) -> Option<(Digest, V)> {
        self.entry(key).map(|(digest, place)| (*digest, place.clone()))
    }

    /// Like [`Buckets::get_at`], but by reference.
    pub fn entry(&self, key: &K) -> Option<(&Digest, &V)> {
        let leaves = &self.leaves[usize::from(key.bucket_number())];
        let at = leaves.binary_search_by(|leaf| leaf.key.cmp(key)).ok()?;
        leaves.get(at).map(|leaf| (&leaf.digest, &leaf.place))
    }

    /// Returns the stored key that equals `key`, so that its allocation can be shared.
    pub fn key(&self, key: &K) -> Option<&K> {
        let leaves = &self.leaves[usize::from(key.bucket_number())];
        leaves.get(leaves.binary_search_by(|leaf| leaf.key.cmp(key)).ok()?).map(|leaf| &leaf.key)
    }

    /// Returns the number of leaves.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the tree has no leaves.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the leaves of one bucket, sorted by key.
    pub fn bucket(&self, number: u8) -> impl ExactSizeIterator<Item = (&K, &Digest)> {
        self.leaves[usize::from(number)].iter().map(|leaf| (&leaf.key, &leaf.digest))
    }

    /// Returns all leaves in bucket order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &Digest)> {
        self.leaves.iter().flatten().map(|leaf| (&leaf.key, &leaf.digest))
    }

    /// Returns the leaves of one bucket with their values, sorted by key, starting at `from` if it is given.
    pub fn entries<'a>(
        &'a self,
        number: u8,
        from: Option<&K>,
    ) -> impl Iterator<Item = (&'a K, &'a Digest, &'a V)> + use<'a, K, V> {
        let leaves = &self.leaves[usize::from(number)];
        let first = from.map_or(0, |from| leaves.partition_point(|leaf| leaf.key < *from));
        leaves[first..].iter().map(|leaf| (&leaf.key, &leaf.digest, &leaf.place))
    }

    /// Returns all body locations in bucket order.
    pub fn places(&self) -> impl Iterator<Item = (&K, V)> {
        self.leaves.iter().flatten().map(|leaf| (&leaf.key, leaf.place.clone()))
    }

    /// Returns the root, rehashing only the changed buckets.
    pub fn root(&mut self) -> Digest {
        self.refresh();
        self.root
    }

    /// Returns the digests of all 256 buckets.
    pub fn bucket_digests(&mut self) -> &[Digest] {
        self.refresh();
        &self.digests
    }

    /// Returns the root that `changes` would produce, where `None` is a removal. Call [`Buckets::root`] first to avoid
    /// rehashing earlier changes.
    pub fn root_after(&self, changes: &BTreeMap<K, Option<Digest>>) -> Digest {
        if changes.is_empty() && self.stale.is_empty() {
            return self.root;
        }
        root_of(&self.digests_after(changes))
    }

    /// Returns the bucket digests that `changes` would produce.
    pub fn digests_after(&self, changes: &BTreeMap<K, Option<Digest>>) -> Vec<Digest> {
        let mut by_bucket: BTreeMap<u8, Vec<(&K, &Option<Digest>)>> =
            self.stale.iter().map(|bucket| (*bucket, Vec::new())).collect();
        for (key, leaf) in changes {
            by_bucket.entry(key.bucket_number()).or_default().push((key, leaf));
        }
        let mut digests = self.digests.clone();
        for (bucket, changes) in by_bucket {
            let index = usize::from(bucket);
            digests[index] = hash_all(merged(&self.leaves[index], &changes));
        }
        digests
    }

    fn refresh(&mut self) {
        if self.stale.is_empty() {
            return;
        }
        let mut stale = std::mem::take(&mut self.stale);
        stale.sort_unstable();
        stale.dedup();
        for bucket in stale {
            let index = usize::from(bucket);
            self.digests[index] = hash_all(self.leaves[index].iter().map(|leaf| &leaf.digest));
        }
        self.root = root_of(&self.digests);
    }
}

/// Merges a bucket's leaves with `changes`, which must be sorted by key.
fn merged<'a, K: Ord, V>(leaves: &'a [Leaf<K, V>], changes: &[(&K, &'a Option<Digest>)]) -> Vec<&'a Digest> {
    let mut out = Vec::with_capacity(leaves.len() + changes.len());
    let mut changes = changes.iter().peekable();
    for Leaf { key, digest: leaf, .. } in leaves {
        while let Some((_, new)) = changes.next_if(|(changed, _)| *changed < key) {
            out.extend(new.as_ref());
        }
        match changes.next_if(|(changed, _)| *changed == key) {
            Some((_, new)) => out.extend(new.as_ref()),
            None => out.push(leaf),
        }
    }
    out.extend(changes.filter_map(|(_, new)| new.as_ref()));
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u32) -> Key {
        Key::new("fragment", &format!("f-{number}"))
    }

    fn leaf_of(number: u32) -> Digest {
        Digest::of(&number.to_le_bytes())
    }

    #[test]
    fn a_bucket_and_a_root_are_the_hash_of_their_parts_in_order() {
        for count in [0, 1, 2, 256, 1000] {
            let digests: Vec<Digest> = (0..count).map(leaf_of).collect();
            let parts: Vec<&[u8]> = digests.iter().map(|digest| digest.0.as_slice()).collect();
            assert_eq!(root_of(&digests), hash(&parts), "{count} digests");
        }
        let mut tree = Tree::default();
        assert_eq!(tree.root(), root_of(&[hash(&[]); 256]), "a tree without leaves");
        tree.insert(key(1), leaf_of(1));
        let mut digests = [hash(&[]); 256];
        digests[usize::from(key(1).bucket())] = hash(&[&leaf_of(1).0]);
        assert_eq!(tree.root(), root_of(&digests));
    }

    #[test]
    fn a_place_round_trips_within_its_bounds() {
        for (offset, len) in [(0, 0), (1, 7), ((1 << 40) - 1, (1 << 24) - 1)] {
            let place = Place::new(offset, len).unwrap();
            assert_eq!((place.offset(), place.len(), place.is_empty()), (offset, len, len == 0));
        }
        assert_eq!(Place::new(1 << 40, 1), None);
        assert_eq!(Place::new(0, 1 << 24), None);
    }

    #[test]
    fn root_after_predicts_the_root() {
        // Covers sparse and dense buckets, fresh and stale digests, and changes at every position.
        for (there, settled) in [(0, true), (10, true), (10, false), (3000, true), (3000, false)] {
            let mut tree = Tree::default();
            for n in 0..there {
                tree.insert(key(2 * n), leaf_of(n));
            }
            if settled {
                tree.root();
            }
            for changed in [0, 1, 700] {
                let changes: BTreeMap<Key, Option<Digest>> =
                    (0..changed).map(|n| (key(3 * n), (n % 4 != 0).then(|| leaf_of(n + 1)))).collect();
                let mut after = tree.clone();
                for (key, leaf) in &changes {
                    match leaf {
                        Some(leaf) => after.insert(key.clone(), *leaf),
                        None => after.remove(key),
                    };
                }
                let predicted = (tree.root_after(&changes), tree.digests_after(&changes));
                assert_eq!(
                    predicted,
                    (after.root(), after.bucket_digests().to_vec()),
                    "{there} leaves, {changed} changes"
                );
            }
        }
    }
}
