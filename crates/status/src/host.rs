//! Describes the part of the configuration that routes one host name.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::AgentLiveness;

/// The response to `GET /v1/hosts/NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Excerpts {
    /// One for each fleet.
    pub fleets: Vec<Excerpt>,
    /// Why the controller's view may be out of date.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stale_reason: Option<String>,
}

/// A fleet's listeners, the hosts that match a name, their fragments and all resources these reference.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Excerpt {
    /// The fleet, `namespace/name`.
    pub fleet: String,
    /// The envelopes by `kind/name`, with secret digests and possible credentials redacted.
    pub resources: BTreeMap<String, String>,
    /// The member sets that the pools use.
    pub members: BTreeMap<String, Vec<String>>,
    /// Whether all of this is live on each agent.
    pub agents: Vec<AgentLiveness>,
}
