//! Describes the routes that the proxies serve.

use serde::{Deserialize, Serialize};

/// The response to `GET /v1/routes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Routes {
    /// The routes, by object.
    pub routes: Vec<RouteStatus>,
    /// Whether a limit cut the list short.
    pub truncated: bool,
}

/// One match of an Ingress or Gateway API route on one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteStatus {
    /// `Kind/namespace/name`.
    pub object: String,
    /// The host, a wildcard, or `*`.
    pub host: String,
    /// The path and the other conditions, without the values of headers. Empty if no route of the object is served.
    pub path: String,
    /// Where requests go: Service ports as `namespace/name:port`, a redirect or a status.
    pub backend: String,
    /// The ready endpoints of those Services; `None` if there is no Service, or the number is unknown or not disclosed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<usize>,
    /// The policies in the order in which they apply: names of RoutePolicies, `annotations`, `filters` or `fleet`.
    pub policies: Vec<String>,
    /// For how many milliseconds all ready proxies have served this version, at least; `None` if they do not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub live_for_ms: Option<u64>,
}
