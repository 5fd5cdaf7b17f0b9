//! Defines the request and response types of the controller's status API.
//!
//! | request | response |
//! |---|---|
//! | `GET /v1/status` | [`Document`]: the full status, which grows with the cluster |
//! | `GET /v1/overview` | [`Overview`]: fleets, agents and the first objects with warnings |
//! | `GET /v1/objects/KIND/NAMESPACE/NAME` | [`Why`], or 404 with a [`Failure`] |
//! | `GET /v1/search?q=TEXT` | [`SearchResults`] |
//! | `GET /v1/owners` | a list of [`OwnerStatus`], which grows with the cluster |
//! | `GET /v1/hosts/NAME` | [`Excerpts`], or 503 when they changed while they were read |
//! | `GET /v1/routes?namespace=&q=&limit=` | [`Routes`] |
//! | `GET /v1/history?fleet=&namespace=&host=&object=&limit=` | a list of [`ChangeRecord`] |
//! | `POST /v1/diff` with a list of objects | [`Diff`], or 422 with a [`Failure`] |
//! | `POST /v1/promote?fleet=` | a list of the fleets whose settings were released |
//! | `POST /v1/wait` with a [`WaitRequest`] | [`WaitResponse`]: 200 live, 408 timeout, 409 updates paused |
//! | `GET /v1/failures`, `GET /v1/failing-objects`, `POST /v1/watch` | see the crate `traffic-views` |
//!
//! A follower responds to all but the first two with 421 and a [`Failure`]. In responses, missing keys take their default and
//! unknown keys are ignored, so that adjacent releases are compatible.

mod certificate;
mod change;
mod fleet;
mod host;
mod not_live;
mod object;
mod owner;
mod route;
mod wait;

use serde::{Deserialize, Serialize};

pub use certificate::{AcmeState, AcmeStatus, CertificateStatus, Expiry};
pub use change::{ChangeRecord, Diff, Effect, EffectKind, Rollout, RolloutState};
pub use fleet::{AgentState, AgentStatus, FleetStatus, RefusedStatus};
pub use host::{Excerpt, Excerpts, display_name, hostnames_admit};
pub use not_live::NotLiveReason;
pub use object::{
    AgentLiveness, BackendStatus, ConditionStatus, Event, EventType, FileFindingStatus, FileStatus, ListenerStatus,
    Liveness, ObjectStatus, Served, Why,
};
pub use owner::OwnerStatus;
pub use route::{RouteStatus, Routes};
pub use wait::{Lagging, Paused, WaitRequest, WaitResponse};

/// The status API's loopback port in a controller pod. Access requires permission to port-forward.
pub const PORT: u16 = 9446;

/// The audience of the ServiceAccount token that gives access to one namespace through the tenant API.
pub const TENANT_AUDIENCE: &str = "scalws.io/status";

/// Replaces the name of another namespace in a response to a tenant.
pub const OTHER_NAMESPACE: &str = "other-namespace";

/// The header that carries a token for the tenant API. The API server does not forward `Authorization`.
pub const TENANT_TOKEN_HEADER: &str = "x-scalws-token";

/// The age in seconds at which the leader refreshes `status.lastConfirmedTime` of a ProxyFleet.
pub const CONFIRM_INTERVAL_S: i64 = 60;

/// Begins the line of `GET /readyz` that says why updates are paused. The other lines after the first are failing watches.
pub const READYZ_PAUSED_PREFIX: &str = "paused: ";

/// Returns the namespace in `Kind/namespace/name`.
pub fn namespace_of(object: &str) -> &str {
    object.split('/').nth(1).unwrap_or_default()
}

/// The response to `GET /v1/status`. Under `scalwsctl up`, also the contents of `STATEDIR/status/objects.json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Document {
    /// The fleets with their agents.
    pub fleets: Vec<FleetStatus>,
    /// This controller's objects, all other Ingresses and Gateway API objects, and files with findings (`File//path`).
    pub objects: Vec<ObjectStatus>,
    /// All referenced Service ports.
    pub backends: Vec<BackendStatus>,
    /// Why the mass-deletion guard has paused updates, if it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<String>,
    /// The deleted classes and CRDs whose routes stay until an operator confirms.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unconfirmed: Option<String>,
    /// Files with findings.
    pub files: Vec<FileStatus>,
}

/// The response to `GET /v1/overview`. Its size is independent of the object count, so it is cheap to poll.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Overview {
    /// The release of the controller.
    pub version: String,
    /// Whether this replica is the leader. A follower lists no agents.
    pub leading: bool,
    /// The leader's address, if a follower knows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Why the mass-deletion guard has paused updates, if it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<String>,
    /// The deleted classes and CRDs whose routes stay until an operator confirms.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unconfirmed: Option<String>,
    /// Describes the budgets of which 80 % or more is used.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nearly_full_budgets: Vec<String>,
    /// The first 100 RoutePolicies with `limits.fleetWide` that a proxy without a rate limit store serves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies_without_store: Vec<String>,
    /// The changes of the last ten minutes without their effects, oldest first; at most 50.
    pub changes: Vec<ChangeRecord>,
    /// Why the controller may be missing changes: a watch is failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stale_reason: Option<String>,
    /// The fleets with their agents.
    pub fleets: Vec<FleetStatus>,
    /// The number of objects that this controller handles.
    pub objects: usize,
    /// The number of objects with a warning.
    pub troubled: usize,
    /// How many of those are refused or only partly served.
    pub unserved: usize,
    /// The first 100 objects with a warning: unreadable files, refused objects, partly served ones, then the rest.
    pub troubles: Vec<ObjectStatus>,
    /// The number of Service ports that a route uses and that have no ready endpoint.
    pub unavailable: usize,
    /// The first 100 of those, as `namespace/name:port`.
    pub unavailable_backends: Vec<String>,
    /// The longest push lag of the shared fleets in each of the last 60 intervals of 10 s, in microseconds, oldest
    /// first; `None` without an ACK.
    pub push_lag_us: Vec<Option<u64>>,
}

/// The response to `GET /v1/search?q=TEXT`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SearchResults {
    /// The number of objects whose `Kind/namespace/name` or host contains the text, or whose wildcard host matches it.
    pub total: usize,
    /// The first 50 of those. Exact matches come first, then wildcard matches.
    pub results: Vec<SearchResult>,
}

/// An object that a search found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SearchResult {
    /// The object's status.
    pub object: ObjectStatus,
    /// Up to five of its hosts, best match first.
    pub hosts: Vec<String>,
}

/// The body of an error response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failure {
    /// A human-readable explanation.
    pub error: String,
}
