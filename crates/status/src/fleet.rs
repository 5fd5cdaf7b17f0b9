//! Fleets and their agents.

use serde::{Deserialize, Serialize};

/// A fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FleetStatus {
    /// `namespace/name`.
    pub name: String,
    /// The epoch.
    pub epoch: u64,
    /// The generation within the epoch.
    pub generation: u64,
    /// The root, shortened.
    pub root: String,
    /// Its agents, by name.
    pub agents: Vec<AgentStatus>,
}

/// How an agent is: the first of these that holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AgentState {
    /// It speaks no version of the protocol that the controller does.
    Outdated,
    /// It has no stream, or does not answer on it. Its proxy may go on serving what it had.
    #[default]
    Absent,
    /// It could use nothing of a generation, or not a member set, and runs what it had before.
    Refused,
    /// It has not acknowledged something that was published more than a second ago.
    Lagging,
    /// It has what was published, and its proxy cannot serve some of it, or is down.
    NotLive,
    /// It serves all that was published up to a second ago.
    Current,
}

impl AgentState {
    /// Every state, the worst first.
    pub const ALL: [AgentState; 6] =
        [Self::Outdated, Self::Absent, Self::Refused, Self::Lagging, Self::NotLive, Self::Current];

    /// The word in documents and labels.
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

/// An agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentStatus {
    /// The pod's name.
    pub name: String,
    /// The pod's node; empty outside of a cluster.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// How it is.
    pub state: AgentState,
    /// Why it is not current, for people; empty when it is.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// The generation of the present epoch that it applied; 0 if none.
    pub applied: u64,
    /// What it refused; the first 100.
    pub refused: Vec<RefusedStatus>,
    /// Whether it has a stream now.
    pub connected: bool,
    /// The version of its `scalwsd`.
    pub scalwsd: String,
    /// From publication to verdict, for its last generation, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_us: Option<u64>,
    /// The age of the oldest publication that it has not acknowledged, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind_us: Option<u64>,
}

/// Something that an agent refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RefusedStatus {
    /// `kind/name`, or `*` for a generation as a whole.
    pub resource: String,
    /// A stable word.
    pub code: String,
    /// A sentence.
    pub message: String,
    /// The first ten objects that need the resource, as `Kind/namespace/name`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<String>,
}
