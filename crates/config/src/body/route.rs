//! Defines the actions of routes: forward, redirect, respond or stream.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::is_default;
use crate::{
    AuthExemption, ForwardOptions, HeaderChanges, PathRewrite, PolicyName, PoolName, SettingSource, UrlTemplate,
};

/// The actions of a fragment's routes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FragmentBody {
    /// One action for each match in the claims, in the same order.
    pub actions: Vec<RouteAction>,
}

/// How a route handles a matching request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RouteAction {
    /// Forward, redirect, respond or stream.
    pub action: Action,
    /// Redirects plain HTTP to HTTPS before any other processing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_https: Option<ToHttps>,
    /// Policies that must all be live and admit the request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<PolicyName>,
    /// Those of `policies` whose authentication some or all requests skip.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub auth_exemptions: Vec<(PolicyName, AuthExemption)>,
    /// Changes to the response headers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub response_headers: HeaderChanges,
    /// Returns 403 on plain HTTP, which cannot carry a client certificate, unless `toHttps` redirects.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls_only: bool,
    /// Whether the route denies all requests for authentication and keys, because it is a default backend or other
    /// namespaces may add routes to its host. It could otherwise respond in place of an authentication service.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shared_host: bool,
    /// Access log and tracing options.
    #[serde(default, skip_serializing_if = "is_default")]
    pub recording: Recording,
    /// Starts each backend connection with a PROXY protocol header. HTTP connections are then not reused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy_protocol: Option<ProxyProtocol>,
    /// Where the settings come from, if any RoutePolicy of the route has one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<SettingSource>,
}

/// A version of the PROXY protocol: 1 is text and 2 is binary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "comments on variants make a schema that no API server takes")]
pub enum ProxyProtocol {
    V1,
    V2,
}

impl RouteAction {
    /// Returns a route with this action and default settings.
    pub fn of(action: Action) -> RouteAction {
        RouteAction {
            action,
            to_https: None,
            policies: Vec::new(),
            auth_exemptions: Vec::new(),
            response_headers: HeaderChanges::default(),
            tls_only: false,
            shared_host: false,
            recording: Recording::default(),
            proxy_protocol: None,
            sources: Vec::new(),
        }
    }

    /// Returns the requests that skip the authentication of a policy, if any do.
    pub fn auth_exemption(&self, policy: &PolicyName) -> Option<AuthExemption> {
        self.auth_exemptions.iter().find(|(name, _)| name == policy).map(|(_, exemption)| *exemption)
    }
}

/// A redirect from HTTP to HTTPS that preserves host, path and query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ToHttps {
    /// 301, 302, 303, 307 or 308.
    pub status: u16,
    /// The HTTPS port. 443 is omitted from `Location`.
    pub port: u16,
    /// Removes one trailing `/`, unless the path is `/` or has a query.
    #[serde(default, skip_serializing_if = "is_default")]
    pub trim_slash: bool,
}

/// The action of a route.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Action {
    /// Forwards to a pool.
    Forward(ForwardAction),
    /// Redirects to a modified request URL.
    Redirect(Redirect),
    /// Redirects to a templated URL.
    RedirectTo {
        /// 301, 302, 303, 307 or 308.
        status: u16,
        /// The location.
        url: UrlTemplate,
    },
    /// Returns this status, with its reason phrase as the body.
    Respond(u16),
    /// Forwards a TCP stream or UDP flow to one of these shares, whatever the protocol of its pool. A `status` share
    /// refuses it, as does a list without any weight. Of the route's other fields, only the address lists of
    /// `policies`, `recording` and `proxyProtocol` apply. A policy that requires credentials refuses all clients.
    Stream(Vec<Share>),
}

/// Forwarding to weighted shares.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ForwardAction {
    /// At least one. Weight 0 receives no traffic; if all are 0, requests get 500 (Gateway API, HTTPBackendRef.weight).
    pub shares: Vec<Share>,
    /// Rewrites the path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<PathRewrite>,
    /// Overrides the `Host` header.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Changes to the request headers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub request_headers: HeaderChanges,
    /// The upstream timeouts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub timeouts: Timeouts,
    /// The maximum number of retries. Defaults to 2.
    #[serde(default = "two", skip_serializing_if = "is_two")]
    pub retries: u8,
    /// Additional options.
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: Box<ForwardOptions>,
}

impl ForwardAction {
    /// Returns an action that forwards to `shares` with default settings.
    pub fn to(shares: Vec<Share>) -> ForwardAction {
        ForwardAction {
            shares,
            path: None,
            host: None,
            request_headers: HeaderChanges::default(),
            timeouts: Timeouts::default(),
            retries: two(),
            options: Box::default(),
        }
    }
}

fn two() -> u8 {
    2
}

fn is_two(n: &u8) -> bool {
    *n == 2
}

/// One share of a route's traffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Share {
    /// Forwards to a pool.
    Pool {
        /// The pool. If it is not live, this share returns 503.
        name: PoolName,
        /// The relative weight, 0 to 1,000,000 (Gateway API, BackendRef.weight).
        weight: u32,
    },
    /// Returns a fixed status.
    Status {
        /// The status.
        status: u16,
        /// The relative weight.
        weight: u32,
    },
}

/// A redirect. Unset parts are taken from the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Redirect {
    /// 301, 302, 303, 307 or 308.
    pub status: u16,
    /// `http` or `https`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheme: Option<String>,
    /// The host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<RedirectPath>,
}

/// The path of a redirect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum RedirectPath {
    /// Replaces the whole path and preserves the query.
    Full(String),
    /// Replaces the matched prefix and preserves the query.
    Prefix(String),
}

/// Timeouts in milliseconds. 0 means unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Timeouts {
    /// The timeout for connecting to the upstream. Defaults to 5,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connect_ms: Option<u64>,
    /// The timeout between two reads or writes during a request. Defaults to 60,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_ms: Option<u64>,
    /// The timeout between two writes of the request body. Defaults to `idleMs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub send_ms: Option<u64>,
    /// The timeout from the end of the request head to the end of the response. Unlimited by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_ms: Option<u64>,
    /// The timeout from the start of one attempt to the end of its response. Unlimited by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt_ms: Option<u64>,
}

impl Timeouts {
    /// The default of `connect_ms`.
    pub const CONNECT_MS: u64 = 5_000;
    /// The default of `idle_ms`.
    pub const IDLE_MS: u64 = 60_000;
}

/// The access log and tracing options of a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Recording {
    /// Omits requests from the access log.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unlogged: bool,
    /// Records a span per request (W3C Trace Context) if the proxy has a collector.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub span: Option<Span>,
}

/// The span of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Span {
    /// The span name. Defaults to the method.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Ignores the client's `traceparent` and starts a new trace.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignore_incoming: bool,
}
