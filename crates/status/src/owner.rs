//! The owner of a host.

use serde::{Deserialize, Serialize};

/// An entry of the response to `GET /v1/owners`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OwnerStatus {
    /// The fleet, as `namespace/name`.
    pub fleet: String,
    /// A name, a wildcard, or `*` for the catch-all. It is empty for a TCP or UDP port.
    pub host: String,
    /// Set if the entry covers one port of the proxies only, such as `tcp/5432`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<String>,
    /// Whether the entry covers only the routes on a listener, which has an entry of its own.
    pub routes: bool,
    /// The namespace; `None` if no claim gets the host.
    pub owner: Option<String>,
    /// Why no claim gets the host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// Whether an entry of the fleet's `tenancy.domains` matches the host.
    pub assigned: bool,
    /// Since when the owner has the host, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// The other namespaces that are served on the host.
    pub shared_with: Vec<String>,
    /// The objects of other namespaces that claim the host and are not served, oldest first.
    pub waiting: Vec<String>,
}
