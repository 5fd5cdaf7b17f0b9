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

/// What speaks on a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ListenerProtocol {
    /// HTTP/1.1 and HTTP/2 by prior knowledge, without TLS.
    Http,
    /// TLS; each host says whether it is terminated to HTTP, to a stream, or passed through.
    Tls,
    /// Bytes, forwarded to one pool.
    Raw,
}

/// What a handshake for a name that no host covers gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum UnknownName {
    /// The default certificate; the request then answers 404.
    #[default]
    Default,
    /// The handshake is refused (alert `unrecognized_name`, RFC 6066 section 3).
    Refuse,
}

/// A port that is open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ListenerBody {
    /// What speaks on it.
    pub protocol: ListenerProtocol,
    /// For TLS: what an unknown name gets.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unknown_name: UnknownName,
    /// For TLS: the certificate for names without one; the proxy makes one for itself when this is not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_certificate: Option<CertificateName>,
    /// For raw listeners: where the bytes go.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<PoolName>,
    /// How it treats connections and requests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: ListenerOptions,
}

impl ListenerBody {
    /// A listener with everything else at its default.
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
    /// How TLS is handled; not given on listeners without TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<HostTls>,
}

/// How a host handles TLS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum HostTls {
    /// TLS ends here and HTTP is routed.
    Terminate {
        /// Candidates; the first that is live and that the client can use is served. Empty: the fallback.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        certificates: Vec<CertificateName>,
        /// What is served when no certificate is live.
        #[serde(default, skip_serializing_if = "is_default")]
        fallback: UnknownName,
        /// Client certificates, if they are asked for.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        client_auth: Option<ClientAuth>,
    },
    /// TLS ends here and the bytes go to a pool.
    Stream {
        /// As in `terminate`.
        certificates: Vec<CertificateName>,
        /// Where the bytes go.
        pool: PoolName,
    },
    /// The bytes go to a pool as they are; only the ClientHello is read.
    Passthrough {
        /// Where the bytes go.
        pool: PoolName,
        /// Policies whose `deny` and `allow` a connection must pass. One that is not live, or asks for credentials, lets none in.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        policies: Vec<PolicyName>,
    },
}

/// Client certificates. A request without a good one gets 400; backends are told `ssl-client-verify`, `-subject-dn` and `-issuer-dn`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClientAuth {
    /// The digest of the PEM file with the authorities and, if there are any, their revocation lists.
    pub ca_bundle: SecretDigest,
    /// Who is let in.
    #[serde(default, skip_serializing_if = "is_default")]
    pub verify: ClientVerify,
    /// The most certificates between the client's and an authority (default 1).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub depth: Option<u8>,
    /// A regular expression that must be found in the subject (RFC 4514) of a verified certificate, or the answer is 403.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
}

/// Which clients a host with client certificates lets in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum ClientVerify {
    /// Those with a certificate of an authority.
    #[default]
    Required,
    /// Those, and those without any.
    Optional,
    /// All. The backend is told what came of the check.
    ReportOnly,
}

/// What the routes of a fragment do: one entry for each match of the claims, in the same order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FragmentBody {
    /// By the number of the match.
    pub actions: Vec<RouteAction>,
}

/// What happens to a request that a match won.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RouteAction {
    /// Forward, redirect or answer.
    pub action: Action,
    /// On a connection without TLS: redirect to https before anything else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_https: Option<ToHttps>,
    /// Policies that must all be live and agree.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<PolicyName>,
    /// Changes to the headers of the answer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub response_headers: HeaderChanges,
    /// On a connection without TLS the answer is 403, unless `toHttps` redirects: no client certificate can be shown there.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls_only: bool,
    /// What is recorded of the request.
    #[serde(default, skip_serializing_if = "is_default")]
    pub recording: Recording,
}

impl RouteAction {
    /// This action and nothing else.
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

/// The redirect from http to https: the same host and path-and-query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ToHttps {
    /// 301, 302, 303, 307 or 308.
    pub status: u16,
    /// The port of the https listener; 443 is not written into the location.
    pub port: u16,
    /// A path other than `/` loses one `/` at its end, unless a query follows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub trim_slash: bool,
}

/// The main thing that a route does.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Action {
    /// To a pool.
    Forward(ForwardAction),
    /// To another address.
    Redirect(Redirect),
    /// To a URL that has of the request only what its template says.
    RedirectTo {
        /// 301, 302, 303, 307 or 308.
        status: u16,
        /// The location.
        url: UrlTemplate,
    },
    /// A fixed answer with this status and no body of ours but its reason.
    Respond(u16),
}

/// Forwarding to weighted shares.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ForwardAction {
    /// At least one. A weight of 0 gets nothing; if all are 0 the answer is 500 (Gateway API, HTTPBackendRef.weight).
    pub shares: Vec<Share>,
    /// A changed path for the upstream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<PathRewrite>,
    /// Another Host for the upstream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Changes to the headers of the request.
    #[serde(default, skip_serializing_if = "is_default")]
    pub request_headers: HeaderChanges,
    /// How long things may take.
    #[serde(default, skip_serializing_if = "is_default")]
    pub timeouts: Timeouts,
    /// How often a request that is safe to repeat is tried again; 2 is not written.
    #[serde(default = "two", skip_serializing_if = "is_two")]
    pub retries: u8,
    /// All else.
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: Box<ForwardOptions>,
}

impl ForwardAction {
    /// Forwarding to these shares, with nothing changed and everything else at its default.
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
    /// To a pool.
    Pool {
        /// Its name. If it is not live, this share answers 503.
        name: PoolName,
        /// Its weight among the shares, 0 to 1,000,000 (Gateway API, BackendRef.weight).
        weight: u32,
    },
    /// A fixed answer.
    Status {
        /// The status.
        status: u16,
        /// Its weight among the shares.
        weight: u32,
    },
}

/// How the path changes before it is forwarded. The query stays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum PathRewrite {
    /// The whole path.
    Full(String),
    /// The part that the prefix match covered.
    Prefix(String),
    /// The whole path, filled from the request.
    Template(Template),
}

/// A redirect. Parts that are not given stay as in the request.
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
    /// The whole path; the query is kept.
    Full(String),
    /// The part that the prefix match covered; the query is kept.
    Prefix(String),
}

/// Changes to headers, in this order: remove, set, add. Names are lower case.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HeaderChanges {
    /// Names to remove.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
    /// Names and the one value they have afterwards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set: Vec<(String, String)>,
    /// Names and a value to add to those that are there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub add: Vec<(String, String)>,
}

/// Times in milliseconds; 0 means without limit, not given means the proxy's default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Timeouts {
    /// To a connection with the upstream (default 5,000).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connect_ms: Option<u64>,
    /// Between two reads or writes while a request is under way (default 60,000).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_ms: Option<u64>,
    /// Between two writes of the request's body to the upstream (default: as `idleMs`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub send_ms: Option<u64>,
    /// From the whole request head to the whole answer (default: without limit).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_ms: Option<u64>,
}

/// What is spoken to the members of a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum UpstreamProtocol {
    /// HTTP/1.1.
    #[default]
    Http1,
    /// HTTP/2, without TLS by prior knowledge (RFC 9113 section 3.3).
    H2,
    /// Bytes.
    Raw,
}

/// Where the members of a pool come from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum MemberSource {
    /// A member set of the member lane.
    Set(MemberSetName),
    /// A name that `scalwsd` resolves (ExternalName); the resolved addresses pass its deny list.
    Dns {
        /// The name.
        host: String,
        /// The port.
        port: u16,
    },
}

/// TLS towards the members of a pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BackendTls {
    /// The name or IP address that the certificate must cover, and the SNI.
    pub server_name: String,
    /// The digest of the PEM file with the authorities and their revocation lists; the system's when not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_bundle: Option<SecretDigest>,
    /// The most certificates between the member's and an authority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub depth: Option<u8>,
    /// Any certificate is taken.
    #[serde(default, skip_serializing_if = "is_default")]
    pub insecure_skip_verify: bool,
    /// No SNI is sent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub without_sni: bool,
    /// The certificate that the proxy shows. If it is not live, neither is the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<CertificateName>,
    /// The versions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub versions: TlsVersions,
}

/// A policy over a member set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PoolBody {
    /// Where the members come from.
    pub members: MemberSource,
    /// What is spoken to them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub protocol: UpstreamProtocol,
    /// TLS towards them.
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
