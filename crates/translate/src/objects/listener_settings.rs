//! Defines the parts of `ProxyFleet.spec.settings` that apply to every connection.

use std::collections::BTreeMap;

use config::{COMPRESSIBLE_TYPES, ContentEncoding, Network};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::meta::NamespacedName;
use super::settings_schema::{HEADER, LABEL, REFERENCE, header_names, header_values, hops_rule, media_types, networks};

/// The external ports of the fleet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PublicPorts {
    /// Used for X-Forwarded-Port. Defaults to 80, or to the port set on the command line.
    #[schemars(with = "u16", range(min = 1))]
    pub http: Option<u16>,
    /// Used for X-Forwarded-Port and HTTPS redirects. Defaults to 443, or to the port set on the command line.
    #[schemars(with = "u16", range(min = 1))]
    pub https: Option<u16>,
}

/// A port of a Service in the namespace of the ProxyFleet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DefaultBackend {
    /// The Service, in the namespace of the ProxyFleet (`--default-backend-service`).
    #[schemars(length(max = 63), regex(pattern = LABEL))]
    pub service_name: String,
    /// The Service port. Defaults to the first TCP port.
    #[serde(default)]
    #[schemars(with = "u16", range(min = 1))]
    pub port: Option<u16>,
}

/// TLS settings for client connections.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TlsSettings {
    /// The Secret for hosts without a certificate: a name in the namespace of the ProxyFleet, or `namespace/name` with
    /// a ReferenceGrant. Without it, proxies use a self-signed certificate (`--default-ssl-certificate`).
    #[schemars(with = "String", length(max = 317), regex(pattern = REFERENCE))]
    pub default_certificate: Option<String>,
    /// Order ACME certificates, if the controller has a directory. Set it to false if the CA cannot reach the fleet.
    pub acme: bool,
    /// The public ports on which a layer 4 load balancer terminates TLS. They accept plain HTTP, which counts as HTTPS.
    /// Gateway listeners on them need the protocol HTTP.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(range(min = 1)))]
    pub offloaded_ports: Vec<u16>,
    /// Reject TLS handshakes for unknown server names (`ssl-reject-handshake`).
    pub reject_handshake: bool,
    /// The allowed TLS versions (`ssl-protocols`).
    #[schemars(length(min = 1, max = 2))]
    pub versions: Vec<TlsVersion>,
    /// Offer HTTP/2 (`use-http2`).
    pub http2: bool,
    /// Serve HTTP/3 on the UDP port with the number of each HTTPS port. It is off unless set, needs TLS 1.3, and cannot
    /// be combined with the PROXY protocol.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub http3: bool,
}

impl TlsSettings {
    /// Returns the Secret of the default certificate for a fleet in `namespace`.
    pub(crate) fn default_secret(&self, namespace: &str) -> Option<NamespacedName> {
        let reference = self.default_certificate.as_deref()?;
        let (namespace, name) = reference.split_once('/').unwrap_or((namespace, reference));
        Some(NamespacedName::new(namespace, name))
    }
}

impl Default for TlsSettings {
    fn default() -> TlsSettings {
        let versions = vec![TlsVersion::Tls12, TlsVersion::Tls13];
        TlsSettings {
            default_certificate: None,
            acme: true,
            offloaded_ports: Vec::new(),
            reject_handshake: false,
            versions,
            http2: true,
            http3: false,
        }
    }
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "comments on variants make a schema that no API server takes")]
pub enum TlsVersion {
    #[serde(rename = "TLSv1.2")]
    Tls12,
    #[serde(rename = "TLSv1.3")]
    Tls13,
}

/// Strict-Transport-Security (RFC 6797 section 6.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Hsts {
    /// Set Strict-Transport-Security on HTTPS responses, replacing the backend's (`hsts`).
    pub enabled: bool,
    /// The max-age directive, in seconds (`hsts-max-age`).
    pub max_age_seconds: u32,
    /// Add the includeSubDomains directive (`hsts-include-subdomains`).
    pub include_subdomains: bool,
    /// Add the preload directive (`hsts-preload`).
    pub preload: bool,
}

impl Default for Hsts {
    fn default() -> Hsts {
        Hsts { enabled: true, max_age_seconds: 31_536_000, include_subdomains: true, preload: false }
    }
}

/// Trusted proxies in front of the fleet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("x-kubernetes-validations" = hops_rule()))]
pub struct ForwardedSettings {
    /// The only peers whose X-Forwarded headers are trusted (`use-forwarded-headers`, `proxy-real-ip-cidr`).
    #[schemars(schema_with = "networks")]
    pub trusted_proxies: Vec<Network>,
    /// The number of proxies in front of the fleet that append to the header, for when their addresses are not known.
    /// The client is that entry from the end. With 0, it is the last entry outside trustedProxies.
    #[schemars(range(max = 16))]
    pub trusted_hops: u8,
    /// The header with the address of the client (`forwarded-for-header`).
    #[schemars(length(max = 256), regex(pattern = HEADER))]
    pub header: String,
    /// Trust only the address, not the scheme, host or port (`enable-real-ip`).
    pub address_only: bool,
    /// Forward a trusted peer's full address list instead of only the client (`compute-full-forwarded-for`).
    pub append: bool,
}

impl Default for ForwardedSettings {
    fn default() -> ForwardedSettings {
        let header = "X-Forwarded-For".to_owned();
        ForwardedSettings { trusted_proxies: Vec::new(), trusted_hops: 0, header, address_only: false, append: false }
    }
}

/// Header settings for all requests and responses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HeaderSettings {
    /// Forward headers with underscores in their names (`enable-underscores-in-headers`).
    pub allow_underscores: bool,
    /// Headers to set on every backend request, with variables such as $host; $$ is a dollar sign. An empty value
    /// removes the header (`proxy-set-headers`).
    #[schemars(schema_with = "header_values")]
    pub request: BTreeMap<String, String>,
    /// Headers to set on every response, with the same variables (`add-headers`).
    #[schemars(schema_with = "header_values")]
    pub response: BTreeMap<String, String>,
    /// Headers to remove from every response (`hide-headers`).
    #[schemars(schema_with = "header_names")]
    pub hide: Vec<String>,
}

/// Response compression (RFC 9110 section 8.4). Event streams and gRPC are never compressed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct CompressionSettings {
    /// The content codings, preferred first; an empty list disables compression (`use-gzip`, `enable-brotli`).
    #[schemars(length(max = 3))]
    pub encodings: Vec<ContentEncoding>,
    /// The media types to compress; `*` matches all (`gzip-types`, `brotli-types`).
    #[schemars(schema_with = "media_types")]
    pub types: Vec<String>,
    /// Responses with a smaller Content-Length are not compressed (`gzip-min-length`, `brotli-min-length`).
    pub min_bytes: u32,
}

impl Default for CompressionSettings {
    fn default() -> CompressionSettings {
        let types = COMPRESSIBLE_TYPES.map(str::to_owned).into();
        CompressionSettings { encodings: Vec::new(), types, min_bytes: 256 }
    }
}

/// Timeouts and limits for clients. Changes apply to new connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ClientSettings {
    /// How long a connection may wait for its next request, in seconds. Set it above the idle timeout of the load
    /// balancer (`keep-alive`).
    #[schemars(range(min = 1, max = 86_400))]
    pub keep_alive_timeout_seconds: u32,
    /// The timeout for reading an HTTP/1 request head, in seconds (`client-header-timeout`).
    #[schemars(range(min = 1, max = 86_400))]
    pub header_timeout_seconds: u32,
    /// The timeout between two reads of a request body that is being buffered, in seconds (`client-body-timeout`).
    #[schemars(range(min = 1, max = 86_400))]
    pub body_timeout_seconds: u32,
    /// How long a client may accept nothing of a response, in seconds.
    #[schemars(range(min = 1, max = 86_400))]
    pub send_timeout_seconds: u32,
    /// How long a TCP or TLS stream may carry no data, in seconds.
    #[schemars(range(min = 1, max = 86_400))]
    pub stream_idle_timeout_seconds: u32,
    /// How long a UDP flow may carry no datagram, in seconds.
    #[schemars(range(min = 1, max = 86_400))]
    pub udp_idle_timeout_seconds: u32,
    /// The maximum size of the request line and all headers, in bytes (`large-client-header-buffers`).
    #[schemars(range(min = 1024, max = 524_288))]
    pub max_header_bytes: u32,
}

impl Default for ClientSettings {
    fn default() -> ClientSettings {
        ClientSettings {
            keep_alive_timeout_seconds: 75,
            header_timeout_seconds: 60,
            body_timeout_seconds: 60,
            send_timeout_seconds: 60,
            stream_idle_timeout_seconds: 3_600,
            udp_idle_timeout_seconds: 60,
            max_header_bytes: 64 << 10,
        }
    }
}

/// Settings for connections to backends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BackendSettings {
    /// How long a connection is kept for another request, in seconds. Set it below the idle timeout of backends that do
    /// not announce theirs (`upstream-keepalive-timeout`).
    #[schemars(range(min = 1, max = 86_400))]
    pub keep_alive_timeout_seconds: u32,
}

impl Default for BackendSettings {
    fn default() -> BackendSettings {
        BackendSettings { keep_alive_timeout_seconds: 60 }
    }
}

/// The access log format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "comments on variants make a schema that no API server takes")]
pub enum AccessLog {
    #[default]
    #[serde(rename = "JSON")]
    Json,
    IngressNginx,
    // Not `Off`, which YAML 1.1 reads as false.
    None,
}

/// Which requests are traced. The annotations of an Ingress override these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TracingSettings {
    /// Record a span per request (`enable-opentelemetry`).
    pub enabled: bool,
    /// Continue the client's trace (`opentelemetry-trust-incoming-span`).
    pub trust_incoming_span: bool,
}

impl Default for TracingSettings {
    fn default() -> TracingSettings {
        TracingSettings { enabled: false, trust_incoming_span: true }
    }
}
