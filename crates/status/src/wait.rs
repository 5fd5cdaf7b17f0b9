//! Waiting until everything that the source holds at this moment has arrived at every proxy.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ObjectStatus;

/// What is waited for. Unknown keys are refused: a condition that is left out would make the answer a lie.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WaitRequest {
    /// How many agents there must be.
    #[serde(default)]
    pub replicas: usize,
    /// Only these agents, and each of them. Empty: all.
    #[serde(default)]
    pub agents: Vec<String>,
    /// Only objects of these kinds, such as `Ingress`, are judged. Empty: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<String>,
    /// Only objects in this namespace are judged. All fleets are waited for all the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// How long to wait at most, in milliseconds.
    pub timeout_ms: u64,
}

/// How a wait ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WaitAnswer {
    /// Whether every agent has given its verdict on everything. Then all is live but what `unserved` counts.
    pub live: bool,
    /// The generation of each fleet that was waited for.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub generations: BTreeMap<String, u64>,
    /// How many objects of ours were asked about.
    pub objects: usize,
    /// How many of them no waiting makes live everywhere: refused or partly served, by the controller or by a proxy.
    pub unserved: usize,
    /// The first 100 of those, by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<ObjectStatus>,
    /// Who was still waited for when time was up.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lagging: Vec<Lagging>,
    /// Who was not waited for, and of whom `live` says nothing: agents without a stream whose pod is not ready, or that have none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<String>,
    /// Why nothing new is published.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held: Option<Held>,
}

/// An agent that does not have everything yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lagging {
    /// Its name.
    pub agent: String,
    /// What it lacks.
    pub why: String,
}

/// A world that shrank too much to be believed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Held {
    /// Why, and the way out.
    pub message: String,
}
