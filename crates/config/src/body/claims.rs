//! Defines the claims that bearer tokens and logins can require.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A claim that a token must have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RequiredClaim {
    /// The name. Dots separate the names of nested objects.
    pub claim: String,
    /// The claim must be or contain one of these.
    pub values: BTreeSet<String>,
}
