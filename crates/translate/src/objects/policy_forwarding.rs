//! Defines the fields of a RoutePolicy that change how an admitted request is forwarded.

use config::{ContentEncoding, ProxyProtocol};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The timeouts for requests to the backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyTimeouts {
    /// The timeout for connecting to an endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32", range(min = 1, max = 75))]
    pub connect_seconds: Option<u32>,
    /// How long a request, response or WebSocket may carry no data. 0 is unlimited, which is also the default if this
    /// policy sets requestSeconds or backendRequestSeconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32")]
    pub idle_seconds: Option<u32>,
    /// The timeout for the whole request and its response, including retries. 0 is unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32")]
    pub request_seconds: Option<u32>,
    /// The timeout for each attempt. 0 is unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32")]
    pub backend_request_seconds: Option<u32>,
}

/// Retries after connection errors, timeouts and the listed statuses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyRetry {
    /// The maximum number of retries. 0 turns them off.
    #[schemars(range(max = 10))]
    pub attempts: u8,
    /// The response statuses that are retried.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(range(min = 400, max = 599)))]
    pub status_codes: Vec<u16>,
    /// The base interval of the exponential backoff. Defaults to 25.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32")]
    pub backoff_milliseconds: Option<u32>,
    /// Also retries POST, PATCH and gRPC requests that the backend may have processed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub non_idempotent: bool,
}

/// How the endpoint for a request is selected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyLoadBalancing {
    /// LeastLoaded, RoundRobin or ConsistentHash. The last hashes the header, the cookie, or else the client address.
    pub algorithm: PolicyAlgorithm,
    /// The name of the header to hash. A request without it goes to the least loaded endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", length(min = 1, max = 256))]
    pub header: Option<String>,
    /// The name of the cookie to hash. A request without it goes to the least loaded endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", length(min = 1, max = 256))]
    pub cookie: Option<String>,
}

/// A load balancing algorithm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "comments on variants make a schema that no API server takes")]
pub enum PolicyAlgorithm {
    #[default]
    LeastLoaded,
    RoundRobin,
    ConsistentHash,
}

/// Response compression (RFC 9110 section 8.4). Event streams and gRPC are never compressed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyCompression {
    /// The content codings, preferred first. An empty list turns compression off.
    #[schemars(length(max = 3))]
    pub encodings: Vec<ContentEncoding>,
    /// The media types to compress; `*` matches all. Defaults to the common text types.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 64)))]
    pub types: Vec<String>,
    /// Responses with a smaller Content-Length are not compressed. Defaults to 256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32")]
    pub min_bytes: Option<u32>,
}

/// Error pages from a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyErrorPages {
    /// The statuses that get a page. An empty list turns error pages off.
    #[schemars(length(max = 32), inner(range(min = 400, max = 599)))]
    pub status_codes: Vec<u16>,
    /// The Service that serves the pages. Required unless statusCodes is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "PolicyErrorBackend")]
    pub backend_ref: Option<PolicyErrorBackend>,
}

/// A Service in the namespace of the policy. It gets `GET /` with the status in the header X-Code.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyErrorBackend {
    /// The name of the Service.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// The port of the Service.
    #[schemars(range(min = 1))]
    pub port: u16,
}

/// The address of a Service that the proxy connects to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "comments on variants make a schema that no API server takes")]
pub enum PolicyBackendAddress {
    #[default]
    Endpoints,
    #[serde(rename = "ClusterIP")]
    ClusterIp,
}

/// A version of the PROXY protocol, or None to override an outer level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "comments on variants make a schema that no API server takes")]
pub enum PolicyProxyProtocol {
    #[default]
    None,
    V1,
    V2,
}

impl From<PolicyProxyProtocol> for Option<ProxyProtocol> {
    fn from(version: PolicyProxyProtocol) -> Option<ProxyProtocol> {
        match version {
            PolicyProxyProtocol::None => None,
            PolicyProxyProtocol::V1 => Some(ProxyProtocol::V1),
            PolicyProxyProtocol::V2 => Some(ProxyProtocol::V2),
        }
    }
}
