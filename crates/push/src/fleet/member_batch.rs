//! Defines an encoded batch of member updates, which sessions at the same member version share.

use bytes::Bytes;

/// Member updates, encoded without an epoch or sequence numbers so that they are valid on any stream.
#[derive(Debug)]
pub struct MemberBatch {
    /// The member version that the updates follow.
    pub from: u64,
    /// The ID of each set, and whether its update includes the set's name.
    pub sets: Vec<(u32, bool)>,
    /// The length-delimited `Members` messages.
    pub encoded: Bytes,
    /// Whether any update is a full set.
    pub full: bool,
    /// The number of members that are added or removed.
    pub items: usize,
}
