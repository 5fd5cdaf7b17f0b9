//! Decides when to compact a journal and estimates record sizes.

use std::collections::BTreeMap;
use std::sync::Arc;

use proxy_api::members::MemberSet;
use proxy_api::{Key, Record, Stored};

/// Minimum journal size for compaction, in bytes.
pub(super) const FLOOR: u64 = 64 * 1024;

/// Returns whether a journal is larger than both `floor` and twice its live data.
pub(super) fn is_due(len: u64, live: u64, floor: u64) -> bool {
    len > floor && len > live.saturating_mul(2)
}

/// Returns a member journal with one record per set.
pub(super) fn members_journal(id: &str, sets: &BTreeMap<Arc<str>, MemberSet>) -> Vec<u8> {
    let mut out = Vec::new();
    Record::Journal { id: id.to_owned() }.encode_into(&mut out);
    for (name, set) in sets {
        set.record(name).encode_into(&mut out);
    }
    out
}

/// Returns the approximate size of a put record.
pub(super) fn put_len(key: &Key, stored: &Stored) -> u64 {
    let digest = 67;
    (key.kind.len() + key.name.len() + stored.body.len() + stored.secrets.len() * digest + 40) as u64
}

/// Returns the approximate size of a set record.
pub(super) fn set_len(name: &str, set: &MemberSet) -> u64 {
    let quotes = 3;
    set.members.iter().map(|m| (m.len() + quotes) as u64).sum::<u64>() + name.len() as u64 + 110
}
