//! Defines hosts, their TLS modes and their certificates.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::is_default;
use crate::{CertificateName, PolicyName, PoolName, SecretDigest, UnknownName};

/// One domain on one listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HostBody {
    /// The namespace that owns the domain on this listener.
    pub owner: String,
    /// The TLS mode. Unset on listeners without TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<HostTls>,
    /// How requests for the host are handled.
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: HostOptions,
}

/// Options for all requests of a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct HostOptions {
    /// Returns 421 if only one of a request's SNI and its `Host` selects this host (GEP-3567).
    #[serde(skip_serializing_if = "is_default")]
    pub strict_sni: bool,
    /// Omits the listener's `Strict-Transport-Security` header.
    #[serde(skip_serializing_if = "is_default")]
    pub omit_hsts: bool,
    /// Reports the proxy's own errors to gRPC clients as a gRPC status.
    #[serde(skip_serializing_if = "is_default")]
    pub grpc_errors: bool,
    /// On the catch-all host, lets a route serve `/healthz` for requests with a DNS name. Otherwise the proxy responds.
    #[serde(skip_serializing_if = "is_default")]
    pub routes_health_checks: bool,
}

/// How a host handles TLS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum HostTls {
    /// Terminates TLS and routes HTTP requests.
    Terminate {
        /// The first live certificate that the client supports is served, preferably one that covers the SNI. If empty,
        /// `fallback` applies.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        certificates: Vec<CertificateName>,
        /// The behavior when no certificate is live.
        #[serde(default, skip_serializing_if = "is_default")]
        fallback: UnknownName,
        /// Client certificate authentication.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        client_auth: Option<ClientAuth>,
    },
    /// Forwards the byte stream by the first route for the SNI, which must have a `stream` action. Otherwise the
    /// connection is closed without an alert.
    Stream {
        /// Terminates TLS with one of these certificates, or closes the connection if none is live. If unset, the
        /// connection is not decrypted.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        terminate: Option<Vec<CertificateName>>,
    },
    /// Forwards every connection to one pool without decrypting it, whatever routes the host has.
    Passthrough {
        /// The destination pool.
        pool: PoolName,
        /// Policies whose `deny` and `allow` apply. One that is not live or requires credentials rejects all
        /// connections.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        policies: Vec<PolicyName>,
    },
}

/// Client certificate authentication. Failures return 400. Backends receive `ssl-client-verify`,
/// `ssl-client-subject-dn` and `ssl-client-issuer-dn`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClientAuth {
    /// The digest of the PEM file with CA certificates and optional CRLs.
    pub ca_bundle: SecretDigest,
    /// The verification mode.
    #[serde(default, skip_serializing_if = "is_default")]
    pub verify: ClientVerify,
    /// The maximum number of intermediate certificates. Defaults to 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub depth: Option<u8>,
    /// An unanchored regex for the subject (RFC 4514) of the verified certificate. A mismatch returns 403.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Fails the TLS handshake instead of returning 400.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fail_handshake: bool,
}

/// The verification mode for client certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum ClientVerify {
    /// Requires a certificate signed by a trusted CA.
    #[default]
    Required,
    /// Also accepts clients that present no certificate.
    Optional,
    /// Accepts all clients and reports the verification result to the backend.
    ReportOnly,
}

/// A certificate and the digest of its private key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CertificateBody {
    /// The chain in PEM, leaf first.
    pub chain: String,
    /// The digest of the PEM file with the private key.
    pub key: SecretDigest,
}
