//! Defines the requests and responses of `scalwsd`'s admin API.

mod check;
mod client;
mod crash_check;

use std::sync::Arc;

pub use check::CheckLine;
pub use client::{AdminClient, AdminError, upstream_path};
pub use crash_check::Checker;
use serde::{Deserialize, Serialize};

use crate::Digest;

/// The body of `POST /v1/reload`, which activates a journal commit. An empty object reloads `scalws.yaml`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReloadRequest {
    /// The id of the journal, from its first record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal: Option<String>,
    /// The id of the commit to read up to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<u64>,
}

/// The status of the response to `POST /v1/reload` if the commit cannot be read from the journal.
pub const JOURNAL_UNREADABLE: http::StatusCode = http::StatusCode::FAILED_DEPENDENCY;

/// The 200 response to `POST /v1/reload`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReloadResponse {
    /// The root of the active configuration.
    pub root: Digest,
    /// How many resources changed.
    pub changed: usize,
    /// Every resource that is loaded and not live, not only those that changed.
    pub not_live: Vec<NotLive>,
}

/// A resource that is loaded but not live.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NotLive {
    /// `kind/name`.
    pub resource: String,
    /// One of [`codes`].
    pub code: String,
    /// A human-readable description.
    pub message: String,
}

/// The values of [`NotLive::code`].
pub mod codes {
    /// The body could not be read or built.
    pub const INVALID: &str = "invalid";
    /// This `scalwsd` does not support a kind, field or value.
    pub const UNSUPPORTED: &str = "unsupported";
    /// A referenced resource is missing.
    pub const MISSING: &str = "missing";
    /// The resource crashed this `scalwsd` at startup and is quarantined until it changes.
    pub const CRASHED: &str = "crashed";
    /// Environment: the port cannot be bound.
    pub const PORT_TAKEN: &str = "port_taken";
    /// Environment: the key file is missing or wrong.
    pub const KEY_MISSING: &str = "key_missing";
    /// Environment: the volume cannot be read or written.
    pub const VOLUME: &str = "volume";

    /// Returns whether a code describes the proxy's environment rather than a faulty object.
    pub fn is_environment(code: &str) -> bool {
        matches!(code, PORT_TAKEN | KEY_MISSING | VOLUME)
    }
}

/// The body of a 4xx response. The request changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorResponse {
    /// The error messages.
    pub errors: Vec<String>,
}

/// `PUT /v1/upstreams/{set}` (the set's name percent-encoded as one path segment).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PutMembers {
    /// Sorted, unique `address:port` entries, with IPv6 addresses in brackets.
    pub members: Vec<String>,
}

/// The body of `PUT /v1/upstreams`, which replaces several sets in order, or none if one is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PutMemberSets {
    /// The name and members of each set.
    pub sets: Vec<NamedMembers>,
}

/// The name of a member set and its addresses.
pub type NamedMembers = (Arc<str>, Arc<[Arc<str>]>);

/// The 200 response to `PUT /v1/upstreams`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSetsResponse {
    /// The digest of each set, in the order of the request.
    pub digests: Vec<Digest>,
}

/// The body of `PATCH /v1/upstreams/{set}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PatchMembers {
    /// The digest that the set must currently have.
    pub base: Digest,
    /// Members to add.
    #[serde(default)]
    pub add: Vec<String>,
    /// Members to remove.
    #[serde(default)]
    pub remove: Vec<String>,
}

/// The body of `PUT /v1/freshness`, with which the agent confirms that the member sets are current.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutFreshness {
    /// For how long they count as current without another confirmation. 0 reports that they are stale.
    pub valid_ms: u32,
    /// For how long a controller's report that the API server is unavailable is valid, or 0 without such a report.
    pub outage_ms: u32,
}

/// The set's current digest: the 200 response to PUT and PATCH, and the 409 response to PATCH.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersResponse {
    /// `digest(set name, sorted members)`.
    pub digest: Digest,
}

/// The response to `GET /v1/config`, which describes the active configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigResponse {
    /// A random ID that changes when `scalwsd` restarts.
    pub start: String,
    /// The version of `scalwsd`.
    pub version: String,
    /// The highest supported schema version.
    pub schema: u32,
    /// Whether `--rate-limit-store` is set. The store may be down.
    pub has_rate_limit_store: bool,
    /// The journal ID, if the configuration came from a journal.
    pub journal: Option<String>,
    /// The active commit; 0 before the first.
    pub commit: u64,
    /// The root of the active configuration.
    pub root: Digest,
    /// As in [`ReloadResponse`].
    pub not_live: Vec<NotLive>,
    /// Listeners that accept connections, such as `tcp/443`.
    pub listening: Vec<String>,
}

/// The response to `GET /v1/upstreams`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpstreamsResponse {
    /// The member root: [`crate::MemberTree`] over all sets.
    pub root: Digest,
    /// Set name and digest, sorted by name. Empty if the query was `unless=ROOT` with this root.
    pub sets: Vec<(String, Digest)>,
}

/// The response to `GET /v1/upstreams/{set}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpstreamResponse {
    /// The digest.
    pub digest: Digest,
    /// Its members, sorted.
    pub members: Vec<String>,
}
