//! Describes fleets and their agents.

use serde::{Deserialize, Serialize};
use strum::VariantArray;

/// The desired version of a fleet and the state of its agents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FleetStatus {
    /// `namespace/name`.
    pub name: String,
    /// The current leader's epoch.
    pub epoch: u64,
    /// The generation within the epoch.
    pub generation: u64,
    /// The abbreviated root digest.
    pub root: String,
    /// The latest change to the fleet's settings, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<crate::Rollout>,
    /// The agents, sorted by name.
    pub agents: Vec<AgentStatus>,
}

/// The state of an agent. The first matching variant applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, VariantArray)]
#[serde(rename_all = "snake_case")]
pub enum AgentState {
    /// The agent supports none of the controller's protocol versions.
    Outdated,
    /// The agent is disconnected or unresponsive. Its proxy may still serve an old configuration.
    #[default]
    Absent,
    /// The agent rejected a generation or a member set and keeps the previous one.
    Refused,
    /// A publication has been unacknowledged for more than a second.
    Lagging,
    /// The agent is up to date, but its proxy is down or cannot serve some resources.
    NotLive,
    /// The proxy serves everything published up to a second ago.
    Current,
}

impl AgentState {
    /// All states, worst first.
    pub const ALL: [AgentState; Self::VARIANTS.len()] = *Self::VARIANTS.as_array().unwrap();

    /// Returns the value used in JSON and metric labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Outdated => "outdated",
            Self::Absent => "absent",
            Self::Refused => "refused",
            Self::Lagging => "lagging",
            Self::NotLive => "not_live",
            Self::Current => "current",
        }
    }
}

/// The status of one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentStatus {
    /// The pod's name.
    pub name: String,
    /// The pod's node; empty outside of a cluster.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// The overall state.
    pub state: AgentState,
    /// A human-readable reason; empty if the agent is current.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// The generation applied in the current epoch, or 0.
    pub applied: u64,
    /// The first 100 rejections.
    pub refused: Vec<RefusedStatus>,
    /// Whether the agent is connected.
    pub connected: bool,
    /// The version of its `scalwsd`.
    pub scalwsd: String,
    /// The time to the last configuration ACK from the oldest change that it covers, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_us: Option<u64>,
    /// The age of the oldest publication that it has not acknowledged, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind_us: Option<u64>,
}

/// A generation, resource or member set that an agent rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RefusedStatus {
    /// `kind/name`, or `*` for a generation as a whole.
    pub resource: String,
    /// A stable, machine-readable reason.
    pub code: String,
    /// A human-readable explanation.
    pub message: String,
    /// The first ten objects that need the resource, as `Kind/namespace/name`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<String>,
}
