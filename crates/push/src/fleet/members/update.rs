//! Encodes the update of a member set once, for all sessions.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use proto::v1::members::Content;
use proto::v1::{Members, MembersDelta, MembersFull};

use super::{MemberSet, SetDelta};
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::MemberSets;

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
