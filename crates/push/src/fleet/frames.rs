//! Encodes a delta once and shares its chunks between sessions.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use proto::v1::{Blob, Patch, Remove, change};
use proxy_api::{Digest, Key};
use zeroize::Zeroizing;

use super::Resource;
use super::encoding::{Encoded, encode_change};
use crate::limits::ENTRY_OVERHEAD;
use crate::secret::Secret;

/// The number of chunks that a delta keeps. Keeping all of a full transfer would store every body twice.
const KEPT_CHUNKS: usize = 128;

/// The encoded delta from one root to another. Chunks are assembled when they are sent.
pub struct Frames {
    base: Digest,
    root: Digest,
    replaced: Vec<u8>,
    items: Vec<Encoded>,
    /// The end offset of each item.
    ends: Vec<u64>,
    chunks: usize,
    chunk_bytes: usize,
    /// The first chunks, which sessions share.
    kept: Vec<OnceLock<Bytes>>,
    holds_secrets: bool,
    memory: usize,
    /// The secrets referenced by the puts. An agent may request only these.
    secrets: BTreeMap<Digest, Secret>,
}

impl Frames {
    /// Returns the root that the delta applies to.
    pub fn base(&self) -> Digest {
        self.base
    }

    /// Returns the resulting root.
    pub fn root(&self) -> Digest {
        self.root
    }

    /// Returns the buckets that are replaced entirely.
    pub fn replaced(&self) -> &[u8] {
        &self.replaced
    }

    /// Returns the length in bytes.
    pub fn len(&self) -> u64 {
        self.ends.last().copied().unwrap_or(0)
    }

    /// Returns whether the delta changes nothing.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty() && self.replaced.is_empty()
    }

    /// Returns the number of secrets, puts and removals.
    pub fn items(&self) -> usize {
        self.items.len()
    }

    /// Estimates the bytes that the delta takes beside the fleet's own data.
    pub fn memory(&self) -> usize {
        self.memory
    }

    /// Returns the number of chunks.
    pub fn chunks(&self) -> usize {
        self.chunks
    }

    /// Returns the entire delta if it fits into one chunk and can be inlined in Begin.
    pub fn whole(&self) -> Option<Bytes> {
        match self.chunks {
            0 => Some(Bytes::new()),
            1 => self.chunk(0),
            _ => None,
        }
    }

    /// Returns a chunk of at most [`crate::limits::SENT_CHUNK`] bytes.
    pub fn chunk(&self, index: usize) -> Option<Bytes> {
        match self.kept.get(index) {
            Some(kept) => Some(kept.get_or_init(|| self.assemble(index)).clone()),
            None => (index < self.chunks).then(|| self.assemble(index)),
        }
    }

    fn assemble(&self, index: usize) -> Bytes {
        let start = index as u64 * self.chunk_bytes as u64;
        let end = (start + self.chunk_bytes as u64).min(self.len());
        let first = self.ends.partition_point(|item_end| *item_end <= start);
        let mut at = if first == 0 { 0 } else { self.ends[first - 1] };
        let mut buffer = Zeroizing::new(Vec::with_capacity((end - start) as usize));
        for item in self.items.iter().skip(first) {
            item.write(|part| {
                let [from, to] = [start, end].map(|offset| offset.saturating_sub(at).min(part.len() as u64) as usize);
                buffer.extend_from_slice(&part[from..to]);
                at += part.len() as u64;
            });
            if at >= end {
                break;
            }
        }
        if self.holds_secrets { Bytes::from_owner(buffer) } else { Bytes::from(std::mem::take(&mut *buffer)) }
    }

    /// Returns the number of secrets that the puts reference.
    pub fn secrets(&self) -> usize {
        self.secrets.len()
    }

    /// Returns whether a put references this secret.
    pub fn has_secret(&self, digest: &Digest) -> bool {
        self.secrets.contains_key(digest)
    }

    /// Encodes a secret as chunks. There are none unless a put references it.
    pub fn secret_chunks(&self, digest: &Digest) -> Vec<Bytes> {
        let Some(secret) = self.secrets.get(digest) else { return Vec::new() };
        let blob = blob(digest, secret);
        blob.chunks(self.chunk_bytes).map(|chunk| blob.slice_ref(chunk)).collect()
    }
}

impl std::fmt::Debug for Frames {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Frames({:?} to {:?}, {} bytes)", self.base, self.root, self.len())
    }
}

fn blob(digest: &Digest, secret: &Secret) -> Bytes {
    let blob = Blob { digest: Bytes::copy_from_slice(&digest.0), data: Bytes::from_owner(Shared(secret.clone())) };
    Bytes::from_owner(Zeroizing::new(Vec::from(encode_change(change::Change::Blob(blob)))))
}

/// Lets `Bytes` hold a secret without a copy.
struct Shared(Secret);

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        self.0.bytes()
    }
}

/// Encodes a body as a patch that keeps the common prefix and suffix.
fn patch(key: &Key, old: &[u8], now: &Resource) -> Option<Bytes> {
    let new = &now.body;
    let head = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let old = &old[head..];
    let rest = &new[head..];
    let tail = old.iter().rev().zip(rest.iter().rev()).take_while(|(a, b)| a == b).count();
    let patch = Patch {
        kind: key.kind.to_string(),
        name: key.name.to_string(),
        head: u32::try_from(head).ok()?,
        tail: u32::try_from(tail).ok()?,
        middle: Bytes::copy_from_slice(&rest[..rest.len() - tail]),
        secrets: now.secrets.iter().map(|digest| Bytes::copy_from_slice(&digest.0)).collect(),
    };
    Some(encode_change(change::Change::Patch(patch)))
}

/// Builds a delta: blobs first, then puts, then removals.
pub(super) struct Builder {
    base: Digest,
    root: Digest,
    replaced: Vec<u8>,
    puts: Vec<Encoded>,
    removes: Vec<Bytes>,
    sent: BTreeMap<Digest, Bytes>,
    secrets: BTreeMap<Digest, Secret>,
}

impl Builder {
    pub(super) fn new(base: Digest, root: Digest) -> Builder {
        let replaced = Vec::new();
        let puts = Vec::new();
        let removes = Vec::new();
        Builder { base, root, replaced, puts, removes, sent: BTreeMap::new(), secrets: BTreeMap::new() }
    }

    /// Adds a put, or a patch of the `old` body if that is shorter. Includes each secret for which `send` accepts the
    /// serial of its first reference.
    pub(super) fn put(
        &mut self,
        key: &Key,
        resource: &Resource,
        old: Option<&Bytes>,
        secrets: Vec<(Digest, Secret, u64)>,
        send: impl Fn(u64) -> bool,
    ) {
        for (digest, secret, since) in secrets {
            if send(since) {
                self.sent.entry(digest).or_insert_with(|| blob(&digest, &secret));
            }
            self.secrets.insert(digest, secret);
        }
        let put =
            Encoded::Put { key: key.clone(), body: resource.body.clone(), secrets: Arc::clone(&resource.secrets) };
        let patch = old.and_then(|old| patch(key, old, resource)).filter(|patch| patch.len() < put.len());
        self.puts.push(patch.map_or(put, Encoded::Bytes));
    }

    pub(super) fn remove(&mut self, key: &Key) {
        let remove = Remove { kind: key.kind.to_string(), name: key.name.to_string() };
        self.removes.push(encode_change(change::Change::Remove(remove)));
    }

    pub(super) fn replace(&mut self, buckets: Vec<u8>) {
        self.replaced = buckets;
    }

    pub(super) fn build(self, chunk_bytes: usize) -> Frames {
        let holds_secrets = !self.sent.is_empty();
        let mut items = self.puts;
        items.splice(..0, self.sent.into_values().map(Encoded::Bytes));
        items.extend(self.removes.into_iter().map(Encoded::Bytes));
        let mut end = 0;
        let ends: Vec<u64> = items
            .iter()
            .map(|item| {
                end += item.len() as u64;
                end
            })
            .collect();
        let chunks = end.div_ceil(chunk_bytes as u64) as usize;
        let kept = (0..chunks.min(KEPT_CHUNKS)).map(|_| OnceLock::new()).collect();
        let copied: usize = items.iter().filter(|item| matches!(item, Encoded::Bytes(_))).map(Encoded::len).sum();
        let memory = copied + items.len() * ENTRY_OVERHEAD + (end as usize).min(KEPT_CHUNKS * chunk_bytes);
        let base = self.base;
        let root = self.root;
        let replaced = self.replaced;
        let secrets = self.secrets;
        Frames { base, root, replaced, items, ends, chunks, chunk_bytes, kept, holds_secrets, memory, secrets }
    }
}

/// The cache key of a delta, with its base and its resulting root.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FrameKey {
    Delta(Digest, Digest),
    /// Replaces these buckets.
    Buckets(Digest, Digest, Vec<u8>),
}

/// Caches deltas until the next root is published.
#[derive(Default)]
pub(super) struct FrameCache {
    frames: BTreeMap<FrameKey, Weak<Frames>>,
    /// Keeps deltas of at most [`KEPT_CHUNKS`] in total alive. Others are shared only while some session sends them.
    small: Vec<Arc<Frames>>,
}

/// Maximum number of cached deltas. The agents of a fleet have few distinct roots.
const CACHED: usize = 64;

impl FrameCache {
    pub(super) fn get(&self, key: &FrameKey) -> Option<Arc<Frames>> {
        self.frames.get(key)?.upgrade()
    }

    pub(super) fn insert(&mut self, key: FrameKey, frames: &Arc<Frames>) {
        if self.frames.len() >= CACHED {
            self.clear();
        }
        if self.small.iter().map(|kept| kept.chunks).sum::<usize>() + frames.chunks <= KEPT_CHUNKS {
            self.small.push(Arc::clone(frames));
        }
        self.frames.insert(key, Arc::downgrade(frames));
    }

    pub(super) fn clear(&mut self) {
        self.frames.clear();
        self.small.clear();
    }
}
