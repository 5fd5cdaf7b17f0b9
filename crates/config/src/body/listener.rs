//! Defines listeners and their options: trusted proxies, headers and access logs.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::is_default;
use crate::{CertificateName, HeaderChanges, Network, Template};

/// The media types that are compressed by default: the `gzip-types` of ingress-nginx, and HTML, which nginx always adds.
pub const COMPRESSIBLE_TYPES: [&str; 18] = [
    "text/html",
    "text/css",
    "text/javascript",
    "text/plain",
    "text/x-component",
    "application/atom+xml",
    "application/javascript",
    "application/json",
    "application/rss+xml",
    "application/vnd.ms-fontobject",
    "application/x-font-ttf",
    "application/x-javascript",
    "application/x-web-app-manifest+json",
    "application/xhtml+xml",
    "application/xml",
    "font/opentype",
    "image/svg+xml",
    "image/x-icon",
];

/// The protocol of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ListenerProtocol {
    /// HTTP/1.1 and HTTP/2 by prior knowledge, without TLS.
    Http,
    /// TLS. Each host terminates it, for HTTP or a byte stream, or passes it through.
    Tls,
    /// TCP streams or UDP flows, forwarded by the first route of the host `*`.
    Raw,
}

/// How a TLS handshake is handled when no host matches the server name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum UnknownName {
    /// Serves the default certificate. Requests return 404.
    #[default]
    Default,
    /// Rejects the handshake with `unrecognized_name` (RFC 6066 section 3).
    Refuse,
    /// Closes the connection without an alert.
    Close,
}

/// A listening port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ListenerBody {
    /// The protocol.
    pub protocol: ListenerProtocol,
    /// TLS only: how unknown server names are handled.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unknown_name: UnknownName,
    /// TLS only: the certificate for hosts without one. Defaults to a self-signed certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_certificate: Option<CertificateName>,
    /// Options for all connections and requests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: ListenerOptions,
}

impl ListenerBody {
    /// Returns a listener with default settings.
    pub fn of(protocol: ListenerProtocol) -> ListenerBody {
        let options = ListenerOptions::default();
        ListenerBody { protocol, unknown_name: UnknownName::Default, default_certificate: None, options }
    }

    /// Returns whether clients use TLS, which the proxy or a load balancer terminates.
    pub fn is_https(&self) -> bool {
        self.protocol == ListenerProtocol::Tls || self.options.tls_offloaded
    }
}

/// Options for all connections and requests of a listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ListenerOptions {
    /// Peers that must send a PROXY protocol header (version 1 or 2). It is not accepted from other peers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proxy_protocol: Vec<Network>,
    /// Clients that every route denies. Routes do not refer to this list, so a change loads none of them again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked: Vec<Network>,
    /// Proxies whose forwarding headers are trusted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarded: Option<Forwarded>,
    /// The external port, for `X-Forwarded-Port`. Defaults to the listener's port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_port: Option<u16>,
    /// HTTP only: a load balancer has terminated TLS, so requests count as HTTPS.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls_offloaded: bool,
    /// TLS only: the allowed versions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls_versions: TlsVersions,
    /// TLS only: disables HTTP/2.
    #[serde(default, skip_serializing_if = "is_default")]
    pub http1_only: bool,
    /// TLS only: also serves HTTP/3, on the UDP port with the same number. It needs TLS 1.3, and no PROXY protocol.
    #[serde(default, skip_serializing_if = "is_default")]
    pub http3: bool,
    /// Client timeouts and the request head limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub clients: ClientLimits,
    /// How long a stream or UDP flow may carry no data, up to one day. Defaults to one hour for TCP and one minute for
    /// UDP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream_idle_ms: Option<u64>,
    /// How long a connection to a member may wait for its next request, up to one day. Defaults to one minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backend_idle_ms: Option<u64>,
    /// Forwards headers with `_` in their names, unless they could be mistaken for a header that the proxy sets.
    #[serde(default, skip_serializing_if = "is_default")]
    pub underscores_in_headers: bool,
    /// Changes to the headers of every forwarded request, applied before the route's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub request_headers: HeaderChanges,
    /// Changes to the headers of every response, applied before the route's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub response_headers: HeaderChanges,
    /// Request headers with variables, set after `requestHeaders`. An empty value removes the header.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub computed_request_headers: Vec<(String, Template)>,
    /// Response headers with variables, set after `responseHeaders`. An empty value removes the header.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub computed_response_headers: Vec<(String, Template)>,
    /// The `Strict-Transport-Security` value (RFC 6797 section 6.1) for HTTPS responses. It replaces the backend's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hsts: Option<String>,
    /// The access log format.
    #[serde(default, skip_serializing_if = "is_default")]
    pub access_log: AccessLogFormat,
    /// Compresses responses. Off if unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<Compression>,
}

/// Response compression (RFC 9110 section 8.4). Event streams and gRPC are never compressed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Compression {
    /// Of those that the client prefers equally, the first is used. An empty list turns compression off.
    pub encodings: Vec<ContentEncoding>,
    /// Lowercase media types without parameters; `*` matches all. An empty list stands for the common text types.
    pub types: Vec<String>,
    /// Responses with a smaller `Content-Length` are not compressed.
    pub min_bytes: u32,
}

/// A content coding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "self-explanatory")]
pub enum ContentEncoding {
    Gzip,
    Br,
    Zstd,
}

/// Client timeouts and the request head limit. Changes apply to new connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ClientLimits {
    /// How long a connection may wait for its next request.
    pub keep_alive_ms: u64,
    /// The timeout for reading an HTTP/1 request head.
    pub header_ms: u64,
    /// The timeout between two reads of a request body that is being buffered.
    pub body_ms: u64,
    /// How long a client may accept nothing of a response.
    pub send_ms: u64,
    /// The maximum size of a request head, from 1 KiB to 512 KiB. Larger ones get 431.
    pub head_bytes: u32,
}

impl Default for ClientLimits {
    fn default() -> ClientLimits {
        ClientLimits {
            keep_alive_ms: 75_000,
            header_ms: 60_000,
            body_ms: 60_000,
            send_ms: 60_000,
            head_bytes: 64 << 10,
        }
    }
}

impl ClientLimits {
    /// The largest allowed `head_bytes`.
    pub const HEAD_BYTES_MAX: u32 = 512 << 10;
    /// The largest allowed timeout: one day.
    pub const TIMEOUT_MS_MAX: u64 = 86_400_000;

    /// Returns `keep_alive_ms` as a duration.
    pub fn keep_alive_timeout(&self) -> Duration {
        Duration::from_millis(self.keep_alive_ms)
    }

    /// Returns `header_ms` as a duration.
    pub fn header_timeout(&self) -> Duration {
        Duration::from_millis(self.header_ms)
    }

    /// Returns `body_ms` as a duration.
    pub fn body_timeout(&self) -> Duration {
        Duration::from_millis(self.body_ms)
    }

    /// Returns `send_ms` as a duration.
    pub fn send_timeout(&self) -> Duration {
        Duration::from_millis(self.send_ms)
    }
}

/// Trusted proxies in front of this one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Forwarded {
    /// The trusted networks. The client is the last address in the header that is outside them.
    pub trusted: Vec<Network>,
    /// If not 0, the client is this entry of the header, counted from its end, whichever networks the later ones are
    /// in. The peer must still be trusted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hops: u8,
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
