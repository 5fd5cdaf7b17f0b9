//! The parts of `ProxyFleet.spec.ingress` that hold for every connection, whichever Ingress serves it.

use std::collections::BTreeMap;

use config::Network;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings_schema::{HEADER, LABEL, SUBDOMAIN, header_names, header_values, networks};

/// The ports by which clients reach the fleet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PublicPorts {
    /// For X-Forwarded-Port. When left out 80, or the listener's own where a command line gives that.
    #[schemars(with = "u16", range(min = 1))]
    pub http: Option<u16>,
    /// For X-Forwarded-Port and redirects to https. When left out 443, or the listener's own where a command line gives that.
    #[schemars(with = "u16", range(min = 1))]
    pub https: Option<u16>,
}

/// A port of a Service in the namespace of the ProxyFleet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DefaultBackend {
    /// The Service, in the namespace of the ProxyFleet (`--default-backend-service`).
    #[schemars(length(max = 63), regex(pattern = LABEL))]
    pub service: String,
    /// Its port; the first when left out.
    #[serde(default)]
    #[schemars(with = "u16", range(min = 1))]
    pub port: Option<u16>,
}

/// TLS towards clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TlsSettings {
    /// The Secret, in the namespace of the ProxyFleet, for names without a certificate. While there is none, each proxy makes
    /// one for itself (`--default-ssl-certificate`).
    #[schemars(with = "String", length(max = 253), regex(pattern = SUBDOMAIN))]
    pub default_certificate: Option<String>,
    /// Refuse the handshake for a name that no Ingress has (`ssl-reject-handshake`).
    pub reject_handshake: bool,
    /// The versions that are spoken (`ssl-protocols`).
    #[schemars(length(min = 1, max = 2))]
    pub versions: Vec<TlsVersion>,
    /// Offer HTTP/2 (`use-http2`).
    pub http2: bool,
}

impl Default for TlsSettings {
    fn default() -> TlsSettings {
        let versions = vec![TlsVersion::Tls12, TlsVersion::Tls13];
        TlsSettings { default_certificate: None, reject_handshake: false, versions, http2: true }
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
    /// Answers to https tell browsers to use nothing else for the host (`hsts`).
    pub enabled: bool,
    /// For how many seconds (`hsts-max-age`).
    pub max_age: u32,
    /// For all names below the host too (`hsts-include-subdomains`).
    pub include_subdomains: bool,
    /// Browsers may ship with that knowledge (`hsts-preload`).
    pub preload: bool,
}

impl Default for Hsts {
    fn default() -> Hsts {
        Hsts { enabled: true, max_age: 31_536_000, include_subdomains: true, preload: false }
    }
}

/// Proxies in front of the fleet that name the client in a header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ForwardedSettings {
    /// Peers whose X-Forwarded headers count; those of all others never do (`use-forwarded-headers`, `proxy-real-ip-cidr`).
    #[schemars(schema_with = "networks")]
    pub trusted_proxies: Vec<Network>,
    /// The header with the address of the client (`forwarded-for-header`).
    #[schemars(length(max = 256), regex(pattern = HEADER))]
    pub header: String,
    /// Believe only the address, not scheme, host and port (`enable-real-ip`).
    pub address_only: bool,
    /// Backends get the whole list of a trusted peer, not the client alone (`compute-full-forwarded-for`).
    pub append: bool,
}

impl Default for ForwardedSettings {
    fn default() -> ForwardedSettings {
        let header = "X-Forwarded-For".to_owned();
        ForwardedSettings { trusted_proxies: Vec::new(), header, address_only: false, append: false }
    }
}

/// Headers of all requests and answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HeaderSettings {
    /// Pass on headers with an underscore in their names (`enable-underscores-in-headers`).
    pub allow_underscores: bool,
    /// Set on every request to a backend; the values are plain text (`proxy-set-headers`).
    #[schemars(schema_with = "header_values")]
    pub request: BTreeMap<String, String>,
    /// Set on every answer; the values are plain text (`add-headers`).
    #[schemars(schema_with = "header_values")]
    pub response: BTreeMap<String, String>,
    /// Taken out of every answer (`hide-headers`).
    #[schemars(schema_with = "header_names")]
    pub hide: Vec<String>,
}

/// The form of access log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "comments on variants make a schema that no API server takes")]
pub enum AccessLog {
    #[default]
    Json,
    IngressNginx,
    // Not `Off`, which YAML 1.1 reads as false.
    None,
}

/// A collector of OpenTelemetry spans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Tracing {
    /// The DNS name or IPv4 address of the collector; without one no span is made (`otlp-collector-host`).
    #[schemars(with = "String", length(max = 253), regex(pattern = SUBDOMAIN))]
    pub host: Option<String>,
    /// Its port for OTLP over plain HTTP, not that for gRPC.
    #[schemars(range(min = 1))]
    pub port: u16,
    /// The service.name of the spans (`otel-service-name`).
    #[schemars(length(min = 1, max = 253))]
    pub service_name: String,
    /// Of a million traces that begin here, how many are recorded (`otel-sampler`, `otel-sampler-ratio`).
    #[schemars(range(max = 1_000_000))]
    pub sampled_per_million: u32,
}

impl Default for Tracing {
    fn default() -> Tracing {
        Tracing { host: None, port: 4318, service_name: "scalws".to_owned(), sampled_per_million: 1_000_000 }
    }
}
