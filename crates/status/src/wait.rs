//! Defines the request and response for waiting until the source's current state has reached every proxy.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{NotLiveReason, ObjectStatus};

/// The body of `POST /v1/wait`. Unknown keys are rejected, because ignoring a condition could report a false success.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WaitRequest {
    /// The minimum number of agents.
    #[serde(default)]
    pub replicas: usize,
    /// Wait for exactly these agents; empty means all.
    #[serde(default)]
    pub agents: Vec<String>,
    /// Check only objects of these kinds, such as `Ingress`; empty means all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<String>,
    /// Check only objects in this namespace. Except in the tenant API, the wait still covers all fleets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Check only objects with this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Also wait for proxies that are neither connected nor ready, such as pods that are starting.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
    /// Also wait until every selected host has a certificate that is valid now, from ACME or in a Secret.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub certificates: bool,
    /// The timeout in milliseconds.
    pub timeout_ms: u64,
}

/// The response to `POST /v1/wait`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WaitResponse {
    /// Whether every agent has ACKed or NACKed everything. If so, all but the `unserved` objects are live.
    pub live: bool,
    /// The generation of each fleet that was waited for.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub generations: BTreeMap<String, u64>,
    /// The number of objects checked.
    pub objects: usize,
    /// How many of them the controller or a proxy rejected, fully or in part.
    pub unserved: usize,
    /// The first 100 of those, by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<ObjectStatus>,
    /// Up to 100 problems that do not fail the wait: missing endpoints, warnings of served objects, ignored objects.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The agents that were still behind at the timeout.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lagging: Vec<Lagging>,
    /// Agents that `live` does not cover, because they are disconnected and have no ready pod.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<String>,
    /// Why the settings of the selected ProxyFleets were rolled back or rejected, by fleet. `live` is then about the last
    /// good ones.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub rolled_back: BTreeMap<String, String>,
    /// Set if the mass-deletion guard has paused updates, or if a deleted class or CRD awaits confirmation and the
    /// request names no namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<Paused>,
}

/// An agent that is not up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lagging {
    /// The agent's name.
    pub agent: String,
    /// What the agent is missing.
    pub why: String,
    /// The cause that `why` describes, if the entry is about proxies. Only the controller has it.
    #[serde(skip)]
    pub reason: Option<NotLiveReason>,
}

impl Lagging {
    /// Returns the entry for an agent or a fleet.
    pub fn new(agent: String, reason: NotLiveReason) -> Lagging {
        Lagging { agent, why: reason.to_string(), reason: Some(reason) }
    }
}

/// A mass deletion that awaits verification or approval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Paused {
    /// The reason, and the command that approves the deletion.
    pub message: String,
    /// The reason alone, for a client that suggests its own command. An older controller omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}
