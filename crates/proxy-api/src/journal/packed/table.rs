//! Stores keys, digests and values in small pages of bytes, without an allocation per entry.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::{LazyLock, OnceLock};

use super::digests::KeyRef;
use crate::Digest;
use crate::digest::root_of;

/// A larger page is split. Pages have no spare capacity, and are small enough for the allocator to reuse their memory.
const PAGE_BYTES: usize = 3 * 1024;

/// The kinds that are stored as their index.
const COMMON_KINDS: [&[u8]; 7] = [b"", b"fragment", b"host", b"pool", b"certificate", b"listener", b"policy"];

/// A sorted map with the digests of a [`crate::Tree`]. Empty buckets take no memory, and digests are computed lazily.
#[derive(Clone, Default)]
pub(super) struct Table {
    buckets: BTreeMap<u8, Bucket>,
    root: OnceLock<Digest>,
}

/// Entries in key order. Each consists of its length, a digest, a kind, a name and a value.
#[derive(Clone, Default)]
struct Bucket {
    /// None is empty.
    pages: Vec<Box<[u8]>>,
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
    let mut number = 0;
    let mut shift = 0;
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

/// Returns the range of each entry of a page, and its bytes after the length.
fn entries_of(page: &[u8]) -> impl Iterator<Item = (Range<usize>, &[u8])> {
    let mut rest = page;
    std::iter::from_fn(move || {
        let start = page.len() - rest.len();
        let len = take_number(&mut rest);
        let entry = take(&mut rest, len);
        (len > 0).then(|| (start..page.len() - rest.len(), entry))
    })
}

fn key_of(entry: &[u8]) -> KeyRef<'_> {
    take_key(&mut &entry[size_of::<Digest>()..])
}

fn digest_of(entry: &[u8]) -> Digest {
    let mut digest = Digest([0; 32]);
    digest.0.copy_from_slice(&entry[..size_of::<Digest>()]);
    digest
}

/// Halves `bytes` between entries until each part fits into a page or is a single entry.
fn split(bytes: &[u8], pages: &mut Vec<Box<[u8]>>) {
    let starts = entries_of(bytes).skip(1).map(|(range, _)| range.start);
    match starts.min_by_key(|start| start.abs_diff(bytes.len() / 2)) {
        Some(middle) if bytes.len() > PAGE_BYTES => {
            for half in [&bytes[..middle], &bytes[middle..]].into_iter() {
                split(half, pages);
            }
        }
        _ => pages.push(bytes.into()),
    }
}

impl Entry<'_> {
    fn decode(bucket: u8, entry: &[u8]) -> Entry<'_> {
        let mut value = &entry[size_of::<Digest>()..];
        Entry { bucket, key: take_key(&mut value), digest: digest_of(entry), value }
    }

    fn encode(&self) -> Vec<u8> {
        let KeyRef { kind, name } = self.key;
        let mut out = Vec::with_capacity(size_of::<Digest>() + kind.len() + name.len() + self.value.len() + 8);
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
        let len = out.len();
        put_number(len, &mut out);
        // Move the length to the front.
        out.rotate_left(len);
        out
    }
}

impl Bucket {
    fn entries(&self) -> impl Iterator<Item = &[u8]> {
        self.pages.iter().flat_map(|page| entries_of(page)).map(|(_, entry)| entry)
    }

    /// Returns the page and the range of the entry with this key. An empty range is the position for a new entry.
    fn search(&self, key: KeyRef<'_>) -> (usize, Range<usize>) {
        let starts_after = |page: &[u8]| entries_of(page).next().is_some_and(|(_, first)| key_of(first) > key);
        let number = self.pages.partition_point(|page| !starts_after(page)).saturating_sub(1);
        let page = self.pages.get(number).map_or([].as_slice(), |page| page);
        let range = match entries_of(page).find(|(_, entry)| key_of(entry) >= key) {
            Some((range, entry)) if key_of(entry) == key => range,
            Some((range, _)) => range.start..range.start,
            None => page.len()..page.len(),
        };
        (number, range)
    }

    /// Replaces the entry with this key, or removes it if `entry` is empty.
    fn set(&mut self, key: KeyRef<'_>, entry: &[u8]) {
        let (number, range) = self.search(key);
        let old = self.pages.get(number).map_or([].as_slice(), |page| page);
        let new = [&old[..range.start], entry, &old[range.end..]].concat();
        let replaced = number..self.pages.len().min(number + 1);
        if new.len() > PAGE_BYTES {
            let mut pages = Vec::new();
            split(&new, &mut pages);
            self.pages.splice(replaced, pages);
        } else {
            self.pages.splice(replaced, (!new.is_empty()).then(|| new.into()));
        }
        self.digest.take();
    }

    fn digest(&self) -> Digest {
        *self.digest.get_or_init(|| root_of(&self.entries().map(digest_of).collect::<Vec<_>>()))
    }
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.buckets.values().flat_map(Bucket::entries).count()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.buckets.is_empty()
    }

    pub(super) fn get(&self, number: u8, key: KeyRef<'_>) -> Option<Entry<'_>> {
        let bucket = self.buckets.get(&number)?;
        let (page, range) = bucket.search(key);
        entries_of(&bucket.pages[page][range]).next().map(|(_, entry)| Entry::decode(number, entry))
    }

    /// Adds or replaces an entry.
    pub(super) fn insert(&mut self, entry: Entry<'_>) {
        self.buckets.entry(entry.bucket).or_default().set(entry.key, &entry.encode());
        self.root.take();
    }

    pub(super) fn remove(&mut self, number: u8, key: KeyRef<'_>) {
        let Some(bucket) = self.buckets.get_mut(&number) else { return };
        bucket.set(key, &[]);
        if bucket.pages.is_empty() {
            self.buckets.remove(&number);
        }
        self.root.take();
    }

    pub(super) fn retain(&mut self, mut keep: impl FnMut(Entry<'_>) -> bool) {
        self.buckets.retain(|number, bucket| {
            bucket.pages.retain_mut(|page| {
                let kept = entries_of(page).filter(|(_, entry)| keep(Entry::decode(*number, entry)));
                let kept = kept.map(|(range, _)| &page[range]).collect::<Vec<_>>().concat();
                *page = kept.into();
                !page.is_empty()
            });
            bucket.digest.take();
            !bucket.pages.is_empty()
        });
        self.root.take();
    }

    /// Moves all entries of `other` into this table, and frees each of its buckets before the next.
    pub(super) fn append(&mut self, other: Table) {
        for (number, bucket) in other.buckets {
            if let std::collections::btree_map::Entry::Vacant(slot) = self.buckets.entry(number) {
                slot.insert(bucket);
            } else {
                bucket.entries().for_each(|entry| self.insert(Entry::decode(number, entry)));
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
        self.buckets.get(&number).into_iter().flat_map(Bucket::entries).map(move |entry| Entry::decode(number, entry))
    }

    /// Returns all entries in bucket order.
    pub(super) fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        self.bucket_numbers().flat_map(|number| self.bucket(number))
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

    /// Returns the size of all pages in bytes.
    pub(super) fn allocated(&self) -> usize {
        self.buckets.values().flat_map(|bucket| &bucket.pages).map(|page| page.len()).sum()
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
