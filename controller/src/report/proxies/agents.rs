//! Tracks each agent's connection and the version it has applied.

use std::collections::BTreeMap;
use std::sync::Arc;

use proxy_api::Digest;
use proxy_api::admin::{NotLive, codes};
use push::{Prefix, Version};
use status::{AgentState, NotLiveReason, display_name};

use super::change_log::Progress;
use super::root_history::ServedEarlier;
use super::version_times::VersionTimes;
use crate::telemetry::timeline::Lane;

/// The UID of an agent, the version that it served, and a sample of its traffic.
pub type AgentSample = (String, Version, proxy_api::traffic::TrafficSample);

/// A running pod of a fleet's workload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyPod {
    /// `spec.nodeName`.
    pub node: String,
    /// Whether the pod's `Ready` condition is true, so that Services route to it.
    pub ready: bool,
}

/// The running pods of a fleet by name. They let a new leader report agents that never connected.
pub type ExpectedPods = BTreeMap<String, ProxyPod>;

/// An agent's NACK of a whole generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The rejected epoch and generation.
    pub version: Version,
    /// A stable, machine-readable reason.
    pub code: String,
    /// A human-readable explanation.
    pub message: String,
    /// Whether a retry may succeed.
    pub transient: bool,
}

/// The last known state of an agent. Times are microseconds since the controller started.
#[derive(Clone, Debug, Default)]
pub struct Agent {
    /// Whether the agent has a stream that receives pushes.
    pub connected: bool,
    /// Whether the agent has a stream, even a parked one.
    pub(crate) has_stream: bool,
    /// The agent's pod, while it is running and not terminating.
    pub pod: Option<ProxyPod>,
    /// Whether the agent was turned away for an unsupported protocol version.
    pub outdated: bool,
    /// Whether `scalwsd` fails to serve the applied configuration.
    pub proxy_down: bool,
    /// The heartbeat interval.
    pub(crate) heartbeat_us: Option<u64>,
    /// The ID of the current session.
    pub session: u64,
    /// The pod UID.
    pub uid: String,
    /// The `scalwsd` release.
    pub scalwsd_version: String,
    /// Whether `scalwsd` runs without a store for fleet-wide rate limits.
    pub(crate) lacks_rate_limit_store: bool,
    /// The last acknowledged version.
    pub applied: Option<Version>,
    /// The root digest of that version.
    pub root: Option<Digest>,
    /// The last acknowledged member version.
    pub member_version: u64,
    /// Resources that the proxy loaded but cannot serve, by `kind/name`.
    pub not_live: BTreeMap<String, NotLive>,
    /// Whether the agent may have truncated `not_live`.
    pub(crate) not_live_truncated: bool,
    /// The last NACK, until the agent applies that version or a later one.
    pub refused: Option<Rejection>,
    /// Rejected member sets, with the reason.
    pub refused_sets: BTreeMap<String, String>,
    /// When the last message arrived.
    pub last_seen_us: u64,
    /// When the Hello arrived.
    pub connected_us: u64,
    /// The time to the last configuration ACK, from the oldest change that it covers, or from Hello in an initial sync.
    pub lag_us: Option<u64>,
    /// When the first and the most recent generations of this stream and epoch were applied.
    pub(crate) history: VersionTimes<16>,
    /// What the proxy served before this stream.
    pub(crate) served_earlier: ServedEarlier,
    /// When `not_live` last changed or the proxy was last down.
    pub(crate) recovered_us: u64,
    /// The root of each lane in Hello, unless the proxy had no configuration.
    pub(crate) hello_roots: Option<[Digest; Lane::ALL.len()]>,
    /// How far the proxy has come in each lane. It outlasts the stream.
    pub(crate) progress: [Progress; Lane::ALL.len()],
    /// The state and the rounded lag in seconds at the last health check.
    pub(crate) last_health: (AgentState, u64),
}

impl Agent {
    /// Returns the pod's node, or "" if unknown.
    pub fn node(&self) -> &str {
        self.pod.as_ref().map_or("", |pod| &pod.node)
    }

    /// Returns the agent's key in [`AppliedCounts`], or `None` while it is disconnected.
    pub(super) fn count_key(&self) -> Option<Option<Version>> {
        self.connected.then_some(self.applied)
    }

    /// Returns the listeners that failed to open for a transient reason, such as a port in use.
    pub fn closed_listeners(&self) -> impl Iterator<Item = &NotLive> {
        self.failed_listeners().filter(|entry| codes::is_environment(&entry.code))
    }

    /// Returns the configured listeners that are not open.
    pub(crate) fn failed_listeners(&self) -> impl Iterator<Item = &NotLive> {
        const KIND: &str = "listener/";
        self.not_live
            .range(KIND.to_owned()..)
            .map(|(_, entry)| entry)
            .take_while(|entry| entry.resource.starts_with(KIND))
    }
}

/// Converts a proxy's report of a resource that it does not serve.
pub(in crate::report) fn resource_failed(entry: &NotLive) -> NotLiveReason {
    let NotLive { resource, code, message } = entry.clone();
    NotLiveReason::ResourceFailed { resource: display_name(&resource), code, message }
}

/// The number of connected agents at each applied version (`None`: nothing applied). Every ACK needs the minimum, and
/// this avoids a scan of all agents.
pub(crate) type AppliedCounts = BTreeMap<Option<Version>, usize>;

/// A message from an agent, or a change of its stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentEvent {
    /// The agent sent its Hello.
    Hello {
        /// The session ID.
        session: u64,
        /// The pod UID.
        uid: String,
        /// The `scalwsd` release.
        scalwsd_version: String,
    },
    /// The configuration root and the member root in Hello, unless the proxy has no configuration.
    Roots(Option<[Digest; Lane::ALL.len()]>),
    /// The roots that Hello lists as served, newest first, with their ages in milliseconds.
    Served(Vec<(Prefix, u64)>),
    /// Hello says that `scalwsd` runs without a store for fleet-wide rate limits.
    NoRateLimitStore,
    /// The agent must acknowledge heartbeats from now on.
    Heartbeats {
        /// The interval in milliseconds.
        every_ms: u64,
    },
    /// The agent acknowledged a heartbeat.
    HeartbeatReply {
        /// Whether `scalwsd` fails to serve the applied configuration.
        proxy_down: bool,
    },
    /// The agent supports none of the controller's protocol versions.
    Outdated,
    /// The rejected member sets that the agent still lacks, sorted.
    MembersStillRejected(Vec<Arc<str>>),
    /// The agent was admitted and receives pushes.
    Welcomed {
        /// The session ID.
        session: u64,
    },
    /// The stream closed.
    Disconnected {
        /// The session ID.
        session: u64,
        /// The reason, for the log.
        why: String,
        /// Whether heartbeats timed out.
        silent: bool,
    },
    /// The agent acknowledged a generation.
    Applied {
        /// The applied epoch and generation.
        version: Version,
        /// The root digest.
        root: Digest,
        /// Resources that the proxy cannot serve.
        not_live: Vec<NotLive>,
    },
    /// The agent rejected a whole generation.
    Rejected(Rejection),
    /// The agent acknowledged all member sets up to a version.
    Members {
        /// The member version.
        member_version: u64,
    },
    /// The agent rejected a member set.
    MembersRejected {
        /// The name of the set.
        set: String,
        /// The reason.
        message: String,
    },
}
