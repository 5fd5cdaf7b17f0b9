//! Decodes an incoming transfer as its chunks arrive, and verifies it when it is complete.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use proto::v1::{Begin, Blob, Change, Patch, Put, change};
use proxy_api::digest::leaf;
use proxy_api::packed::{Digests, PackedResource, Resources};
use proxy_api::{Digest, Key};
use zeroize::Zeroizing;

use super::{LocalState, Transfer};
use crate::secret::Secret;
use crate::wire::{self, ProtocolError};
use crate::{Prefix, Version};
use crate::{limits, rejection};

/// A [`rejection`] code and a human-readable message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rejection(pub(super) &'static str, pub(super) &'static str);

const MALFORMED: Rejection = Rejection(rejection::MALFORMED, "failed to decode the transfer");

/// The result of verifying a complete transfer.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The transfer's base is not the local root.
    NoBase,
    /// The agent already has the resulting root.
    Unchanged,
    Apply(Box<Transfer>),
}

pub(super) struct Staging {
    pub(super) transfer: u64,
    pub(super) version: Version,
    pub(super) base_root: Prefix,
    pub(super) root: Digest,
    pub(super) member_seq: u64,
    replaced: Vec<u8>,
    expected: u64,
    limit: u64,
    received: u64,
    /// The start of a change whose end has not arrived. It may contain a key, so it is never reallocated in place.
    buffer: Zeroizing<Vec<u8>>,
    /// The first decoding error. It is reported at Commit.
    rejected: Option<Rejection>,
    puts: Resources,
    /// Patches, which become puts once the base is verified.
    patches: BTreeMap<Key, Patch>,
    removes: BTreeSet<Key>,
    blobs: BTreeMap<Digest, Secret>,
    /// Set once the transfer and all its secrets have arrived: until when it waits for its member sets.
    pub(super) complete: Option<u64>,
    /// The number of secrets that were missing at the latest request for them.
    pub(super) requested: Option<usize>,
}

impl std::fmt::Debug for Staging {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "Staging({} {:?} to {:?}, {} of {} bytes)",
            self.version, self.base_root, self.root, self.received, self.expected
        )
    }
}

impl Staging {
    /// Starts a transfer. One that exceeds `limit` is rejected before anything is buffered.
    ///
    /// A [`ProtocolError`] closes the stream, whereas a [`Rejection`] is sent as a NACK.
    pub(super) fn new(begin: &Begin, limit: u64) -> Result<Result<Staging, Rejection>, ProtocolError> {
        let version = Version::from(begin.version.ok_or(ProtocolError("Begin without a version"))?);
        let replaced = wire::bucket_numbers(&begin.replaced_buckets)?.to_vec();
        let base_root = wire::prefix(&begin.base_root)?;
        let root = wire::digest(&begin.root)?;

        if begin.bytes > limit {
            return Ok(Err(Rejection(rejection::TOO_LARGE, "the transfer exceeds the agent's staging limit")));
        }

        Ok(Ok(Staging {
            transfer: begin.transfer,
            version,
            base_root,
            root,
            member_seq: begin.member_seq,
            replaced,
            expected: begin.bytes,
            limit,
            received: 0,
            buffer: Zeroizing::default(),
            rejected: None,
            puts: Resources::default(),
            patches: BTreeMap::new(),
            removes: BTreeSet::new(),
            blobs: BTreeMap::new(),
            complete: None,
            requested: None,
        }))
    }

    /// Decodes a chunk. A duplicate is ignored, and a gap is a protocol error.
    pub(super) fn chunk(&mut self, data: &[u8], offset: u64) -> Result<(), ProtocolError> {
        if data.len() > limits::CHUNK {
            return Err(ProtocolError("a chunk is too long"));
        }
        if offset < self.received || self.complete.is_some() {
            return Ok(());
        }

        // Requested secrets are not part of the size that Begin announced.
        let end = self.received.saturating_add(data.len() as u64);
        let limit = if self.requested.is_some() { self.limit } else { self.expected };
        if offset > self.received || end > limit {
            return Err(ProtocolError("a chunk is missing, or there are too many"));
        }
        self.received = end;

        if self.rejected.is_none() {
            self.append_to_buffer(data);
            self.decode_buffer();
        }
        Ok(())
    }

    /// Grows the buffer by hand, because a `Vec` would free its old allocation without zeroizing it.
    fn append_to_buffer(&mut self, data: &[u8]) {
        let len = self.buffer.len() + data.len();
        if self.buffer.capacity() < len {
            let mut larger = Zeroizing::new(Vec::with_capacity(len.max(2 * self.buffer.len())));
            larger.extend_from_slice(&self.buffer);
            self.buffer = larger;
        }
        self.buffer.extend_from_slice(data);
    }

    /// Decodes the changes that have arrived in full, and keeps the rest in the buffer.
    fn decode_buffer(&mut self) {
        let complete = complete_changes(&self.buffer);
        if complete == 0 {
            return;
        }

        let rest = Zeroizing::new(self.buffer[complete..].to_vec());
        // Decoded fields are slices of the buffer, so no key is copied without being zeroized.
        let bytes = Bytes::from_owner(std::mem::replace(&mut self.buffer, rest));
        self.rejected = self.decode(bytes.slice(..complete)).err();
    }

    /// Returns whether all announced bytes have arrived and a Commit would not be a duplicate.
    pub(super) fn may_commit(&self) -> bool {
        let has_arrived = match self.requested {
            None => self.received >= self.expected,
            Some(_) => self.received > self.expected && (self.buffer.is_empty() || self.rejected.is_some()),
        };
        has_arrived && self.complete.is_none()
    }

    /// Records a request for some of the `missing` secrets, which the next Commit completes.
    pub(super) fn request_secrets(&mut self, missing: usize) {
        self.requested = Some(missing);
        self.expected = self.received;
    }

    /// Fails unless all bytes so far were valid changes.
    pub(super) fn commit(&self) -> Result<(), Rejection> {
        if let Some(rejection) = self.rejected {
            return Err(rejection);
        }
        if !self.buffer.is_empty() {
            // The last change is truncated.
            return Err(MALFORMED);
        }
        Ok(())
    }

    fn decode(&mut self, mut bytes: Bytes) -> Result<(), Rejection> {
        while !bytes.is_empty() {
            let change = Change::decode_length_delimited(&mut bytes).map_err(|_| MALFORMED)?;
            match change.change.ok_or(MALFORMED)? {
                change::Change::Blob(blob) => self.blob(&blob)?,
                _ if self.requested.is_some() => {
                    return Err(Rejection(rejection::MALFORMED, "the response to BlobRequest contains other changes"));
                }
                change::Change::Put(put) => self.put(&put)?,
                change::Change::Patch(patch) => self.patch(patch)?,
                change::Change::Remove(remove) => {
                    let key = self.unique_key(&remove.kind, &remove.name)?;
                    self.removes.insert(key);
                }
            }
        }
        Ok(())
    }

    fn blob(&mut self, blob: &Blob) -> Result<(), Rejection> {
        let secret = Secret::new(blob.data.to_vec());
        if secret.digest().0[..] != blob.digest[..] {
            return Err(Rejection(rejection::MALFORMED, "secret does not match its digest"));
        }
        self.blobs.insert(secret.digest(), secret);
        Ok(())
    }

    fn put(&mut self, put: &Put) -> Result<(), Rejection> {
        let key = self.unique_key(&put.kind, &put.name)?;
        let secrets = wire::digests(&put.secrets, limits::SECRETS).map_err(malformed)?;
        self.insert(&key, &put.body, &secrets)
    }

    fn patch(&mut self, patch: Patch) -> Result<(), Rejection> {
        let key = self.unique_key(&patch.kind, &patch.name)?;
        wire::digests(&patch.secrets, limits::SECRETS).map_err(malformed)?;

        // Copy, because a slice would keep the whole buffer and its keys alive.
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        let secrets = patch.secrets.iter().map(copy).collect();
        self.patches.insert(key, Patch { middle: copy(&patch.middle), secrets, ..patch });
        Ok(())
    }

    /// Adds a put if the body can be stored in the journal.
    fn insert(&mut self, key: &Key, body: &[u8], secrets: &[Digest]) -> Result<(), Rejection> {
        if !is_one_json_line(body) {
            return Err(Rejection(rejection::INVALID_BODY, "a body is not one JSON value on one line"));
        }
        self.puts.insert(key, leaf(key, body), secrets, body);
        Ok(())
    }

    /// Returns the key of a change, unless the transfer already contains it.
    fn unique_key(&self, kind: &str, name: &str) -> Result<Key, Rejection> {
        let key = key(kind, name)?;
        let listed = self.puts.get(&key).is_some() || self.patches.contains_key(&key) || self.removes.contains(&key);
        if listed {
            return Err(Rejection(rejection::MALFORMED, "duplicate resource in the transfer"));
        }
        Ok(key)
    }

    /// Converts patches into puts. Returns `None` if one does not fit the local body, which requires a resync.
    fn resolve_patches(&mut self, local: &dyn LocalState) -> Option<()> {
        for (key, patch) in std::mem::take(&mut self.patches) {
            let current = local.tree().leaf(&key).and_then(|_| local.body(&key))?;
            let secrets = wire::digests(&patch.secrets, limits::SECRETS).ok()?;
            self.insert(&key, &apply_patch(&current, &patch)?, &secrets).ok()?;
        }
        Some(())
    }

    /// Returns the referenced secrets that are in neither the transfer nor the volume.
    pub(super) fn missing(&self, local: &dyn LocalState) -> Vec<Digest> {
        let needed = self.puts.packed().filter(|put| put.secrets().len() > 0 && !exists(*put, local.tree()));
        let mut needed: BTreeSet<Digest> = needed.flat_map(PackedResource::secrets).collect();
        // The digests in patches were validated during decoding.
        needed.extend(
            self.patches.values().flat_map(|patch| &patch.secrets).flat_map(|listed| Digest::from_slice(listed)),
        );
        needed.into_iter().filter(|digest| !self.blobs.contains_key(digest) && !local.has_secret(digest)).collect()
    }

    /// Computes the changes to the local state and verifies the resulting root.
    pub(super) fn finish(mut self, local: &dyn LocalState) -> Result<Outcome, Rejection> {
        let tree = local.tree();
        let base_root = tree.current_root();
        if !self.base_root.fits(&base_root) || self.resolve_patches(local).is_none() {
            return Ok(Outcome::NoBase);
        }

        let mut puts = self.puts;
        let mut removes = self.removes;
        removes.retain(|key| tree.leaf(key).is_some());

        // A replaced bucket keeps only the resources that the transfer puts.
        for number in &self.replaced {
            tree.for_each_leaf(*number, &mut |key, _| {
                let key = key.to_key();
                if puts.get(&key).is_none() {
                    removes.insert(key);
                }
            });
        }

        // Skip the puts that change nothing. This must follow the step above, which would remove their resources.
        if !tree.is_empty() {
            puts.retain(|put| !exists(put, tree));
        }

        if puts.root_over(tree, &removes) != self.root {
            return Err(Rejection(rejection::ROOT_MISMATCH, "the transfer does not produce the announced root"));
        }
        if puts.is_empty() && removes.is_empty() {
            return Ok(Outcome::Unchanged);
        }

        let needed: BTreeSet<Digest> = puts.packed().flat_map(PackedResource::secrets).collect();
        let blobs = self.blobs.into_iter().filter(|(digest, _)| needed.contains(digest)).collect();
        Ok(Outcome::Apply(Box::new(Transfer {
            version: self.version,
            base_root,
            root: self.root,
            removes: removes.into_iter().collect(),
            puts,
            blobs,
        })))
    }

    /// Returns whether the transfer replaces whole buckets.
    pub(super) fn replaces(&self) -> bool {
        !self.replaced.is_empty()
    }
}

fn malformed(ProtocolError(what): ProtocolError) -> Rejection {
    Rejection(rejection::MALFORMED, what)
}

fn key(kind: &str, name: &str) -> Result<Key, Rejection> {
    wire::name(kind, limits::NAME).map_err(malformed)?;
    wire::name(name, limits::NAME).map_err(malformed)?;
    Ok(Key::new(kind, name))
}

fn exists(put: PackedResource<'_>, tree: &dyn Digests<Key>) -> bool {
    tree.leaf(&put.key().to_key()) == Some(put.leaf())
}

/// Returns the size of the length-delimited changes that `bytes` contains in full.
fn complete_changes(bytes: &[u8]) -> usize {
    let mut complete = 0;
    let mut rest = bytes;
    while let Some(after) = prost::decode_length_delimiter(&mut rest).ok().and_then(|len| rest.get(len..)) {
        complete = bytes.len() - after.len();
        rest = after;
    }
    complete
}

/// Applies a patch to a body. Returns `None` if the body is too short.
fn apply_patch(current: &[u8], patch: &Patch) -> Option<Bytes> {
    let head = usize::try_from(patch.head).ok()?;
    let tail = usize::try_from(patch.tail).ok()?;
    let tail_start = current.len().checked_sub(tail)?;
    if head > tail_start {
        return None;
    }
    Some([&current[..head], &patch.middle, &current[tail_start..]].concat().into())
}

/// The body is embedded verbatim in a journal line.
fn is_one_json_line(body: &[u8]) -> bool {
    let lowest_byte = body.iter().fold(u8::MAX, |lowest, byte| lowest.min(*byte));
    if lowest_byte < 0x20 {
        return false;
    }
    // A raw value excludes surrounding whitespace, so the lengths differ if there is any.
    serde_json::from_slice::<&serde_json::value::RawValue>(body).is_ok_and(|value| value.get().len() == body.len())
}
