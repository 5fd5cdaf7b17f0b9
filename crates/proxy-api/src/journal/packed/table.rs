//! Stores keys, digests and values in one byte array per bucket, without an allocation per entry.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::{LazyLock, OnceLock};

use super::digests::KeyRef;
use crate::Digest;
use crate::digest::root_of;

/// The kinds that are stored as their index.
const COMMON_KINDS: [&[u8]; 7] = [b"", b"fragment", b"host", b"pool", b"certificate", b"listener", b"policy"];

/// A sorted map with the digests of a [`crate::Tree`]. Empty buckets take no memory, and digests are computed lazily.
#[derive(Clone, Default)]
pub(super) struct Table {
    buckets: BTreeMap<u8, Bucket>,
    root: OnceLock<Digest>,
}

/// Entries in key order. Each consists of a digest, a kind, a name and a value.
#[derive(Clone, Default)]
struct Bucket {
    bytes: Vec<u8>,
    /// The offset of each entry.
    starts: Vec<usize>,
    digest: OnceLock<Digest>,
}

/// A borrowed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    pub(super) bucket: u8,
    pub(super) key: KeyRef<'a>,
    pub(super) digest: Digest,
    pub(super) value: &'a [u8],
}

/// Appends a number in LEB128.
pub(super) fn put_number(mut number: usize, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Reads a number that [`put_number`] wrote.
pub(super) fn take_number(bytes: &mut &[u8]) -> usize {
    let (mut number, mut shift) = (0, 0);
    while let Some((byte, rest)) = bytes.split_first() {
        *bytes = rest;
        number |= usize::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            break;
        }
        shift += 7;
    }
    number
}

/// Removes and returns the first `len` bytes.
pub(super) fn take<'a>(bytes: &mut &'a [u8], len: usize) -> &'a [u8] {
    let (taken, rest) = bytes.split_at(len);
    *bytes = rest;
    taken
}

fn take_key<'a>(bytes: &mut &'a [u8]) -> KeyRef<'a> {
    let code = take_number(bytes);
    let kind = COMMON_KINDS.get(code).copied().unwrap_or_else(|| take(bytes, code - COMMON_KINDS.len()));
    let len = take_number(bytes);
    KeyRef { kind, name: take(bytes, len) }
}

impl Entry<'_> {
    fn encode(&self) -> Vec<u8> {
        let KeyRef { kind, name } = self.key;
        let mut out = Vec::with_capacity(size_of::<Digest>() + kind.len() + name.len() + self.value.len() + 4);
        out.extend_from_slice(&self.digest.0);
        match COMMON_KINDS.iter().position(|common| *common == kind) {
            Some(code) => put_number(code, &mut out),
            None => {
                put_number(COMMON_KINDS.len() + kind.len(), &mut out);
                out.extend_from_slice(kind);
            }
        }
        put_number(name.len(), &mut out);
        out.extend_from_slice(name);
        out.extend_from_slice(self.value);
        out
    }
}

impl Bucket {
    fn start(&self, at: usize) -> usize {
        self.starts.get(at).copied().unwrap_or(self.bytes.len())
    }

    fn digest_at(&self, start: usize) -> Digest {
        let mut digest = Digest([0; 32]);
        digest.0.copy_from_slice(&self.bytes[start..start + size_of::<Digest>()]);
        digest
    }

    fn entry(&self, bucket: u8, at: usize) -> Entry<'_> {
        let start = self.start(at);
        let mut value = &self.bytes[start + size_of::<Digest>()..self.start(at + 1)];
        let key = take_key(&mut value);
        Entry { bucket, key, digest: self.digest_at(start), value }
    }

    fn entries(&self, bucket: u8) -> impl Iterator<Item = Entry<'_>> {
        (0..self.starts.len()).map(move |at| self.entry(bucket, at))
    }

    fn search(&self, key: KeyRef<'_>) -> Result<usize, usize> {
        let key_at = |start: &usize| take_key(&mut &self.bytes[start + size_of::<Digest>()..]);
        // Keys usually arrive sorted.
        if self.starts.last().is_none_or(|last| key_at(last) < key) {
            return Err(self.starts.len());
        }
        self.starts.binary_search_by(|start| key_at(start).cmp(&key))
    }

    /// Replaces a range of entries with one entry, or with none if `entry` is empty.
    fn splice(&mut self, entries: Range<usize>, entry: &[u8]) {
        let (from, to, old_len) = (self.start(entries.start), self.start(entries.end), self.bytes.len());
        let new_len = old_len - (to - from) + entry.len();
        self.starts[entries.end..].iter_mut().for_each(|start| *start = *start - (to - from) + entry.len());
        reserve(&mut self.starts, 1);
        self.starts.splice(entries, (!entry.is_empty()).then_some(from));
        reserve(&mut self.bytes, new_len.saturating_sub(old_len));
        self.bytes.resize(new_len.max(old_len), 0);
        self.bytes.copy_within(to..old_len, from + entry.len());
        self.bytes[from..from + entry.len()].copy_from_slice(entry);
        self.bytes.truncate(new_len);
        if self.bytes.capacity() > 2 * new_len {
            self.bytes.shrink_to_fit();
            self.starts.shrink_to_fit();
        }
        self.digest.take();
    }

    fn digest(&self) -> Digest {
        *self
            .digest
            .get_or_init(|| root_of(&self.starts.iter().map(|start| self.digest_at(*start)).collect::<Vec<_>>()))
    }
}

/// Grows by a sixteenth, because doubling would waste a third of the memory on average.
fn reserve<T>(list: &mut Vec<T>, more: usize) {
    if list.capacity() - list.len() < more {
        list.reserve_exact(more + list.len() / 16);
    }
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.buckets.values().map(|bucket| bucket.starts.len()).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.buckets.is_empty()
    }

    pub(super) fn get(&self, number: u8, key: KeyRef<'_>) -> Option<Entry<'_>> {
        let bucket = self.buckets.get(&number)?;
        Some(bucket.entry(number, bucket.search(key).ok()?))
    }

    /// Adds or replaces an entry.
    pub(super) fn insert(&mut self, entry: Entry<'_>) {
        let bucket = self.buckets.entry(entry.bucket).or_default();
        let replaced = bucket.search(entry.key).map_or_else(|at| at..at, |at| at..at + 1);
        bucket.splice(replaced, &entry.encode());
        self.root.take();
    }

    pub(super) fn remove(&mut self, number: u8, key: KeyRef<'_>) {
        let Some(bucket) = self.buckets.get_mut(&number) else { return };
        let Ok(at) = bucket.search(key) else { return };
        bucket.splice(at..at + 1, &[]);
        if bucket.starts.is_empty() {
            self.buckets.remove(&number);
        }
        self.root.take();
    }

    pub(super) fn retain(&mut self, mut keep: impl FnMut(Entry<'_>) -> bool) {
        self.buckets.retain(|number, bucket| {
            for at in (0..bucket.starts.len()).rev() {
                if !keep(bucket.entry(*number, at)) {
                    bucket.splice(at..at + 1, &[]);
                }
            }
            !bucket.starts.is_empty()
        });
        self.root.take();
    }

    /// Moves all entries of `other` into this table, and frees each of its buckets before the next.
    pub(super) fn append(&mut self, other: Table) {
        for (number, bucket) in other.buckets {
            if self.buckets.contains_key(&number) {
                bucket.entries(number).for_each(|entry| self.insert(entry));
            } else {
                self.buckets.insert(number, bucket);
            }
        }
        self.root.take();
    }

    /// Returns the numbers of the buckets that have entries.
    pub(super) fn bucket_numbers(&self) -> impl Iterator<Item = u8> {
        self.buckets.keys().copied()
    }

    /// Returns the entries of one bucket in key order.
    pub(super) fn bucket(&self, number: u8) -> impl Iterator<Item = Entry<'_>> {
        self.buckets.get(&number).into_iter().flat_map(move |bucket| bucket.entries(number))
    }

    /// Returns all entries in bucket order.
    pub(super) fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        self.buckets.iter().flat_map(|(number, bucket)| bucket.entries(*number))
    }

    pub(super) fn bucket_digests(&self) -> Vec<Digest> {
        static EMPTY: LazyLock<Digest> = LazyLock::new(|| root_of(&[]));
        let mut digests = vec![*EMPTY; 256];
        for (number, bucket) in &self.buckets {
            digests[usize::from(*number)] = bucket.digest();
        }
        digests
    }

    pub(super) fn root(&self) -> Digest {
        *self.root.get_or_init(|| root_of(&self.bucket_digests()))
    }

    /// Returns the size of the byte arrays and offsets, including spare capacity.
    pub(super) fn allocated(&self) -> usize {
        self.buckets
            .values()
            .map(|bucket| bucket.bytes.capacity() + bucket.starts.capacity() * size_of::<usize>())
            .sum()
    }
}

impl PartialEq for Table {
    fn eq(&self, other: &Table) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Table {}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} entries in {} bytes", self.len(), self.allocated())
    }
}
