//! Encodes the update of a member set once, for all sessions.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use proto::v1::members::Content;
use proto::v1::{Members, MembersDelta, MembersFull};

use super::small_updates::Key;
use super::{MemberSet, MemberSets, SetDelta, UpdateBuffer};
use crate::{Prefix, wire};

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
    fn of(update: &Members) -> UpdateSize {
        match &update.content {
            Some(Content::Full(full)) => UpdateSize { full: true, items: full.members.len() },
            Some(Content::Delta(delta)) => UpdateSize { full: false, items: delta.add.len() + delta.remove.len() },
            Some(Content::Drop(_)) | None => UpdateSize::default(),
        }
    }

    /// Adds the size of another update.
    pub fn include(&mut self, other: UpdateSize) {
        self.full |= other.full;
        self.items += other.items;
    }
}

/// An update to the current state of a set.
#[derive(Clone, Debug)]
pub struct EncodedUpdate {
    /// The member version of the delta's base, or `None` for the full set.
    base: Option<u64>,
    named: bool,
    /// The length-delimited `Members` message, which all sessions share.
    pub bytes: Arc<[u8]>,
    /// What it contains.
    pub size: UpdateSize,
}

impl MemberSet {
    fn update(&self, from: Option<u64>, named: bool) -> Members {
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

    /// Returns the shortest update for an agent that has the set as of member version `from`, or `None` if that is
    /// unknown. The first update for a set on a stream must be `named`. Returns `None` if the set is too large.
    pub fn encode_update(&self, from: Option<u64>, named: bool) -> Option<EncodedUpdate> {
        let base = from.and_then(|from| self.shorter_delta(from, named)).map(|(base, _)| base);
        let mut cache = self.encoded.borrow_mut();
        if let Some(cached) = cache.iter().find(|update| update.base == base && update.named == named) {
            return Some(cached.clone());
        }
        if self.is_too_large {
            return None;
        }

        let update = self.update(base, named);
        let bytes = update.encode_length_delimited_to_vec().into();
        let encoded = EncodedUpdate { base, named, bytes, size: UpdateSize::of(&update) };
        cache.reserve_exact(1);
        cache.push(encoded.clone());
        Some(encoded)
    }
}

impl MemberSets {
    /// Appends the result of [`MemberSet::encode_update`] to `buffer`. Returns `false` if the set is too large.
    pub fn append_update(&self, set: &MemberSet, from: Option<u64>, named: bool, buffer: &mut UpdateBuffer) -> bool {
        let mut small = self.small_updates.borrow_mut();
        let is_common = from.is_none() || from == set.previous;
        let key = is_common.then_some(Key { id: set.id, from_previous: from.is_some(), named });
        if let Some((bytes, size)) = key.and_then(|key| small.get(key)) {
            buffer.copy(bytes, size);
            return true;
        }

        let Some(update) = set.encode_update(from, named) else { return false };
        if let Some(key) = key {
            small.insert(key, &update, self.sets.len());
        }
        buffer.share(update.bytes, update.size);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Sizes;

    #[test]
    fn a_copied_update_equals_the_encoded_one_while_sets_change_grow_and_reuse_ids() {
        let mut sets = MemberSets { sizes: Sizes { tombstones: 1, ..Sizes::default() }, ..MemberSets::default() };
        for step in 0..300_u64 {
            let members = (step % 3..step % 47).map(|n| Arc::from(format!("10.0.0.{n}:80")));
            sets.set((step % 7).to_string().into(), (step % 5 > 0).then(|| members.collect()), 1);

            for (_, set) in sets.iter() {
                let bases = set.earlier_versions().map(Some).chain([None]);
                for (from, named) in bases.flat_map(|from| [(from, false), (from, true)]) {
                    let mut buffer = UpdateBuffer::default();
                    assert!(sets.append_update(set, from, named, &mut buffer));
                    assert!(sets.append_update(set, from, named, &mut buffer));

                    let update = set.update(from, named);
                    assert_eq!(buffer.part(0..buffer.bytes()), update.encode_length_delimited_to_vec().repeat(2));
                    assert_eq!(buffer.size().items, 2 * UpdateSize::of(&update).items);
                }
            }
        }
    }

    #[test]
    fn each_distinct_update_is_encoded_once_whatever_an_agent_has_missed() {
        let mut sets = MemberSets::default();
        for serial in 1..=3 {
            for name in 0..10 {
                let members = (0..4).map(|n| format!("10.0.0.{n}:80")).chain([format!("11.0.0.{serial}:80")]);
                sets.set(name.to_string().into(), Some(members.map(Arc::from).collect()), 1);
            }
            for set in sets.by_id() {
                for (from, named) in (0..set.version).flat_map(|from| [(from, false), (from, true)]) {
                    let encoded = set.encode_update(Some(from), named).unwrap();
                    assert_eq!(*encoded.bytes, set.update(Some(from), named).encode_length_delimited_to_vec());
                }
                // The full set and a delta from each earlier state, both with and without the name.
                assert_eq!(set.encoded.borrow().len(), 2 * serial);
            }
        }
    }
}
