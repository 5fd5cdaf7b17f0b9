//! These types model HTTPRoute, GRPCRoute and the common fields of the other routes.

use serde::Deserialize;

use crate::or_default;

/// `spec.parentRefs[]` of every route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ParentReference {
    /// The API group. Defaults to [`crate::GROUP`].
    #[serde(default)]
    pub group: Option<String>,
    /// The kind. Defaults to `Gateway`.
    #[serde(default)]
    pub kind: Option<String>,
    /// The namespace. Defaults to that of the route.
    #[serde(default)]
    pub namespace: Option<String>,
    /// The name.
    pub name: String,
    /// The listener name. Unset selects all listeners.
    #[serde(default)]
    pub section_name: Option<String>,
    /// The listener port. Unset selects all ports.
    #[serde(default)]
    pub port: Option<u16>,
}

/// `spec.rules[].backendRefs[]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct BackendReference {
    /// The API group. Defaults to the core group.
    #[serde(default, deserialize_with = "or_default")]
    pub group: String,
    /// The kind. Defaults to `Service`.
    #[serde(default)]
    pub kind: Option<String>,
    /// The namespace. Defaults to that of the route.
    #[serde(default)]
    pub namespace: Option<String>,
    /// The name.
    pub name: String,
    /// The port of the Service.
    #[serde(default)]
    pub port: Option<u16>,
    /// The relative share of requests. Defaults to 1.
    #[serde(default)]
    pub weight: Option<u32>,
}

/// `HTTPRoute.spec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HttpRouteSpec {
    /// The parents to attach to.
    #[serde(default, deserialize_with = "or_default")]
    pub parent_refs: Vec<ParentReference>,
    /// The hostnames to match. Empty matches all hosts.
    #[serde(default, deserialize_with = "or_default")]
    pub hostnames: Vec<String>,
    /// The rules.
    #[serde(default, deserialize_with = "or_default")]
    pub rules: Vec<HttpRouteRule>,
}

/// `HTTPRoute.spec.rules[]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HttpRouteRule {
    /// Alternative matches. Empty matches all requests.
    #[serde(default, deserialize_with = "or_default")]
    pub matches: Vec<HttpRouteMatch>,
    /// The backends that receive matching requests.
    #[serde(default, deserialize_with = "or_default")]
    pub backend_refs: Vec<BackendReference>,
    /// The timeouts of matching requests.
    #[serde(default, deserialize_with = "or_default")]
    pub timeouts: RouteTimeouts,
}

/// `timeouts` of a rule, as durations of GEP-2257.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RouteTimeouts {
    /// The timeout of the whole request.
    #[serde(default)]
    pub request: Option<String>,
    /// The timeout of one attempt at a backend.
    #[serde(default)]
    pub backend_request: Option<String>,
}

/// `HTTPRoute.spec.rules[].matches[]`. All fields must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HttpRouteMatch {
    /// The path. Defaults to the prefix `/`.
    #[serde(default)]
    pub path: Option<HttpPathMatch>,
    /// The method.
    #[serde(default)]
    pub method: Option<String>,
    /// Headers.
    #[serde(default, deserialize_with = "or_default")]
    pub headers: Vec<ValueMatch>,
    /// Query parameters.
    #[serde(default, deserialize_with = "or_default")]
    pub query_params: Vec<ValueMatch>,
}

/// A path match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct HttpPathMatch {
    /// `Exact`, `PathPrefix` (the default) or `RegularExpression`.
    #[serde(default, rename = "type")]
    pub kind: Option<String>,
    /// The path to match. Defaults to `/`.
    #[serde(default)]
    pub value: Option<String>,
}

/// A header or a query parameter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct ValueMatch {
    /// `Exact` (the default) or `RegularExpression`.
    #[serde(default, rename = "type")]
    pub kind: Option<String>,
    /// The name.
    pub name: String,
    /// The value.
    pub value: String,
}

/// `GRPCRoute.spec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GrpcRouteSpec {
    /// The parents to attach to.
    #[serde(default, deserialize_with = "or_default")]
    pub parent_refs: Vec<ParentReference>,
    /// The hostnames to match. Empty matches all hosts.
    #[serde(default, deserialize_with = "or_default")]
    pub hostnames: Vec<String>,
    /// The rules.
    #[serde(default, deserialize_with = "or_default")]
    pub rules: Vec<GrpcRouteRule>,
}

/// `GRPCRoute.spec.rules[]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GrpcRouteRule {
    /// Alternative matches. Empty matches all requests.
    #[serde(default, deserialize_with = "or_default")]
    pub matches: Vec<GrpcRouteMatch>,
    /// The backends that receive matching requests.
    #[serde(default, deserialize_with = "or_default")]
    pub backend_refs: Vec<BackendReference>,
}

/// `GRPCRoute.spec.rules[].matches[]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct GrpcRouteMatch {
    /// Service and method.
    #[serde(default)]
    pub method: Option<GrpcMethodMatch>,
    /// Headers.
    #[serde(default, deserialize_with = "or_default")]
    pub headers: Vec<ValueMatch>,
}

/// A gRPC service, a method, or both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct GrpcMethodMatch {
    /// `Exact` (the default) or `RegularExpression`.
    #[serde(default, rename = "type")]
    pub kind: Option<String>,
    /// The fully qualified service name.
    #[serde(default)]
    pub service: Option<String>,
    /// The method.
    #[serde(default)]
    pub method: Option<String>,
}

/// The common fields of TLSRoute, TCPRoute and UDPRoute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OtherRouteSpec {
    /// The parents to attach to.
    #[serde(default, deserialize_with = "or_default")]
    pub parent_refs: Vec<ParentReference>,
}
