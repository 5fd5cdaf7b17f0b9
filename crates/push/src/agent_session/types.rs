//! Defines the inputs and effects of the agent's session.

use std::sync::Arc;

use bytes::Bytes;
pub use proto::v1::{AgentMessage, ControllerMessage, Timings};
use proxy_api::admin::NotLive;
use proxy_api::members::MemberSet;
pub use proxy_api::packed::Digests;
use proxy_api::packed::Resources;
use proxy_api::{Digest, Key};

use crate::secret::Secret;
use crate::{Prefix, Version, ViewQuery};

/// A read-only view of the agent's current state.
///
/// During an [`Effect::Apply`] or [`Effect::Adopt`] it may show the old or the new state.
pub trait LocalState {
    /// Returns the digests of the accepted configuration, without leaves whose key file is missing or corrupt.
    fn tree(&self) -> &dyn Digests<Key>;
    /// Returns the digests of the member sets that `scalwsd` last confirmed.
    fn members(&self) -> &dyn Digests<Arc<str>>;
    /// Returns whether the volume has an intact file for this secret.
    fn has_secret(&self, digest: &Digest) -> bool;
    /// Returns the body of a resource. If this is `None`, a patch to it causes a resync.
    fn body(&self, key: &Key) -> Option<Bytes>;
}

/// The state of the volume and of `scalwsd` to report in Hello.
#[derive(Clone, Debug, Default)]
pub struct HelloFacts {
    /// A random ID that changes each time the agent starts.
    pub boot_id: String,
    /// The highest schema version that `scalwsd` supports.
    pub schema_version: u32,
    /// The highest epoch on the volume.
    pub highest_epoch: u64,
    /// Version of the last accepted transaction, if there is one.
    pub applied: Option<Version>,
    /// Leaves that crashed `scalwsd`.
    pub quarantined: Vec<Digest>,
    /// The version of `scalwsd`.
    pub scalwsd_version: String,
    /// `starting`, `ready` or `down`.
    pub scalwsd_state: String,
    /// The latest roots that `scalwsd` has served without interruption, newest first, with their ages in milliseconds.
    pub served: Vec<(Prefix, u64)>,
    /// Whether `scalwsd` runs without a store for fleet-wide rate limits.
    pub lacks_rate_limit_store: bool,
}

/// An event for the session.
#[derive(Debug)]
pub enum Input {
    /// The stream is open. The session sends Hello.
    Connected(HelloFacts),
    /// The controller sent a message.
    Received(ControllerMessage),
    /// [`Effect::Apply`] or [`Effect::Adopt`] succeeded. The session sends an ACK.
    Applied {
        /// The version of the push.
        version: Version,
        /// The root that `scalwsd` runs.
        root: Digest,
        /// The duration of each step.
        timings: Timings,
        /// Every resource that is not live.
        not_live: Vec<NotLive>,
    },
    /// [`Effect::Apply`] or [`Effect::Adopt`] failed and changed nothing. The session sends a NACK.
    Refused {
        /// The version of the push.
        version: Version,
        /// The rejected root.
        root: Digest,
        /// A [`crate::rejection`] code.
        code: String,
        /// A human-readable explanation.
        message: String,
        /// The leaves that caused the failure, if known.
        leaves: Vec<Digest>,
        /// Whether a retry of the same root may succeed.
        transient: bool,
    },
    /// All member messages up to `seq` were applied, rejected or marked for resync.
    MembersApplied {
        /// The `seq` of [`Effect::Members`].
        seq: u64,
        /// The member root that `scalwsd` confirmed.
        root: Digest,
    },
    /// A delta does not match the local set, so the full set is needed. Precedes [`Input::MembersApplied`].
    MembersBaseUnknown {
        /// The name of the set.
        set: Arc<str>,
    },
    /// `scalwsd` rejected a set and keeps the old members. Precedes [`Input::MembersApplied`].
    MembersRefused {
        /// The `seq` of [`Effect::Members`].
        seq: u64,
        /// The name of the set.
        set: Arc<str>,
        /// A [`crate::rejection`] code.
        code: String,
        /// A human-readable explanation.
        message: String,
    },
    /// The list of resources that are not live changed without a reload.
    NotLiveChanged(Vec<NotLive>),
    /// The local state changed outside the session, for example after a restart of `scalwsd`.
    LocalStateChanged,
    /// `scalwsd` stopped or resumed serving the applied configuration. Valid only after [`Input::Connected`].
    ProxyDown(bool),
    /// The result of [`Effect::SampleTraffic`].
    Traffic(proxy_api::traffic::TrafficSample),
    /// [`super::AgentSession::deadline`] has passed.
    Tick,
}

/// A verified configuration transfer, ready to be journaled.
#[derive(Clone, PartialEq, Eq)]
pub struct Transfer {
    /// The resulting version.
    pub version: Version,
    /// The agent's current root.
    pub base_root: Digest,
    /// The resulting root, verified by the session.
    pub root: Digest,
    /// New and changed resources, whose secrets are on the volume or in [`Transfer::blobs`].
    pub puts: Resources,
    /// Existing resources to remove, sorted by key. Includes those omitted from a replaced bucket.
    pub removes: Vec<Key>,
    /// Secrets to write first, each verified against its digest.
    pub blobs: Vec<(Digest, Secret)>,
}

impl std::fmt::Debug for Transfer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let puts = self.puts.len();
        let removes = self.removes.len();
        write!(f, "Transfer({} {:?} to {:?}, {puts} puts, {removes} removes)", self.version, self.base_root, self.root)
    }
}

/// An update to a member set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembersChange {
    /// The complete list of members, sorted and unique.
    Full(Vec<Arc<str>>),
    /// A delta. If its base or result does not match, report [`Input::MembersBaseUnknown`].
    Delta {
        /// The digest prefix of the previous set.
        base: Prefix,
        /// Members to add, sorted.
        add: Vec<Arc<str>>,
        /// Indexes into the previous members to remove, ascending.
        remove: Vec<u32>,
    },
    /// The set is deleted.
    Drop,
}

impl MembersChange {
    /// Returns the updated set, which is empty for a drop, or `None` if a delta does not apply. The caller must verify
    /// the resulting digest.
    pub fn result(&self, name: &str, current: Option<&MemberSet>) -> Option<MemberSet> {
        Some(match self {
            MembersChange::Full(members) => MemberSet::new(name, members.clone()),
            MembersChange::Drop => MemberSet::new(name, Vec::new()),
            MembersChange::Delta { base, add, remove } => {
                let current = current.filter(|current| base.fits(&current.digest))?;
                let mut members = Vec::with_capacity(current.members.len() + add.len());
                let mut next = 0;
                for at in remove {
                    let at = usize::try_from(*at).ok()?;
                    members.extend_from_slice(current.members.get(next..at)?);
                    next = at + 1;
                }
                members.extend_from_slice(current.members.get(next..)?);
                members.extend_from_slice(add);
                MemberSet::new(name, members)
            }
        })
    }
}

/// An action for the agent. Effects must be performed in order.
#[derive(Debug)]
pub enum Effect {
    /// Write this message to the stream.
    Send(AgentMessage),
    /// Journal, reload and read back, then report [`Input::Applied`] or [`Input::Refused`]. At most one is pending.
    Apply(Box<Transfer>),
    /// The agent already has this root. Journal the version if it is new, then report as for `Apply`.
    Adopt {
        /// The version of the push.
        version: Version,
        /// The agent's current root.
        root: Digest,
    },
    /// Write this epoch to the journal before acting on any of its messages.
    RecordEpoch(u64),
    /// Update a member set in `seq` order, then report [`Input::MembersApplied`], which is cumulative.
    Members {
        /// The sequence number on this stream.
        seq: u64,
        /// The name of the set.
        set: Arc<str>,
        /// The update.
        change: MembersChange,
        /// The digest prefix of the resulting set, which is empty for a drop.
        digest: Prefix,
    },
    /// The controller started serving this agent.
    Welcomed {
        /// The desired version.
        version: Version,
        /// The root of that version.
        root: Digest,
    },
    /// The leader could not renew its Lease. Keep the stream and try other controller replicas.
    LeaderUnsure,
    /// Take a sample of the proxy's traffic and report it with [`Input::Traffic`]. A failure needs no report.
    SampleTraffic,
    /// Pass this query to `scalwsd`, and its response to [`crate::grpc::client::Link::reports`].
    Query(ViewQuery),
    /// Close the stream. This is the last effect.
    Close(Close),
}

/// The reason for which an agent closes its stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Close {
    /// The controller is not the leader.
    NotLeader {
        /// The leader's address, if known.
        leader_address: Option<String>,
        /// The delay before the next attempt.
        retry_ms: u64,
    },
    /// The controller requested a later retry.
    RetryAfter {
        /// The delay in milliseconds.
        ms: u64,
    },
    /// A newer session with the same identity replaced this one.
    Superseded,
    /// The controller rejected the volume's epoch as implausible. Reset the epoch and restart.
    EpochRejected,
    /// The controller is incompatible with this agent.
    Unsupported {
        /// The unsupported feature.
        what: String,
    },
    /// A deposed leader sent an outdated epoch or version.
    Fenced {
        /// The version received.
        got: Version,
        /// The highest version seen.
        seen: Version,
    },
    /// The controller missed three heartbeats.
    Silent,
    /// The peer violated the protocol.
    Protocol(&'static str),
}
