//! The part of a configuration that decides the requests for one name.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::AtAgent;

/// The answer of `GET /v1/hosts/NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Excerpts {
    /// One for each fleet.
    pub fleets: Vec<Excerpt>,
    /// Why the controller may not know the newest objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doubt: Option<String>,
}

/// The listeners of a fleet, the hosts that a name falls under, their fragments, and all that these name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Excerpt {
    /// The fleet, `namespace/name`.
    pub fleet: String,
    /// The envelopes by `kind/name`, without digests of secrets and without texts that may be credentials.
    pub resources: BTreeMap<String, String>,
    /// The members of the sets that the pools draw on.
    pub members: BTreeMap<String, Vec<String>>,
    /// Every agent of the fleet, and whether it has all of this live.
    pub agents: Vec<AtAgent>,
}
