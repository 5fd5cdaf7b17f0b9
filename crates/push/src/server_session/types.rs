//! Defines the inputs and events of the controller's session.

use std::sync::Arc;

use proto::v1::{AgentMessage, NotLeader, Timings};
use proxy_api::admin::NotLive;
use proxy_api::traffic::TrafficSample;
use proxy_api::{Digest, Key};

use crate::{Prefix, Version};

/// An agent, as identified by its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Agent {
    /// The pod's UID.
    pub uid: Arc<str>,
    /// The display name.
    pub name: String,
}

/// The controller's leadership state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// It is the leader and serves agents.
    Leading,
    /// It is a follower and knows of no leader. Streams stay open.
    Standby,
    /// It is a follower and redirects agents.
    NotLeader {
        /// The leader's address, if known.
        leader_address: Option<String>,
        /// The delay before the agent's next attempt.
        retry_ms: u32,
    },
    /// It was the leader and could not renew its Lease. Streams stay open, but nothing is pushed.
    Unsure,
}

impl Role {
    /// Returns the message that sends an agent to another replica, unless the agent should stay.
    pub fn redirect(&self) -> Option<NotLeader> {
        let Role::NotLeader { leader_address, retry_ms } = self else { return None };
        Some(NotLeader { leader_address: leader_address.clone().unwrap_or_default(), retry_ms: *retry_ms })
    }
}

/// An event for the session.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "inputs are not queued, and a box would cost an allocation per message")]
pub enum Input {
    /// The agent sent a message.
    Received(AgentMessage),
    /// The fleet changed, or its epoch was raised.
    FleetChanged,
    /// The controller's role changed.
    Role(Role),
    /// A newer session of the same identity took over.
    Supersede,
    /// The stream closed with [`Close::Gone`], [`Close::Expired`] or [`Close::Revoked`].
    Ended(Close),
    /// [`super::ServerSession::deadline`] has passed.
    Tick,
}

/// What the controller uses of Hello. The agent's identity comes only from its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HelloFacts {
    /// The highest epoch that the agent has seen.
    pub highest_epoch: u64,
    /// The applied version and root, if any.
    pub applied: Option<(Version, Digest)>,
    /// The member root.
    pub member_root: Digest,
    /// Leaves that crashed `scalwsd`.
    pub quarantined: Vec<Digest>,
    /// The version of its `scalwsd`.
    pub scalwsd_version: String,
    /// `starting`, `ready` or `down`.
    pub scalwsd_state: String,
    /// The latest roots that `scalwsd` has served without interruption, newest first, with their ages in milliseconds.
    pub served: Vec<(Prefix, u64)>,
    /// Whether `scalwsd` runs without a store for fleet-wide rate limits.
    pub lacks_rate_limit_store: bool,
}

/// A notification from a session to the controller.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The agent sent Hello.
    Hello(Box<HelloFacts>),
    /// The agent has seen this epoch and is ahead of the controller. The controller must persist a higher epoch, call
    /// `Fleet::raise_epoch` and wake the session, or step down.
    EpochReported(u64),
    /// The agent reported an implausibly high epoch and was rejected.
    EpochRejected(u64),
    /// Welcome was sent.
    Welcomed,
    /// The agent needs a full sync, and waits because too many others are in progress.
    AwaitsPermit,
    /// Resources crashed `scalwsd`. Pushes are blocked until the controller replaces them with their claims only.
    Quarantined {
        /// The quarantined leaves.
        leaves: Vec<Digest>,
        /// The desired resources that have these leaves.
        keys: Vec<Key>,
    },
    /// The agent sent an ACK. It is repeated for the same version when `not_live` changes.
    Applied {
        /// The version of the push.
        version: Version,
        /// The root of that version.
        root: Digest,
        /// The duration of each step.
        timings: Timings,
        /// Every resource that is not live.
        not_live: Vec<NotLive>,
    },
    /// The agent sent a NACK and keeps its previous configuration.
    Refused {
        /// The version of the push.
        version: Version,
        /// The root of that version.
        root: Digest,
        /// A [`crate::rejection`] code.
        code: String,
        /// A human-readable explanation.
        message: String,
        /// The leaves that caused the failure, if known.
        leaves: Vec<Digest>,
        /// Whether the push will be retried.
        transient: bool,
    },
    /// A push timed out without an ACK or NACK. A resync follows.
    Overdue {
        /// The version that was pushed.
        version: Version,
    },
    /// The agent has every set as of this member version, except those that it rejected.
    MembersCurrent {
        /// See `Published::member_version`.
        member_version: u64,
    },
    /// A member set was rejected, and the agent keeps the old members.
    MembersRefused {
        /// The name of the set.
        set: String,
        /// A [`crate::rejection`] code.
        code: String,
        /// A human-readable explanation.
        message: String,
    },
    /// The rejected sets that the agent still lacks. Precedes [`Event::MembersCurrent`] until it was reported empty
    /// once.
    MembersStillRefused(Vec<Arc<str>>),
    /// The agent replied to a heartbeat.
    HeartbeatReply {
        /// Whether `scalwsd` is failing to serve the applied configuration.
        proxy_down: bool,
    },
    /// The agent sent a sample that `Fleet::sample` asked for.
    Traffic {
        /// The version that its proxy served at the end of the interval.
        applied: Version,
        /// The requests since the previous sample.
        sample: TrafficSample,
    },
    /// The session closed. This is the last event.
    Closed(Close),
}

/// The [`Close::GoAway`] reason when there is no common protocol version.
pub const OTHER_PROTOCOL: &str = "unsupported_protocol";

/// The reason for which a session closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Close {
    /// The controller sent `NotLeader`, `RetryAfter`, `Unsupported` or `Superseded`.
    GoAway(&'static str),
    /// The peer disconnected.
    Gone,
    /// The agent's certificate expired.
    Expired,
    /// The agent is no longer authorized, because its pod or its fleet was deleted.
    Revoked,
    /// Hello did not arrive in time.
    NoHello,
    /// The agent missed three heartbeats.
    Silent,
    /// The peer violated the protocol.
    Protocol(&'static str),
}
