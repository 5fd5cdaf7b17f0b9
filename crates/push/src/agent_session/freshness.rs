//! Tracks whether the agent's member sets follow those of a leader.

use std::sync::Arc;

use proxy_api::Digest;
use proxy_api::packed::Digests;

use crate::limits;

/// Whether the member sets are up to date on this stream.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    /// No leader serves the stream, or it could not renew its Lease.
    Stale,
    /// The changes that the agent missed are still arriving.
    Resyncing {
        /// The member root in Welcome. It is never reached if the fleet changes meanwhile.
        root: Digest,
        /// The sequence number that completes the resync, once a heartbeat has named one.
        seq: Option<u64>,
        heartbeats: u64,
    },
    Current,
}

impl Freshness {
    /// Returns the state after Welcome. An agent without member sets has nothing that could be stale.
    pub(super) fn welcomed(root: Digest, local: &dyn Digests<Arc<str>>) -> Freshness {
        if local.is_empty() { Freshness::Current } else { Freshness::Resyncing { root, seq: None, heartbeats: 0 } }
    }

    /// Handles a heartbeat, which has a member root if the controller has nothing more to send.
    pub(super) fn heartbeat(&mut self, member_seq: u64, has_root: bool) {
        if let Freshness::Resyncing { seq, heartbeats, .. } = self {
            *heartbeats += 1;
            // No heartbeat has a root while a set is rejected, which must not keep all other sets stale.
            if has_root || *heartbeats > limits::MISSES {
                seq.get_or_insert(member_seq);
            }
        }
    }

    /// Ends a resync if it is complete.
    pub(super) fn advance(&mut self, applied: u64, local_root: impl FnOnce() -> Digest) {
        if let Freshness::Resyncing { root, seq, .. } = self
            && (seq.is_some_and(|seq| seq <= applied) || *root == local_root())
        {
            *self = Freshness::Current;
        }
    }
}
