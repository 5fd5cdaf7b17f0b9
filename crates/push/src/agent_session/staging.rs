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
use crate::wire::{self, Broken};
use crate::{Prefix, Version};
use crate::{limits, rejection};

/// A [`rejection`] code and a human-readable message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unusable(pub(super) &'static str, pub(super) &'static str);

/// The result of verifying a complete transfer.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The transfer's base is not the local root.
    NoBase,
    /// The agent already has the resulting root.
    Held,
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
    pub(super) asked: bool,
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
    pub(super) fn new(begin: &Begin, limit: u64) -> Result<Result<Staging, Unusable>, Broken> {
        let version = Version::from(begin.version.ok_or(Broken("Begin without a version"))?);
        let replaced = wire::bucket_numbers(&begin.replaced_buckets)?.to_vec();
        let (base_root, root) = (wire::prefix(&begin.base_root)?, wire::digest(&begin.root)?);
        if begin.bytes > limit {
            return Ok(Err(Unusable(rejection::TOO_LARGE, "the transfer is larger than this agent stages")));
        }
        let capacity = usize::try_from(begin.bytes).unwrap_or(usize::MAX);
        let mut buffer = Zeroizing::new(Vec::new());
        if buffer.try_reserve_exact(capacity).is_err() {
            return Ok(Err(Unusable(rejection::TOO_LARGE, "there is no memory for the transfer")));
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
            asked: false,
        }))
    }

    /// Appends a chunk. A duplicate is ignored, and a gap is a protocol error.
    pub(super) fn chunk(&mut self, data: &[u8], offset: u64) -> Result<(), Broken> {
        if data.len() > limits::CHUNK {
            return Err(Broken("a chunk is too long"));
        }
        if offset < self.received || self.complete.is_some() {
            return Ok(());
        }
        let end = self.received.saturating_add(data.len() as u64);
        let most = if self.asked { self.limit } else { self.expected };
        if offset > self.received || end > most {
            return Err(Broken("a chunk is missing, or there are too many"));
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
        self.complete.is_none() && self.received >= self.expected && (!self.asked || !self.buffer.is_empty())
    }

    /// Decodes the bytes received since the last Commit.
    pub(super) fn decode(&mut self) -> Result<(), Unusable> {
        const BROKEN: Unusable = Unusable(rejection::MALFORMED, "the transfer does not decode");
        let mut bytes = Bytes::from_owner(std::mem::take(&mut self.buffer));
        while !bytes.is_empty() {
            let change = Change::decode_length_delimited(&mut bytes).map_err(|_| BROKEN)?;
            match change.change.ok_or(BROKEN)? {
                change::Change::Blob(blob) => {
                    let secret = Secret::new(blob.data.to_vec());
                    if secret.digest().0[..] != blob.digest[..] {
                        return Err(Unusable(rejection::MALFORMED, "a secret does not have its digest"));
                    }
                    self.blobs.insert(secret.digest(), secret);
                }
                _ if self.asked => return Err(Unusable(rejection::MALFORMED, "only secrets were asked for")),
                change::Change::Put(put) => self.put(put)?,
                change::Change::Patch(patch) => {
                    let key = self.unnamed(&patch.kind, &patch.name)?;
                    wire::digests(&patch.secrets, limits::SECRETS)
                        .map_err(|Broken(what)| Unusable(rejection::MALFORMED, what))?;
                    // Copy, because a slice would keep the whole buffer and its keys alive.
                    let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
                    let secrets = patch.secrets.iter().map(copy).collect();
                    self.patches.insert(key, Patch { middle: copy(&patch.middle), secrets, ..patch });
                }
                change::Change::Remove(remove) => {
                    let key = self.unnamed(&remove.kind, &remove.name)?;
                    self.removes.insert(key);
                }
            }
        }
        Ok(())
    }

    fn put(&mut self, put: Put) -> Result<(), Unusable> {
        let key = self.unnamed(&put.kind, &put.name)?;
        let secrets = wire::digests(&put.secrets, limits::SECRETS)
            .map_err(|Broken(what)| Unusable(rejection::MALFORMED, what))?;
        // Copy, because a slice would keep the whole buffer and its keys alive.
        let put = checked(key, Bytes::copy_from_slice(&put.body), secrets)?;
        self.puts.insert(put.key.clone(), put);
        Ok(())
    }

    /// Returns the key of a change, unless the transfer already contains it.
    fn unnamed(&self, kind: &str, name: &str) -> Result<Key, Unusable> {
        let key = key(kind, name)?;
        let named = self.puts.contains_key(&key) || self.patches.contains_key(&key) || self.removes.contains(&key);
        if named { Err(Unusable(rejection::MALFORMED, "a resource is named twice")) } else { Ok(key) }
    }

    /// Converts patches into puts. Returns `None` if one does not fit the local body, which requires a resync.
    fn patched(&mut self, holdings: &dyn LocalState) -> Option<()> {
        for (key, patch) in std::mem::take(&mut self.patches) {
            let held = holdings.tree().get(&key).and_then(|_| holdings.body(&key))?;
            let secrets = wire::digests(&patch.secrets, limits::SECRETS).ok()?;
            let put = checked(key.clone(), spliced(&held, &patch)?, secrets).ok()?;
            self.puts.insert(key, put);
        }
        Some(())
    }

    /// Returns the referenced secrets that are in neither the transfer nor the volume.
    pub(super) fn missing(&self, holdings: &dyn LocalState) -> Vec<Digest> {
        let needed = self.puts.values().filter(|put| holdings.tree().get(&put.key) != Some(put.leaf));
        let mut needed: BTreeSet<Digest> = needed.flat_map(|put| put.secrets.iter().copied()).collect();
        // The digests in patches were validated during decoding.
        needed
            .extend(self.patches.values().flat_map(|patch| &patch.secrets).flat_map(|named| Digest::from_slice(named)));
        needed.into_iter().filter(|digest| !self.blobs.contains_key(digest) && !holdings.has_secret(digest)).collect()
    }

    /// Computes the changes to the local state and verifies the resulting root.
    pub(super) fn conclude(mut self, holdings: &dyn LocalState) -> Result<Outcome, Unusable> {
        let tree = holdings.tree();
        let base_root = tree.root_after(&BTreeMap::new());
        if !self.base_root.fits(&base_root) || self.patched(holdings).is_none() {
            return Ok(Outcome::NoBase);
        }
        let mut removes: BTreeSet<Key> = self.removes.into_iter().filter(|key| tree.get(key).is_some()).collect();
        for number in &self.replaced {
            let held = tree.bucket(*number).map(|(key, _)| key);
            removes.extend(held.filter(|key| !self.puts.contains_key(key)).cloned());
        }
        let puts: Vec<TransferPut> =
            self.puts.into_values().filter(|put| tree.get(&put.key) != Some(put.leaf)).collect();
        let mut changes: BTreeMap<Key, Option<Digest>> = removes.iter().map(|key| (key.clone(), None)).collect();
        changes.extend(puts.iter().map(|put| (put.key.clone(), Some(put.leaf))));
        if tree.root_after(&changes) != self.root {
            return Err(Unusable(rejection::ROOT_MISMATCH, "the transfer does not lead to the root that it names"));
        }
        if changes.is_empty() {
            return Ok(Outcome::Held);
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

fn key(kind: &str, name: &str) -> Result<Key, Unusable> {
    let checked = wire::name(kind, limits::NAME).and_then(|()| wire::name(name, limits::NAME));
    checked.map_err(|Broken(what)| Unusable(rejection::MALFORMED, what))?;
    Ok(Key::new(kind, name))
}

/// Builds a put if the body can be stored in the journal.
fn checked(key: Key, body: Bytes, secrets: Vec<Digest>) -> Result<TransferPut, Unusable> {
    if !is_one_json_line(&body) {
        return Err(Unusable(rejection::INVALID_BODY, "a body is not one JSON value on one line"));
    }
    let leaf = leaf(&key, &body);
    Ok(TransferPut { key, body, leaf, secrets })
}

/// Applies a patch to a body. Returns `None` if the body is too short.
fn spliced(held: &[u8], patch: &Patch) -> Option<Bytes> {
    let (head, tail) = (usize::try_from(patch.head).ok()?, usize::try_from(patch.tail).ok()?);
    let from = held.len().checked_sub(tail).filter(|from| head <= *from)?;
    Some([&held[..head], &patch.middle, &held[from..]].concat().into())
}

/// The body is embedded verbatim in a journal line.
fn is_one_json_line(body: &[u8]) -> bool {
    body.iter().all(|byte| *byte >= 0x20)
        && serde_json::from_slice::<&serde_json::value::RawValue>(body)
            .is_ok_and(|value| value.get().len() == body.len())
}
