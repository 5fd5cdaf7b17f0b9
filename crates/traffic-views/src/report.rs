//! Defines what one proxy reports. The leader merges reports into the same types.
//!
//! A field that is called private is only for callers who may see paths, client addresses and causes.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::Latency;

/// The response to a [`crate::Query`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// One for each scope of the query, in its order.
    pub failures: Vec<Failures>,
    /// The objects that fail most, if the query asked for them.
    pub failing_objects: Vec<FailingObject>,
    /// The watches that have had requests since the previous report.
    pub watches: Vec<WatchReport>,
}

/// Where a request was sent. It is empty if the proxy responded without choosing a backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Backend {
    /// The Service as `namespace/name`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<SocketAddr>,
    /// The name of the endpoint's pod. Only the leader sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
}

/// What went wrong in one scope within [`crate::FAILURE_WINDOW_S`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failures {
    /// The largest first.
    pub groups: Vec<FailureGroup>,
    /// The endpoints that are ejected now.
    pub ejections: Vec<Ejection>,
    /// The failures that no group shows, for lack of room.
    pub omitted: u64,
}

/// Failures that differ only in their count and example.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FailureGroup {
    /// The route or the login policy, as `Kind/namespace/name`.
    pub object: String,
    /// A reason code of the proxy, or one of the constants of this type.
    pub reason: String,
    /// The HTTP status, or `None` for a failed attempt after which the request was retried.
    pub status: Option<u16>,
    /// The name of the gRPC status, such as `INTERNAL`, unless it is `OK`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grpc_status: Option<String>,
    /// Where it happened.
    pub backend: Backend,
    /// The number of requests or attempts.
    pub count: u64,
    /// The latest one.
    pub example: Example,
}

impl FailureGroup {
    /// The reason if the backend itself responded with a 5xx status, or with a gRPC status other than `OK`.
    pub const BACKEND: &str = "backend_error";
    /// The reason if the client left while it waited for the backend's response head.
    pub const CLIENT_CLOSED: &str = "client_closed";
    /// The reason if nothing failed, but the backend took at least [`crate::SLOW_MS`] for its response head.
    pub const SLOW: &str = "slow";
}

/// One failure of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Example {
    /// When it ended, in Unix milliseconds.
    pub time_ms: u64,
    /// How long it took, in milliseconds.
    pub duration_ms: u64,
    /// The request ID.
    pub request_id: String,
    /// The path, without the query. Private.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// The cause in free text. Private.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

/// An endpoint that gets no requests, because it failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ejection {
    /// The endpoint.
    pub backend: Backend,
    /// The reason, as in the metric of ejections.
    pub reason: String,
    /// The number of proxies that have ejected it. Only the leader sets it.
    pub proxies: u64,
}

/// An object with requests that failed because of the proxy or the backend. Denials and slow requests do not count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailingObject {
    /// As `Kind/namespace/name`.
    pub object: String,
    /// Its most frequent [`FailureGroup::reason`].
    pub reason: String,
    /// The number of failed requests within [`crate::FAILURE_WINDOW_S`].
    pub count: u64,
}

impl FailingObject {
    /// The most objects of a list.
    pub const LISTED_MAX: usize = 20;
    /// Keeps the objects of one team from displacing those of all others.
    const PER_NAMESPACE_MAX: usize = 5;

    /// Returns whether a result of [`FailingObject::worst`] has reached a limit.
    pub fn may_omit(worst: &[FailingObject]) -> bool {
        let is_namespace_full = |entry: &FailingObject| {
            let of_namespace = worst.iter().filter(|other| other.namespace() == entry.namespace());
            of_namespace.count() >= FailingObject::PER_NAMESPACE_MAX
        };
        worst.len() >= FailingObject::LISTED_MAX || worst.iter().any(is_namespace_full)
    }

    /// Returns the objects that fail most, the worst first.
    pub fn worst(mut objects: Vec<FailingObject>) -> Vec<FailingObject> {
        objects.sort_by(|one, other| other.count.cmp(&one.count).then_with(|| one.object.cmp(&other.object)));

        let mut worst: Vec<FailingObject> = Vec::new();
        for entry in objects {
            if worst.len() == FailingObject::LISTED_MAX {
                break;
            }
            let of_namespace = worst.iter().filter(|other| other.namespace() == entry.namespace());
            if of_namespace.count() < FailingObject::PER_NAMESPACE_MAX {
                worst.push(entry);
            }
        }
        worst
    }

    /// Returns the namespace of the object.
    pub fn namespace(&self) -> &str {
        self.object.split('/').nth(1).unwrap_or_default()
    }
}

/// What a watch has seen since the previous report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchReport {
    /// The [`crate::Watch::id`].
    pub id: u64,
    /// For [`crate::Subject::Requests`], oldest first.
    pub requests: Vec<Request>,
    /// For [`crate::Subject::Rates`].
    pub rates: Vec<BackendRates>,
    /// The requests that neither list shows, for lack of room.
    pub dropped: u64,
}

/// A finished request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Request {
    /// When it ended, in Unix milliseconds.
    pub time_ms: u64,
    /// The name of the proxy's pod. Only the leader sets it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub proxy: String,
    /// The route or the login policy, as `Kind/namespace/name`.
    pub object: String,
    /// The request ID.
    pub request_id: String,
    /// The method.
    pub method: String,
    /// The path, without the query. Private.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// The client's address. Private.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<IpAddr>,
    /// The HTTP status, or 499 if the client left first.
    pub status: u16,
    /// The name of the gRPC status, such as `OK`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grpc_status: Option<String>,
    /// The time until the end of the response, in microseconds.
    pub duration_us: u64,
    /// The backend of the last attempt.
    pub backend: Backend,
    /// The backends of the earlier attempts, which failed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub retried: Vec<Backend>,
    /// The reason code, if the proxy responded in place of the backend.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The cause in free text. Private.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

/// The requests to one backend in an interval. A failed attempt that was retried counts as a request and an error.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackendRates {
    /// The backend.
    pub backend: Backend,
    /// The number of requests.
    pub requests: u64,
    /// Those that ended with a 5xx status, a gRPC status other than `OK`, or an error response of the proxy.
    pub errors: u64,
    /// The time until the response head.
    pub latency: Latency,
}
