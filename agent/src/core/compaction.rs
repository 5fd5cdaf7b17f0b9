//! Decides when to compact a journal and estimates record sizes.

use proxy_api::members::MemberSet;
use proxy_api::packed::PackedResource;

/// Minimum journal size for compaction, in bytes.
pub(super) const FLOOR: u64 = 64 * 1024;

/// Returns whether a journal is larger than both `floor` and twice its live data.
pub(super) fn is_due(len: u64, live: u64, floor: u64) -> bool {
    len > floor && len > live.saturating_mul(2)
}

/// Returns the approximate size of a put record.
pub(super) fn put_len(resource: PackedResource<'_>) -> u64 {
    let digest = 67;
    let key = resource.key();
    (key.kind().len() + key.name().len() + resource.body_len() + resource.secrets().len() * digest + 40) as u64
}

/// Returns the approximate size of a set record.
pub(super) fn set_len(name: &str, set: &MemberSet) -> u64 {
    let quotes = 3;
    set.members.iter().map(|m| (m.len() + quotes) as u64).sum::<u64>() + name.len() as u64 + 110
}
