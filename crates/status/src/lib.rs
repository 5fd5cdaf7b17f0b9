//! What a controller says of what is live: the types of its status API, for who answers and who asks.
//!
//! | request | answer |
//! |---|---|
//! | `GET /v1/status` | [`Document`]: everything, as long as the world is large |
//! | `GET /v1/overview` | [`Overview`]: fleets, agents and the first objects in trouble |
//! | `GET /v1/objects/KIND/NAMESPACE/NAME` | [`Why`], or 404 with a [`Failure`] |
//! | `GET /v1/hosts/NAME` | [`Excerpts`], or 503 when they changed while they were read |
//! | `POST /v1/wait` with a [`WaitRequest`] | [`WaitAnswer`]: 200 live, 408 time is up, 409 held |
//!
//! Only the leader hears the agents: a follower answers the last three with 421 and a [`Failure`]. Keys that are missing read as
//! their default and unknown ones are left out, so that neighbouring releases understand each other.

mod certificate;
mod fleet;
mod host;
mod object;
mod wait;

use serde::{Deserialize, Serialize};

pub use certificate::{CertificateStatus, Expiry, IssuanceCandidate};
pub use fleet::{AgentState, AgentStatus, FleetStatus, RefusedStatus};
pub use host::{Excerpt, Excerpts};
pub use object::{
    AtAgent, BackendStatus, ConditionStatus, Event, EventType, FileFindingStatus, FileStatus, ListenerStatus, Liveness,
    ObjectStatus, Served, Why,
};
pub use wait::{Held, Lagging, WaitAnswer, WaitRequest};

/// The port of the status API in the pod of a controller, on loopback: whoever may forward a port there may ask.
pub const PORT: u16 = 9446;

/// The document of `GET /v1/status` and of `STATEDIR/status/objects.json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Document {
    /// The fleets with their agents.
    pub fleets: Vec<FleetStatus>,
    /// Every object that is ours or of a kind that could be, and every file with a finding (`File//path`).
    pub objects: Vec<ObjectStatus>,
    /// Every Service port that something refers to.
    pub backends: Vec<BackendStatus>,
    /// Why the world is held, if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held: Option<String>,
    /// Files with findings.
    pub files: Vec<FileStatus>,
}

/// The answer of `GET /v1/overview`. It does not grow with the number of objects, so it may be asked for every second.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Overview {
    /// The release of the controller.
    pub version: String,
    /// Whether it leads. One that does not lists no agents.
    pub leading: bool,
    /// The address of the leader, where a follower knows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Why the world is held, if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held: Option<String>,
    /// Why changes may go unseen: a kind is not followed at the API server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doubt: Option<String>,
    /// The fleets with their agents.
    pub fleets: Vec<FleetStatus>,
    /// How many objects are ours.
    pub objects: usize,
    /// How many objects have a warning.
    pub troubled: usize,
    /// The first 100 of those, by name.
    pub troubles: Vec<ObjectStatus>,
}

/// The body of an answer that says no.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failure {
    /// A sentence for people.
    pub error: String,
}
