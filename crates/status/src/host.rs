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
    /// Set if the routes and policies of all other namespaces are omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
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
    /// The first routes that are served nowhere although their hostnames admit the name, as `Kind/namespace/name`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refused_routes: Vec<String>,
}

/// Returns whether the `hostnames` of a Gateway API route admit a lowercase name. An empty list admits every name.
pub fn hostnames_admit(hostnames: &[String], name: &str) -> bool {
    let admits = |it: &String| it == name || it.strip_prefix('*').is_some_and(|suffix| name.ends_with(suffix));
    hostnames.is_empty() || hostnames.iter().any(admits)
}

/// Formats a domain or resource name with its wildcard as in the Gateway API: `*.x` instead of the internal `**.x`.
pub fn display_name(name: &impl ToString) -> String {
    name.to_string().replace("**.", "*.")
}
