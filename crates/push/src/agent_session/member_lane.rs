//! Receives member updates: checks sequence numbers, resolves set IDs and tracks acknowledgments.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use proto::v1::members::Content;
use proto::v1::{Members, MembersBatch};
use proxy_api::Digest;
use proxy_api::digest::members;

use super::MembersChange;
use super::set_names::SetNames;
use crate::Prefix;
use crate::limits;
use crate::wire::{self, ProtocolError};

/// A validated member update.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) seq: u64,
    pub(super) set: Arc<str>,
    pub(super) change: MembersChange,
    pub(super) digest: Prefix,
}

/// The result of decoding a member message.
#[derive(Debug)]
pub(super) enum Decoded {
    Change(Change),
    /// The content is invalid, and the set stays unchanged.
    Rejection {
        seq: u64,
        set: Arc<str>,
        why: &'static str,
    },
}

impl Decoded {
    fn new(seq: u64, set: Arc<str>, digest: Prefix, change: Result<MembersChange, &'static str>) -> Decoded {
        match change {
            Ok(change) => Decoded::Change(Change { seq, set, change, digest }),
            Err(why) => Decoded::Rejection { seq, set, why },
        }
    }
}

/// The member updates of one stream.
#[derive(Debug, Default)]
pub(super) struct MemberLane {
    received: u64,
    applied: u64,
    /// The last sequence number and the size of each batch that is not complete.
    pending: VecDeque<(u64, usize)>,
    /// The parts of the next batch that have arrived.
    partial: Vec<u8>,
    names: SetNames,
    /// Sequence numbers above `applied` that completed without a call to `scalwsd`.
    settled: BTreeSet<u64>,
    /// The member root that the controller expects at a sequence number.
    expected: Option<(u64, Digest)>,
}

impl MemberLane {
    /// Returns the sequence number up to which all messages are complete.
    pub(super) fn applied(&self) -> u64 {
        self.applied
    }

    fn take(&mut self, seq: u64, message: Members) -> Result<Decoded, ProtocolError> {
        match message.content.ok_or(ProtocolError("a member message without content"))? {
            Content::Drop(_) => {
                wire::name(&message.set_name, limits::SET_NAME)?;
                self.names.remove(message.set_id, &message.set_name);

                let digest = Prefix::of(&members(&message.set_name, []));
                Ok(Decoded::new(seq, message.set_name.as_str().into(), digest, Ok(MembersChange::Drop)))
            }
            Content::Full(full) => {
                let digest = wire::prefix(&message.digest)?;
                let (set, _) = self.name(message.set_id, &message.set_name, digest)?;

                let change = full_change(&set, digest, full.members);
                Ok(Decoded::new(seq, set, digest, change))
            }
            Content::Delta(delta) => {
                let digest = wire::prefix(&message.digest)?;
                let (set, previous_digest) = self.name(message.set_id, &message.set_name, digest)?;

                // An empty base stands for the result of the set's previous message on this stream.
                let base = match &delta.base[..] {
                    [] => previous_digest.ok_or(ProtocolError("member delta without a base"))?,
                    base => wire::prefix(base)?,
                };
                Ok(Decoded::new(seq, set, digest, delta_change(base, delta.add, delta.remove)))
            }
        }
    }

    /// Returns the bytes of a batch once its last part has arrived.
    fn assemble(&mut self, part: MembersBatch) -> Result<Option<Bytes>, ProtocolError> {
        let expected = (self.received + 1, self.partial.len() as u64);
        if (part.seq, part.offset) < expected || part.updates.is_empty() {
            // Ignore a duplicate.
            return Ok(None);
        }
        if (part.seq, part.offset) > expected {
            return Err(ProtocolError("a member message is missing"));
        }
        if self.partial.len() + part.updates.len() > limits::MESSAGE {
            return Err(ProtocolError("a batch of member updates is too long"));
        }

        if part.offset == 0 && part.remaining == 0 {
            return Ok(Some(part.updates));
        }
        self.partial.extend_from_slice(&part.updates);
        if part.remaining > 0 {
            return Ok(None);
        }
        Ok(Some(std::mem::take(&mut self.partial).into()))
    }

    pub(super) fn take_batch(&mut self, part: MembersBatch) -> Result<Vec<Decoded>, ProtocolError> {
        let Some(mut updates) = self.assemble(part)? else { return Ok(Vec::new()) };
        let bytes = updates.len();
        let pending: usize = self.pending.iter().map(|(_, bytes)| bytes).sum();
        if pending >= limits::MEMBER_WINDOW {
            return Err(ProtocolError("too many unacknowledged member updates"));
        }

        let mut decoded = Vec::new();
        while !updates.is_empty() {
            if bytes - updates.len() >= limits::MEMBER_BATCH {
                return Err(ProtocolError("too many member updates in one batch"));
            }
            let update = Members::decode_length_delimited(&mut updates);
            let update = update.map_err(|_| ProtocolError("a malformed member update"))?;
            self.received += 1;
            decoded.push(self.take(self.received, update)?);
        }
        self.pending.push_back((self.received, bytes));
        Ok(decoded)
    }

    /// Returns the set's name and previous digest. Only the first message for a set carries the name.
    fn name(&mut self, id: u32, name: &str, digest: Prefix) -> Result<(Arc<str>, Option<Prefix>), ProtocolError> {
        if name.is_empty() {
            let (name, last) = self.names.update(id, digest).ok_or(ProtocolError("unknown member set ID"))?;
            return Ok((name, Some(last)));
        }
        wire::name(name, limits::SET_NAME)?;
        self.names.insert(id, name, digest);
        Ok((name.into(), None))
    }

    /// Marks messages up to `seq` as complete. Returns the number to acknowledge if that completes a batch.
    pub(super) fn done(&mut self, seq: u64) -> Option<u64> {
        self.applied = self.applied.max(seq.min(self.received));
        while self.settled.remove(&(self.applied + 1)) {
            self.applied += 1;
        }
        let applied = self.applied;
        self.settled.retain(|number| *number > applied);

        let before = self.pending.len();
        self.pending.retain(|(last_seq, _)| *last_seq > applied);
        (self.pending.len() < before).then_some(applied)
    }

    /// Completes a message that needs no call to `scalwsd`.
    pub(super) fn settle(&mut self, seq: u64) -> Option<u64> {
        self.settled.insert(seq);
        self.done(0)
    }

    /// Records the member root that a heartbeat announced for `seq`.
    pub(super) fn expect(&mut self, seq: u64, root: Option<Digest>) -> Result<(), ProtocolError> {
        if seq > self.received {
            return Err(ProtocolError("a member message is missing"));
        }
        self.expected = root.map(|root| (seq, root));
        Ok(())
    }

    /// Returns whether `root` differs from the root expected at this sequence number, at most once per heartbeat.
    pub(super) fn differs(&mut self, root: Digest) -> bool {
        let Some((seq, expected)) = self.expected else { return false };
        if seq > self.applied {
            return false;
        }

        self.expected = None;
        // Once later updates are applied, the roots are not comparable.
        seq == self.applied && expected != root
    }
}

/// Validates the members of a full set against its digest.
fn full_change(set: &str, digest: Prefix, all: Vec<String>) -> Result<MembersChange, &'static str> {
    let all = sorted(all)?;
    if !digest.fits(&members(set, all.iter().map(|member| &**member))) {
        return Err("members do not match their digest");
    }
    Ok(MembersChange::Full(all))
}

/// Validates a delta. `remove` has indexes into the sorted members of the base.
fn delta_change(base: Prefix, add: Vec<String>, remove: Vec<u32>) -> Result<MembersChange, &'static str> {
    let add = sorted(add)?;
    if remove.len() > limits::MEMBERS || !remove.is_sorted_by(|a, b| a < b) {
        return Err("member indexes are unsorted or exceed the limit");
    }
    Ok(MembersChange::Delta { base, add, remove })
}

/// Checks that the members are sorted, unique and within the limits.
fn sorted(members: Vec<String>) -> Result<Vec<Arc<str>>, &'static str> {
    if members.len() > limits::MEMBERS {
        return Err("too many members");
    }
    if members.iter().any(|member| member.is_empty() || member.len() > limits::MEMBER) {
        return Err("a member is empty or too long");
    }
    if !members.is_sorted_by(|a, b| a < b) {
        return Err("members are not sorted");
    }
    Ok(members.into_iter().map(Arc::from).collect())
}
