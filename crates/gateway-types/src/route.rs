//! Defines HTTPRoute and GRPCRoute, which differ mainly in their matches.

use compact_str::CompactString;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::filter::Filter;
use crate::or_default;
use crate::reference::{ParentReference, ServiceReference};

/// The spec of an HTTPRoute.
pub type HttpRouteSpec = RouteSpec<HttpMatch>;

/// The spec of a GRPCRoute.
pub type GrpcRouteSpec = RouteSpec<GrpcMatch>;

/// The spec of a route whose matches have type `M`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", bound(deserialize = "M: DeserializeOwned"))]
pub struct RouteSpec<M> {
    /// The Gateways and ListenerSets to attach to.
    #[serde(default, deserialize_with = "or_default")]
    pub parent_refs: Vec<ParentReference>,
    /// DNS names, or `*.` and a suffix. Defaults to the hostname of each listener.
    #[serde(default, deserialize_with = "or_default")]
    pub hostnames: Vec<String>,
    /// The rules. An HTTPRoute defaults to one without matches or backends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules: Option<Vec<Rule<M>>>,
    /// `All` also attaches the route to default Gateways.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub use_default_gateways: Option<String>,
}

/// A rule of a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", bound(deserialize = "M: DeserializeOwned"))]
pub struct Rule<M> {
    /// The name, unique within the route.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The rule applies if any of these does, or if there are none.
    #[serde(default, deserialize_with = "or_default")]
    pub matches: Box<[M]>,
    /// The filters.
    #[serde(default, deserialize_with = "or_default")]
    pub filters: Box<[Filter]>,
    /// The backends.
    #[serde(default, deserialize_with = "or_default")]
    pub backend_refs: Box<[Backend]>,
    /// The timeouts. HTTPRoute only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeouts: Option<Box<Timeouts>>,
    /// When to retry. HTTPRoute only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry: Option<Box<Retry>>,
    /// Keeps a client on one endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_persistence: Option<Box<SessionPersistence>>,
}

/// Conditions on an HTTP request, all of which must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HttpMatch {
    /// Defaults to the prefix `/`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<PathMatch>,
    /// Conditions on headers.
    #[serde(default, deserialize_with = "or_default")]
    pub headers: Box<[ValueMatch]>,
    /// Conditions on query parameters.
    #[serde(default, deserialize_with = "or_default")]
    pub query_params: Box<[ValueMatch]>,
    /// The method.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
}

/// A condition on the path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PathMatch {
    /// `PathPrefix` (the default), `Exact` or `RegularExpression`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub kind: Option<CompactString>,
    /// Defaults to `/`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<CompactString>,
}

/// A condition on a header or query parameter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ValueMatch {
    /// `Exact` (the default) or `RegularExpression`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// The name.
    pub name: String,
    /// The value.
    pub value: String,
}

/// Conditions on a gRPC request, all of which must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GrpcMatch {
    /// Defaults to every method.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<MethodMatch>,
    /// Conditions on headers.
    #[serde(default, deserialize_with = "or_default")]
    pub headers: Vec<ValueMatch>,
}

/// A condition on the gRPC service and method.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MethodMatch {
    /// `Exact` (the default) or `RegularExpression`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// Defaults to every service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// Defaults to every method.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
}

/// A backend of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Backend {
    /// The API group. Defaults to the core group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<CompactString>,
    /// Defaults to `Service`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<CompactString>,
    /// The name.
    pub name: CompactString,
    /// Defaults to the namespace of the route.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<CompactString>,
    /// The port, which is required for a Service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The relative share of requests. Defaults to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    /// Filters for the requests to this backend.
    #[serde(default, deserialize_with = "or_default")]
    pub filters: Box<[Filter]>,
}

impl Backend {
    /// Returns the reference without the weight and filters.
    pub fn reference(&self) -> ServiceReference {
        let Backend { group, kind, name, namespace, port, .. } = self;
        let [group, kind, namespace] = [group, kind, namespace].map(|text| text.as_deref().map(str::to_owned));
        ServiceReference { group, kind, name: name.as_str().to_owned(), namespace, port: *port }
    }
}

/// Timeouts as durations (GEP-2257). `0s` means unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Timeouts {
    /// For the whole request, including retries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// For one attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backend_request: Option<String>,
}

/// When to retry a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Retry {
    /// The response statuses to retry, in addition to connection errors.
    #[serde(default, deserialize_with = "or_default")]
    pub codes: Vec<u16>,
    /// The maximum number of retries. Defaults to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempts: Option<i64>,
    /// The base interval between attempts, as a duration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff: Option<String>,
}

/// Session persistence (GEP-1619), in the layouts of both v1.6 and v1.7.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SessionPersistence {
    /// `Cookie` (the default) or `Header`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// The lifetime of a session, as a duration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub absolute_timeout: Option<String>,
    /// The cookie.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cookie: Option<SessionCookie>,
    /// The header.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub header: Option<SessionHeader>,
    /// The name of the cookie or header in v1.6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_name: Option<String>,
    /// The lifetime of the cookie in v1.6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cookie_config: Option<SessionCookie>,
}

/// The cookie of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SessionCookie {
    /// Defaults to a generated name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Defaults to `/`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// `Session` (the default) or `Permanent`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lifetime_type: Option<String>,
}

/// The header of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SessionHeader {
    /// The name.
    pub name: String,
}
