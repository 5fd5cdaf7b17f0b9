//! What holds for everything on a listener: whom it believes, what it adds, and what it records.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::is_default;
use crate::{HeaderChanges, Network, PoolName};

/// How a listener treats connections and requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ListenerOptions {
    /// Peers that must begin with a header of the PROXY protocol, version 1 or 2. Of no other is one read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proxy_protocol: Vec<Network>,
    /// Peers whose word about the client counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarded: Option<Forwarded>,
    /// The port by which clients reach the listener, for `X-Forwarded-Port`; its own when not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_port: Option<u16>,
    /// For TLS: the versions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls_versions: TlsVersions,
    /// For TLS: HTTP/2 is not offered.
    #[serde(default, skip_serializing_if = "is_default")]
    pub http1_only: bool,
    /// Headers with `_` in their names are passed on, unless they read as one that the proxy sets.
    #[serde(default, skip_serializing_if = "is_default")]
    pub underscores_in_headers: bool,
    /// Changes to the headers of every request that is forwarded, before those of its route.
    #[serde(default, skip_serializing_if = "is_default")]
    pub request_headers: HeaderChanges,
    /// Changes to the headers of every answer, before those of its route.
    #[serde(default, skip_serializing_if = "is_default")]
    pub response_headers: HeaderChanges,
    /// The value of `Strict-Transport-Security` (RFC 6797 section 6.1) in answers to https that have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hsts: Option<String>,
    /// The form of access log lines.
    #[serde(default, skip_serializing_if = "is_default")]
    pub access_log: AccessLogFormat,
    /// Where the spans of traced routes go.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traces: Option<Traces>,
}

/// Proxies in front of this one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Forwarded {
    /// Their addresses. The client is the last address of the header that is not one of these.
    pub trusted: Vec<Network>,
    /// The header with the addresses, in lower case (default `x-forwarded-for`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub header: Option<String>,
    /// Only the address is believed, not `X-Forwarded-Proto`, `-Host` and `-Port`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub address_only: bool,
    /// Backends get the list of a trusted peer with the peer added, not the client alone.
    #[serde(default, skip_serializing_if = "is_default")]
    pub append: bool,
}

/// Versions of TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum TlsVersions {
    /// 1.2 and 1.3.
    #[default]
    Both,
    /// 1.2 alone.
    Tls12,
    /// 1.3 alone.
    Tls13,
}

/// The form of access log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum AccessLogFormat {
    /// One JSON object.
    #[default]
    Json,
    /// The fields of the default line of ingress-nginx, in their order.
    IngressNginx,
    /// No line.
    Off,
}

/// A collector of OpenTelemetry spans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Traces {
    /// It takes OTLP/HTTP at `/v1/traces`.
    pub pool: PoolName,
    /// The `service.name` of the spans.
    pub service_name: String,
    /// Of a million traces that begin here, how many are recorded.
    pub sampled_per_million: u32,
}

/// What is recorded of a route's requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Recording {
    /// They have no line in the access log.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unlogged: bool,
    /// Each is a span (W3C Trace Context), if the listener has a collector.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub span: Option<Span>,
}

/// The span of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Span {
    /// Its name; the method when not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// It begins a trace, whatever `traceparent` the client sent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignore_incoming: bool,
}
