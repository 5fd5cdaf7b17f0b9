//! Encodes member updates once per set, and concatenates them into batches that sessions share.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use proto::v1::members::Content;
use proto::v1::{Members, MembersDelta, MembersFull};

use super::{MemberSet, MemberSets, SetDelta};
use crate::{Prefix, limits, wire};

/// Maximum number of shared batches. The agents of a fleet are at few distinct versions.
const BATCHES: usize = 32;
/// Maximum size of a shared batch in bytes.
const BATCH_BYTES: usize = 256 * 1024;
/// The initial capacity of a batch for each update, which suffices for a delta of one IPv4 endpoint.
const UPDATE_BYTES: usize = 48;

/// What member updates contain, for telemetry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UpdateSize {
    /// Whether any update is a full set.
    pub full: bool,
    /// The number of members that are added or removed.
    pub items: usize,
}

impl UpdateSize {
    /// Returns the size of one update.
    pub fn of(update: &Members) -> UpdateSize {
        match &update.content {
            Some(Content::Full(full)) => UpdateSize { full: true, items: full.members.len() },
            Some(Content::Delta(delta)) => UpdateSize { full: false, items: delta.add.len() + delta.remove.len() },
            None => UpdateSize::default(),
        }
    }

    /// Adds the size of another update.
    pub fn include(&mut self, other: UpdateSize) {
        self.full |= other.full;
        self.items += other.items;
    }
}

/// The updates from one member version to the current one, encoded without an epoch or sequence numbers so that they
/// are valid on any stream.
#[derive(Debug)]
pub struct MemberBatch {
    /// The member version that the updates follow.
    from: u64,
    /// The ID of each set, and whether its update includes the set's name.
    pub sets: Vec<(u32, bool)>,
    /// The length-delimited `Members` messages.
    pub encoded: Bytes,
    /// The total of all updates.
    pub size: UpdateSize,
}

/// A length-delimited update to the current state of a set.
pub(super) struct EncodedUpdate {
    /// The member version of the delta's base, or `None` for the full set.
    base: Option<u64>,
    named: bool,
    bytes: Box<[u8]>,
    size: UpdateSize,
}

impl MemberSet {
    /// Returns the shortest update, without an epoch or a sequence number, for an agent that has the set as of member
    /// version `from`. The first update for a set on a stream must be `named`.
    pub fn update(&self, from: Option<u64>, named: bool) -> Members {
        let strings = |members: &[Arc<str>]| members.iter().map(|member| String::from(&**member)).collect();
        let content = match from.and_then(|from| self.shorter_delta(from, named)) {
            Some((_, delta)) => Content::Delta(MembersDelta {
                base: if named { wire::raw_prefix(&delta.base) } else { Bytes::new() },
                add: strings(&delta.add),
                remove: delta.remove.clone(),
            }),
            None => Content::Full(MembersFull { members: strings(&self.members) }),
        };
        Members {
            epoch: 0,
            seq: 0,
            set_id: self.id,
            set_name: if named { self.name.to_string() } else { String::new() },
            content: Some(content),
            digest: wire::raw_prefix(&self.digest),
        }
    }

    /// Returns a delta and the version of its base, unless the full set is shorter.
    fn shorter_delta(&self, from: u64, named: bool) -> Option<(u64, &Arc<SetDelta>)> {
        // Only a named update includes the digest of its base.
        let overhead = if named { Prefix::LEN + 2 } else { 0 };
        self.base_and_delta(from).filter(|(_, delta)| delta.saves > overhead)
    }

    /// Returns the cached encoding of [`MemberSet::update`], or `None` if the set is deleted or too large.
    fn encoded_update(&mut self, from: u64, named: bool) -> Option<&EncodedUpdate> {
        let base = self.shorter_delta(from, named).map(|(base, _)| base);
        if let Some(index) = self.encoded.iter().position(|update| (update.base, update.named) == (base, named)) {
            return self.encoded.get(index);
        }
        if self.gone.is_some() || !self.fits() {
            return None;
        }
        let update = self.update(base, named);
        let bytes = update.encode_length_delimited_to_vec().into();
        let size = UpdateSize::of(&update);
        self.encoded.reserve_exact(1);
        self.encoded.push(EncodedUpdate { base, named, bytes, size });
        self.encoded.last()
    }
}

impl MemberSets {
    /// See [`crate::fleet::Fleet::member_batch`].
    pub(in crate::fleet) fn batch(
        &mut self,
        from: u64,
        max_updates: usize,
        is_announced: impl Fn(u32) -> bool,
    ) -> Option<Arc<MemberBatch>> {
        let is_usable = |batch: &&Arc<MemberBatch>| {
            batch.from == from
                && batch.sets.len() <= max_updates
                && batch.sets.iter().all(|(id, named)| is_announced(*id) != *named)
        };
        if let Some(batch) = self.batches.iter().find(is_usable) {
            return Some(Arc::clone(batch));
        }
        let changes = usize::try_from(self.version.saturating_sub(from)).unwrap_or(usize::MAX).min(max_updates);
        let mut sets = Vec::with_capacity(changes);
        let mut encoded = Vec::with_capacity(changes * UPDATE_BYTES);
        let mut size = UpdateSize::default();
        for (version, slot) in self.by_version.range(from + 1..) {
            let set = &mut self.sets[*slot];
            // The set is indexed again by its latest version.
            if *version < set.version {
                continue;
            }
            if sets.len() >= max_updates || encoded.len() >= limits::MEMBER_BATCH {
                return None;
            }
            let id = set.id;
            let named = !is_announced(set.id);
            let update = set.encoded_update(from, named)?;
            sets.push((id, named));
            encoded.extend_from_slice(&update.bytes);
            size.include(update.size);
        }
        if sets.is_empty() {
            return None;
        }
        let batch = Arc::new(MemberBatch { from, sets, encoded: encoded.into(), size });
        if batch.encoded.len() <= BATCH_BYTES {
            self.batches.truncate(BATCHES - 1);
            self.batches.push_front(Arc::clone(&batch));
        }
        Some(batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(sets: &mut MemberSets, name: &str, serial: u64) {
        let members = (0..4).map(|n| format!("10.0.0.{n}:80").into()).chain([format!("11.0.0.{serial}:80").into()]);
        sets.set(name.into(), Some(members.collect()), 1);
        sets.settle(1);
    }

    #[test]
    fn batches_from_any_version_reuse_the_encoded_updates_of_each_set() {
        let mut sets = MemberSets::default();
        (0..10).for_each(|set| put(&mut sets, &set.to_string(), 0));
        sets.root_changed();
        for serial in 1..=2 {
            (0..10).for_each(|set| put(&mut sets, &set.to_string(), serial));
            for (from, named) in (0..sets.version).flat_map(|from| [(from, false), (from, true)]) {
                let mut changed: Vec<_> = sets.sets.iter().filter(|set| set.version > from).collect();
                changed.sort_by_key(|set| set.version);
                let encode = |set: &MemberSet| set.update(Some(from), named).encode_length_delimited_to_vec();
                let expected: Vec<u8> = changed.into_iter().flat_map(encode).collect();
                assert_eq!(sets.batch(from, 10, |_| !named).unwrap().encoded, expected, "from {from}");
            }
            // The full set and a delta from each earlier state, both with and without the name.
            assert!(sets.sets.iter().all(|set| set.encoded.len() as u64 == 2 * (serial + 1)));
        }
    }

    #[test]
    fn there_is_no_batch_past_the_window_a_deletion_or_an_oversized_set() {
        let mut sets = MemberSets::default();
        for name in ["a", "b"].into_iter() {
            put(&mut sets, name, 0);
        }
        assert_eq!([2, 1].map(|window| sets.batch(0, window, |_| false).is_some()), [true, false]);
        for members in [None, Some(["x".repeat(limits::MEMBER + 1).into()].into())] {
            sets.set("a".into(), members, 1);
            sets.settle(1);
            assert!(sets.batch(0, 2, |_| false).is_none());
        }
    }
}
