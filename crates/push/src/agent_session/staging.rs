//! Buffers the chunks of an incoming transfer, then decodes and verifies it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use proto::v1::{Begin, Change, Patch, Put, change};
use proxy_api::digest::leaf;
use proxy_api::{Digest, Key};
use zeroize::Zeroizing;

use super::{LocalState, Transfer, TransferPut};
use crate::secret::Secret;
use crate::wire::{self, ProtocolError};
use crate::{Prefix, Version};
use crate::{limits, rejection};

/// A [`rejection`] code and a human-readable message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rejection(pub(super) &'static str, pub(super) &'static str);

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
    /// May contain keys. Allocated up front so that no reallocation leaves an unzeroized copy.
    buffer: Zeroizing<Vec<u8>>,
    puts: BTreeMap<Key, TransferPut>,
    /// Patches, which become puts once the base is verified.
    patches: BTreeMap<Key, Patch>,
    removes: BTreeSet<Key>,
    blobs: BTreeMap<Digest, Secret>,
    /// When the transfer and all its secrets had arrived.
    pub(super) complete: Option<u64>,
    /// Whether missing secrets were requested.
    pub(super) requested: bool,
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
    pub(super) fn new(begin: &Begin, limit: u64) -> Result<Result<Staging, Rejection>, ProtocolError> {
        let version = Version::from(begin.version.ok_or(ProtocolError("Begin without a version"))?);
        let replaced = wire::bucket_numbers(&begin.replaced_buckets)?.to_vec();
        let (base_root, root) = (wire::prefix(&begin.base_root)?, wire::digest(&begin.root)?);
        if begin.bytes > limit {
            return Ok(Err(Rejection(rejection::TOO_LARGE, "the transfer exceeds the agent's staging limit")));
        }
        let capacity = usize::try_from(begin.bytes).unwrap_or(usize::MAX);
        let mut buffer = Zeroizing::new(Vec::new());
        if buffer.try_reserve_exact(capacity).is_err() {
            return Ok(Err(Rejection(rejection::TOO_LARGE, "failed to allocate memory for the transfer")));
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
            buffer,
            puts: BTreeMap::new(),
            patches: BTreeMap::new(),
            removes: BTreeSet::new(),
            blobs: BTreeMap::new(),
            complete: None,
            requested: false,
        }))
    }

    /// Appends a chunk. A duplicate is ignored, and a gap is a protocol error.
    pub(super) fn chunk(&mut self, data: &[u8], offset: u64) -> Result<(), ProtocolError> {
        if data.len() > limits::CHUNK {
            return Err(ProtocolError("a chunk is too long"));
        }
        if offset < self.received || self.complete.is_some() {
            return Ok(());
        }
        let end = self.received.saturating_add(data.len() as u64);
        let limit = if self.requested { self.limit } else { self.expected };
        if offset > self.received || end > limit {
            return Err(ProtocolError("a chunk is missing, or there are too many"));
        }
        if self.buffer.capacity() - self.buffer.len() < data.len() {
            // Only requested secrets can exceed the size announced in Begin.
            let mut larger = Zeroizing::new(Vec::with_capacity((self.buffer.len() + data.len()).next_power_of_two()));
            larger.extend_from_slice(&self.buffer);
            self.buffer = larger;
        }
        self.buffer.extend_from_slice(data);
        self.received = end;
        Ok(())
    }

    /// Returns whether all announced bytes have arrived and a Commit would not be a duplicate.
    pub(super) fn may_commit(&self) -> bool {
        self.complete.is_none() && self.received >= self.expected && (!self.requested || !self.buffer.is_empty())
    }

    /// Decodes the bytes received since the last Commit.
    pub(super) fn decode(&mut self) -> Result<(), Rejection> {
        const MALFORMED: Rejection = Rejection(rejection::MALFORMED, "failed to decode the transfer");
        let mut bytes = Bytes::from_owner(std::mem::take(&mut self.buffer));
        while !bytes.is_empty() {
            let change = Change::decode_length_delimited(&mut bytes).map_err(|_| MALFORMED)?;
            match change.change.ok_or(MALFORMED)? {
                change::Change::Blob(blob) => {
                    let secret = Secret::new(blob.data.to_vec());
                    if secret.digest().0[..] != blob.digest[..] {
                        return Err(Rejection(rejection::MALFORMED, "secret does not match its digest"));
                    }
                    self.blobs.insert(secret.digest(), secret);
                }
                _ if self.requested => {
                    return Err(Rejection(rejection::MALFORMED, "the response to BlobRequest contains other changes"));
                }
                change::Change::Put(put) => self.put(put)?,
                change::Change::Patch(patch) => {
                    let key = self.unique_key(&patch.kind, &patch.name)?;
                    wire::digests(&patch.secrets, limits::SECRETS)
                        .map_err(|ProtocolError(what)| Rejection(rejection::MALFORMED, what))?;
                    // Copy, because a slice would keep the whole buffer and its keys alive.
                    let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
                    let secrets = patch.secrets.iter().map(copy).collect();
                    self.patches.insert(key, Patch { middle: copy(&patch.middle), secrets, ..patch });
                }
                change::Change::Remove(remove) => {
                    let key = self.unique_key(&remove.kind, &remove.name)?;
                    self.removes.insert(key);
                }
            }
        }
        Ok(())
    }

    fn put(&mut self, put: Put) -> Result<(), Rejection> {
        let key = self.unique_key(&put.kind, &put.name)?;
        let secrets = wire::digests(&put.secrets, limits::SECRETS)
            .map_err(|ProtocolError(what)| Rejection(rejection::MALFORMED, what))?;
        // Copy, because a slice would keep the whole buffer and its keys alive.
        let put = checked(key, Bytes::copy_from_slice(&put.body), secrets)?;
        self.puts.insert(put.key.clone(), put);
        Ok(())
    }

    /// Returns the key of a change, unless the transfer already contains it.
    fn unique_key(&self, kind: &str, name: &str) -> Result<Key, Rejection> {
        let key = key(kind, name)?;
        let listed = self.puts.contains_key(&key) || self.patches.contains_key(&key) || self.removes.contains(&key);
        if listed { Err(Rejection(rejection::MALFORMED, "duplicate resource in the transfer")) } else { Ok(key) }
    }

    /// Converts patches into puts. Returns `None` if one does not fit the local body, which requires a resync.
    fn resolve_patches(&mut self, local: &dyn LocalState) -> Option<()> {
        for (key, patch) in std::mem::take(&mut self.patches) {
            let current = local.tree().get(&key).and_then(|_| local.body(&key))?;
            let secrets = wire::digests(&patch.secrets, limits::SECRETS).ok()?;
            let put = checked(key.clone(), apply_patch(&current, &patch)?, secrets).ok()?;
            self.puts.insert(key, put);
        }
        Some(())
    }

    /// Returns the referenced secrets that are in neither the transfer nor the volume.
    pub(super) fn missing(&self, local: &dyn LocalState) -> Vec<Digest> {
        let needed = self.puts.values().filter(|put| local.tree().get(&put.key) != Some(put.leaf));
        let mut needed: BTreeSet<Digest> = needed.flat_map(|put| put.secrets.iter().copied()).collect();
        // The digests in patches were validated during decoding.
        needed.extend(
            self.patches.values().flat_map(|patch| &patch.secrets).flat_map(|listed| Digest::from_slice(listed)),
        );
        needed.into_iter().filter(|digest| !self.blobs.contains_key(digest) && !local.has_secret(digest)).collect()
    }

    /// Computes the changes to the local state and verifies the resulting root.
    pub(super) fn finish(mut self, local: &dyn LocalState) -> Result<Outcome, Rejection> {
        let tree = local.tree();
        let base_root = tree.root_after(&BTreeMap::new());
        if !self.base_root.fits(&base_root) || self.resolve_patches(local).is_none() {
            return Ok(Outcome::NoBase);
        }
        let mut removes: BTreeSet<Key> = self.removes.into_iter().filter(|key| tree.get(key).is_some()).collect();
        for number in &self.replaced {
            let current = tree.bucket(*number).map(|(key, _)| key);
            removes.extend(current.filter(|key| !self.puts.contains_key(key)).cloned());
        }
        let puts: Vec<TransferPut> =
            self.puts.into_values().filter(|put| tree.get(&put.key) != Some(put.leaf)).collect();
        let mut changes: BTreeMap<Key, Option<Digest>> = removes.iter().map(|key| (key.clone(), None)).collect();
        changes.extend(puts.iter().map(|put| (put.key.clone(), Some(put.leaf))));
        if tree.root_after(&changes) != self.root {
            return Err(Rejection(rejection::ROOT_MISMATCH, "the transfer does not produce the announced root"));
        }
        if changes.is_empty() {
            return Ok(Outcome::Unchanged);
        }
        let needed: BTreeSet<&Digest> = puts.iter().flat_map(|put| &put.secrets).collect();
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

fn key(kind: &str, name: &str) -> Result<Key, Rejection> {
    let checked = wire::name(kind, limits::NAME).and_then(|()| wire::name(name, limits::NAME));
    checked.map_err(|ProtocolError(what)| Rejection(rejection::MALFORMED, what))?;
    Ok(Key::new(kind, name))
}

/// Builds a put if the body can be stored in the journal.
fn checked(key: Key, body: Bytes, secrets: Vec<Digest>) -> Result<TransferPut, Rejection> {
    if !is_one_json_line(&body) {
        return Err(Rejection(rejection::INVALID_BODY, "a body is not one JSON value on one line"));
    }
    let leaf = leaf(&key, &body);
    Ok(TransferPut { key, body, leaf, secrets })
}

/// Applies a patch to a body. Returns `None` if the body is too short.
fn apply_patch(current: &[u8], patch: &Patch) -> Option<Bytes> {
    let (head, tail) = (usize::try_from(patch.head).ok()?, usize::try_from(patch.tail).ok()?);
    let from = current.len().checked_sub(tail).filter(|from| head <= *from)?;
    Some([&current[..head], &patch.middle, &current[from..]].concat().into())
}

/// The body is embedded verbatim in a journal line.
fn is_one_json_line(body: &[u8]) -> bool {
    body.iter().all(|byte| *byte >= 0x20)
        && serde_json::from_slice::<&serde_json::value::RawValue>(body)
            .is_ok_and(|value| value.get().len() == body.len())
}
