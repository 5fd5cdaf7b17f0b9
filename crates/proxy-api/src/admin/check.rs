//! `scalwsd check --volume` prints one JSON line before loading each resource and one at the end. After a crash, the
//! last line identifies the cause.

use serde::{Deserialize, Serialize};

/// A line of `scalwsd check` output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckLine {
    /// This resource is about to be loaded.
    Put {
        /// The kind.
        kind: String,
        /// The encoded name.
        name: String,
    },
    /// The check finished without crashing.
    Done {
        /// How many resources were loaded.
        loaded: usize,
    },
}
