//! Objects, what they lead to, and the files that they come from.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{AgentState, CertificateStatus, IssuanceCandidate};

/// An object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ObjectStatus {
    /// `Kind/namespace/name`.
    #[serde(rename = "ref")]
    pub reference: String,
    /// Its conditions.
    pub conditions: Vec<ConditionStatus>,
    /// Its events.
    pub events: Vec<Event>,
    /// For Gateways: its listeners.
    pub listeners: BTreeMap<String, ListenerStatus>,
    /// Where it is served.
    pub addresses: Vec<String>,
    /// How much of it is served; none for a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub served: Option<Served>,
    /// How many agents have it live; none when it is not ours.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub liveness: Option<Liveness>,
    /// The certificates that it is served with.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateStatus>,
    /// Its hosts for which a certificate could be issued automatically.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub issuance_candidates: Vec<IssuanceCandidate>,
}

/// How much of an object is in the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Served {
    /// All of it.
    Full,
    /// Not all of it, maybe nothing; its events say what is missing.
    Partly,
    /// Nothing, because of the object itself.
    Refused,
    /// Nothing: it is of no class of ours.
    #[serde(rename = "not ours")]
    NotOurs,
}

/// Whether an event is good news.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum EventType {
    /// Everything works.
    Normal,
    /// Something does not work as the object says.
    Warning,
}

/// Something that holds of an object now, and that its owner is told.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Event {
    /// Its type.
    #[serde(rename = "type")]
    pub kind: EventType,
    /// A stable word for programs.
    pub reason: String,
    /// A sentence for people.
    pub message: String,
}

/// A listener of a Gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ListenerStatus {
    /// How many routes are attached.
    pub attached_routes: u32,
    /// The kinds that may be.
    pub supported_kinds: Vec<String>,
    /// Its conditions.
    pub conditions: Vec<ConditionStatus>,
}

/// A condition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConditionStatus {
    /// Its type.
    #[serde(rename = "type")]
    pub kind: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// A stable word.
    pub reason: String,
    /// A sentence.
    pub message: String,
    /// For routes: the parent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
}

/// How many agents have an object live.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Liveness {
    /// So many ...
    pub live: usize,
    /// ... of so many agents, absent ones included.
    pub of: usize,
    /// The first twenty of the others.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lagging: Vec<String>,
}

/// The answer of `GET /v1/objects/KIND/NAMESPACE/NAME`: where an object is live, and why not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Why {
    /// The object. What it conflicts with is named by its events `HostConflict`, `PathConflict` and `CertificateConflict`.
    pub object: ObjectStatus,
    /// The `metadata.generation` that all of this speaks of; 0 where the source has none.
    pub generation: i64,
    /// Whether all of it is served, by at least one agent and by every one, and there is no doubt.
    pub live: bool,
    /// Why the controller may not know the newest version: the world is held, a file cannot be read, or the API server does not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doubt: Option<String>,
    /// Every agent of its fleets, those first that do not have it live.
    pub agents: Vec<AtAgent>,
    /// The Service ports that it leads to.
    pub backends: Vec<BackendStatus>,
}

/// An object at one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AtAgent {
    /// The fleet, `namespace/name`.
    pub fleet: String,
    /// The pod's name.
    pub agent: String,
    /// The pod's node; empty outside of a cluster.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// How the agent is as a whole.
    pub state: AgentState,
    /// Whether it serves what the configuration has of the object.
    pub live: bool,
    /// For how long at least, in milliseconds. A leader knows nothing of the time before the agent came to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub for_ms: Option<u64>,
    /// Why not, for people.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
}

/// A Service port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackendStatus {
    /// `namespace/name:port`.
    pub service: String,
    /// The addresses that may get traffic now.
    pub endpoints: Vec<String>,
}

/// A file with findings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileStatus {
    /// Its path, relative to the folder.
    pub path: String,
    /// What is wrong with it.
    pub findings: Vec<FileFindingStatus>,
}

/// Something that is wrong with a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileFindingStatus {
    /// The document, counted from 1; 0 for the file as a whole.
    pub document: usize,
    /// The line on which it begins.
    pub line: usize,
    /// The object, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
    /// A stable word.
    pub reason: String,
    /// A sentence.
    pub message: String,
}
