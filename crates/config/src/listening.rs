//! Defines listeners and their options: trusted proxies, headers, access logs and tracing.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::is_default;
use crate::{HeaderChanges, Network, PoolName};

/// Options for all connections and requests of a listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ListenerOptions {
    /// Peers that must send a PROXY protocol header (version 1 or 2). It is not accepted from other peers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proxy_protocol: Vec<Network>,
    /// Proxies whose forwarding headers are trusted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarded: Option<Forwarded>,
    /// The external port, for `X-Forwarded-Port`. Defaults to the listener's port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_port: Option<u16>,
    /// TLS only: the allowed versions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls_versions: TlsVersions,
    /// TLS only: disables HTTP/2.
    #[serde(default, skip_serializing_if = "is_default")]
    pub http1_only: bool,
    /// Forwards headers with `_` in their names, unless they could be mistaken for a header that the proxy sets.
    #[serde(default, skip_serializing_if = "is_default")]
    pub underscores_in_headers: bool,
    /// Changes to the headers of every forwarded request, applied before the route's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub request_headers: HeaderChanges,
    /// Changes to the headers of every response, applied before the route's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub response_headers: HeaderChanges,
    /// The `Strict-Transport-Security` value (RFC 6797 section 6.1) for HTTPS responses that have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hsts: Option<String>,
    /// The access log format.
    #[serde(default, skip_serializing_if = "is_default")]
    pub access_log: AccessLogFormat,
    /// The collector for traced routes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traces: Option<Traces>,
}

/// Trusted proxies in front of this one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Forwarded {
    /// The trusted networks. The client is the last address in the header that is outside them.
    pub trusted: Vec<Network>,
    /// The lowercase name of the address header. Defaults to `x-forwarded-for`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub header: Option<String>,
    /// Trusts only the address, not `X-Forwarded-Proto`, `-Host` or `-Port`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub address_only: bool,
    /// Appends a trusted peer to the address list it sent, instead of forwarding only the client address.
    #[serde(default, skip_serializing_if = "is_default")]
    pub append: bool,
}

/// The allowed TLS versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum TlsVersions {
    /// 1.2 and 1.3.
    #[default]
    Both,
    /// 1.2 only.
    Tls12,
    /// 1.3 only.
    Tls13,
}

/// The access log format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum AccessLogFormat {
    /// One JSON object.
    #[default]
    Json,
    /// The default log format of ingress-nginx.
    IngressNginx,
    /// Disables the access log.
    Off,
}

/// A collector of OpenTelemetry spans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Traces {
    /// The collector, which must accept OTLP/HTTP at `/v1/traces`.
    pub pool: PoolName,
    /// The `service.name` of the spans.
    pub service_name: String,
    /// The sampling rate of new traces, in parts per million.
    pub sampled_per_million: u32,
}

/// The access log and tracing options of a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Recording {
    /// Omits requests from the access log.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unlogged: bool,
    /// Records a span per request (W3C Trace Context) if the listener has a collector.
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
