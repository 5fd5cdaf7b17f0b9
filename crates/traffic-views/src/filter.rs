//! Selects the requests of a `tail`.

use std::ops::RangeInclusive;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// Conditions that must all hold. One that is empty or `None` always holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Filter {
    /// The HTTP status is in one of these ranges.
    pub statuses: Vec<RangeInclusive<u16>>,
    /// The request failed, in the sense of [`crate::BackendRates::errors`].
    pub errors: bool,
    /// The request took at least this many milliseconds.
    pub min_duration_ms: u64,
    /// The path begins with this text.
    pub path_prefix: Option<String>,
    /// The client's address is in this range.
    pub client: Option<IpNet>,
    /// The request has exactly this ID.
    pub request_id: Option<String>,
}

impl Filter {
    /// Returns whether the filter reveals paths or client addresses, and so needs the right to see them.
    pub fn is_private(&self) -> bool {
        self.path_prefix.is_some() || self.client.is_some()
    }
}
