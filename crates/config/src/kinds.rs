//! The bodies: what each kind of resource says. Unknown fields are errors; fields at their default are not written.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    CertificateName, ForwardOptions, ListenerOptions, MemberSetName, PolicyName, PoolName, Recording, SecretDigest,
    Template, TlsVersions, UrlTemplate,
};

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The protocol of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ListenerProtocol {
    /// HTTP/1.1 and HTTP/2 by prior knowledge, without TLS.
    Http,
    /// TLS. Each host terminates it, for HTTP or a byte stream, or passes it through.
    Tls,
    /// A byte stream, forwarded to one pool.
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
    /// Raw only: the destination pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<PoolName>,
    /// Options for all connections and requests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: ListenerOptions,
}

impl ListenerBody {
    /// Returns a listener with default settings.
    pub fn of(protocol: ListenerProtocol) -> ListenerBody {
        let options = ListenerOptions::default();
        ListenerBody { protocol, unknown_name: UnknownName::Default, default_certificate: None, pool: None, options }
    }
}

/// One domain on one listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HostBody {
    /// The namespace that owns the domain on this listener.
    pub owner: String,
    /// The TLS mode. Unset on listeners without TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<HostTls>,
}

/// How a host handles TLS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum HostTls {
    /// Terminates TLS and routes HTTP requests.
    Terminate {
        /// The first live certificate that the client supports is served. If empty, `fallback` applies.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        certificates: Vec<CertificateName>,
        /// The behavior when no certificate is live.
        #[serde(default, skip_serializing_if = "is_default")]
        fallback: UnknownName,
        /// Client certificate authentication.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        client_auth: Option<ClientAuth>,
    },
    /// Terminates TLS and forwards the byte stream.
    Stream {
        /// As in `terminate`.
        certificates: Vec<CertificateName>,
        /// The destination pool.
        pool: PoolName,
    },
    /// Forwards the connection without decrypting it. Only the ClientHello is parsed.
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
    /// Forward, redirect or respond.
    pub action: Action,
    /// Redirects plain HTTP to HTTPS before any other processing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_https: Option<ToHttps>,
    /// Policies that must all be live and admit the request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<PolicyName>,
    /// Changes to the response headers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub response_headers: HeaderChanges,
    /// Returns 403 on plain HTTP, which cannot carry a client certificate, unless `toHttps` redirects.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls_only: bool,
    /// Access log and tracing options.
    #[serde(default, skip_serializing_if = "is_default")]
    pub recording: Recording,
}

impl RouteAction {
    /// Returns a route with this action and default settings.
    pub fn of(action: Action) -> RouteAction {
        RouteAction {
            action,
            to_https: None,
            policies: Vec::new(),
            response_headers: HeaderChanges::default(),
            tls_only: false,
            recording: Recording::default(),
        }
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

/// A rewrite of the upstream path. The query is preserved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum PathRewrite {
    /// Replaces the whole path.
    Full(String),
    /// Replaces the matched prefix.
    Prefix(String),
    /// Replaces the whole path with a template.
    Template(Template),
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

/// Changes to headers, in this order: remove, set, add. Names are lower case.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HeaderChanges {
    /// Names to remove.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
    /// Headers to set, replacing existing values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set: Vec<(String, String)>,
    /// Headers to append.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub add: Vec<(String, String)>,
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
}

/// The protocol used with the members of a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum UpstreamProtocol {
    /// HTTP/1.1.
    #[default]
    Http1,
    /// HTTP/2, without TLS by prior knowledge (RFC 9113 section 3.3).
    H2,
    /// A byte stream.
    Raw,
}

/// Where the members of a pool come from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum MemberSource {
    /// A member set, which is pushed separately from the configuration.
    Set(MemberSetName),
    /// A DNS name (ExternalName). `scalwsd` filters the resolved addresses through its deny list.
    Dns {
        /// The name.
        host: String,
        /// The port.
        port: u16,
    },
}

/// TLS settings for upstream connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BackendTls {
    /// The name or IP address to verify, also sent as SNI.
    pub server_name: String,
    /// The digest of the PEM file with CA certificates and CRLs. Defaults to the system CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_bundle: Option<SecretDigest>,
    /// The maximum number of intermediate certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub depth: Option<u8>,
    /// Disables certificate verification.
    #[serde(default, skip_serializing_if = "is_default")]
    pub insecure_skip_verify: bool,
    /// No SNI is sent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub without_sni: bool,
    /// The client certificate to present. If it is not live, neither is the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<CertificateName>,
    /// The allowed TLS versions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub versions: TlsVersions,
}

/// A set of upstream servers and how to connect to them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PoolBody {
    /// Where the members come from.
    pub members: MemberSource,
    /// The upstream protocol.
    #[serde(default, skip_serializing_if = "is_default")]
    pub protocol: UpstreamProtocol,
    /// The upstream TLS settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<BackendTls>,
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
