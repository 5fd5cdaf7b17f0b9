//! Describes the source of a request and reports it to the upstream in headers.

use std::net::{IpAddr, SocketAddr};

use config::CertificateField;
use http::Version;
use http::header::{HOST, HeaderMap, HeaderName, HeaderValue};
use http::request::Parts;
use router::{Captures, Hop, MatchBudget, RequestInfo, TrustedProxies};

use super::subrequest::{self, Subrequest};
use super::{
    HeaderEdits, X_FORWARDED_FOR, X_FORWARDED_HOST, X_FORWARDED_PORT, X_FORWARDED_PROTO, X_FORWARDED_SCHEME, X_REAL_IP,
    X_SCHEME, text,
};
use crate::protocol::validate::Authority;

const X_ORIGINAL_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-original-forwarded-for");
const X_ORIGINAL_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-original-forwarded-host");
const SSL_CLIENT_VERIFY: HeaderName = HeaderName::from_static("ssl-client-verify");
const SSL_CLIENT_SUBJECT_DN: HeaderName = HeaderName::from_static("ssl-client-subject-dn");
const SSL_CLIENT_ISSUER_DN: HeaderName = HeaderName::from_static("ssl-client-issuer-dn");
const SSL_CLIENT_CERT: HeaderName = HeaderName::from_static("ssl-client-cert");
/// The headers that describe the client's certificate.
pub const CERTIFICATE_HEADERS: [HeaderName; 4] =
    [SSL_CLIENT_VERIFY, SSL_CLIENT_SUBJECT_DN, SSL_CLIENT_ISSUER_DN, SSL_CLIENT_CERT];

/// The listener options that determine the client address and the headers of forwarded requests.
#[derive(Debug, Default)]
pub struct ForwardingOptions {
    /// The peers whose forwarding headers are trusted.
    pub trust: TrustedProxies,
    /// The clients whose requests and streams are never forwarded.
    pub blocked: router::Networks,
    /// Whether to append to a trusted peer's `X-Forwarded-For` instead of replacing it.
    pub append_forwarded: bool,
    /// The port that clients use, if it differs from the listening port.
    pub public_port: Option<u16>,
    /// Whether a load balancer has terminated TLS, so that plain requests count as HTTPS.
    pub tls_offloaded: bool,
    /// Whether headers with `_` in their names are forwarded.
    pub underscores: bool,
    /// The idle timeout of connections to members, unless it is the default.
    pub backend_idle_ms: Option<u64>,
    /// Changes to every request that is forwarded.
    pub request_headers: HeaderEdits,
}

/// Who sent a request and how it arrived, according to its connection and to trusted proxies.
#[derive(Clone, Copy, Debug)]
pub struct RequestSource<'a> {
    /// The client's address.
    pub client: IpAddr,
    /// Whether the client used HTTPS, possibly to an earlier proxy.
    pub https: bool,
    /// The port that the client connected to.
    pub port: u16,
    /// The remote address of the connection: the client or a proxy.
    pub peer: IpAddr,
    /// The remote port of the connection, or 0 if it is unknown.
    pub peer_port: u16,
    /// The local address of the connection.
    pub local: Option<SocketAddr>,
    /// The HTTP version of the request.
    pub version: Version,
    /// Whether the connection has TLS.
    pub tls: bool,
    /// The HTTP authority of the request.
    pub authority: &'a Authority,
    /// The options of the listener.
    pub options: &'a ForwardingOptions,
    /// The listener's request headers that have variables, expanded for this request.
    pub computed_headers: Option<&'a HeaderEdits>,
    /// The client certificate headers, if the host requests a certificate.
    pub certificate: Option<&'a CertificateHeaders>,
    /// The subrequests that led to this request. Empty if it comes from a client.
    pub subrequests: &'a [Subrequest],
}

/// The values of the nginx-compatible `ssl-client-*` headers.
#[derive(Debug)]
pub struct CertificateHeaders {
    /// `SUCCESS`, `NONE`, or `FAILED:` and the reason.
    pub verify: HeaderValue,
    /// The subject DN (RFC 4514).
    pub subject: Option<HeaderValue>,
    /// The issuer DN.
    pub issuer: Option<HeaderValue>,
    /// The certificate as percent-encoded PEM.
    pub pem: Option<HeaderValue>,
    /// For a verified certificate, its first URI name, or else its first DNS name, or else its subject.
    pub principal: Option<String>,
    /// The values of the `$ssl_client_*` variables.
    pub variables: Vec<(CertificateField, HeaderValue)>,
}

/// Forwarding headers received from a trusted proxy.
#[derive(Default)]
pub(super) struct Forwarded {
    addresses: Option<HeaderValue>,
    hosts: Option<HeaderValue>,
    authority: Option<String>,
}

impl<'a> RequestSource<'a> {
    /// Returns the source of a directly connected client without a certificate.
    pub fn direct(client: Hop, authority: &'a Authority, options: &'a ForwardingOptions) -> RequestSource<'a> {
        let Hop { address, https, port } = client;
        RequestSource {
            client: address,
            https,
            port,
            peer: address,
            peer_port: 0,
            local: None,
            version: Version::HTTP_11,
            tls: https,
            authority,
            options,
            computed_headers: None,
            certificate: None,
            subrequests: &[],
        }
    }

    /// Returns the request data for templates and policies. `path` must be normalized.
    pub fn request_info<'f>(
        &'f self,
        head: &'f Parts,
        path: &'f str,
        captures: Option<&'f Captures>,
        budget: &'f MatchBudget,
    ) -> RequestInfo<'f> {
        RequestInfo {
            client: self.client,
            https: self.https,
            method: head.method.as_str(),
            host: &self.authority.host,
            authority: &self.authority.written,
            target: head.uri.path_and_query().map_or("/", |target| target.as_str()),
            path,
            headers: &head.headers,
            certificate: self.certificate.map_or(&[], |certificate| &certificate.variables),
            captures,
            budget,
        }
    }

    /// Adds `ssl-client-cert` to prepared headers if the client presented a certificate.
    pub fn pass_certificate(&self, headers: &mut HeaderMap) {
        set(headers, SSL_CLIENT_CERT, self.certificate.and_then(|certificate| certificate.pem.clone()));
    }

    /// Returns the client, and the clients of the subrequests that led to this request. Each must pass address checks.
    pub fn clients(&self) -> impl Iterator<Item = IpAddr> + use<'a> {
        std::iter::once(self.client).chain(self.subrequests.iter().map(|subrequest| subrequest.client))
    }

    /// Returns the headers from which a proxy that trusts this one takes the client of a subrequest. `original` has the
    /// headers of this request.
    pub fn client_headers(&self, original: &HeaderMap) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.extend(self.options.trust.header().map(|name| (name.clone(), address(self.client))));
        headers.insert(X_FORWARDED_FOR, self.forwarded_for(&self.forwarded(original), &address(self.client)));
        headers
    }

    /// Returns the listener's changes to the request headers, in order.
    pub fn listener_headers(&self) -> impl Iterator<Item = &'a HeaderEdits> + use<'a> {
        std::iter::once(&self.options.request_headers).chain(self.computed_headers)
    }

    /// Returns the client's address and port. The port is 0 if a trusted proxy reported the address.
    pub fn client_socket(&self) -> SocketAddr {
        SocketAddr::new(self.client, if self.client == self.peer { self.peer_port } else { 0 })
    }

    /// Marks a request that `namespace` sends to authenticate this one. Call it after all other header changes.
    pub fn mark_authentication(&self, headers: &mut HeaderMap, namespace: &str) {
        subrequest::mark(headers, self.subrequests, &subrequest::for_authentication(self.client, namespace));
    }

    /// A subrequest has the headers that a tenant chose, even if it arrives from a trusted address.
    pub(super) fn trusts_all_headers(&self) -> bool {
        self.subrequests.is_empty() && self.options.trust.trusts_all_headers(self.peer)
    }

    pub(super) fn forwarded(&self, headers: &HeaderMap) -> Forwarded {
        let trust = &self.options.trust;
        let Some(header) = trust.address_header(self.peer) else { return Forwarded::default() };

        let mut forwarded = Forwarded { addresses: joined(headers.get_all(header)), ..Forwarded::default() };
        if self.trusts_all_headers() {
            forwarded.hosts = joined(headers.get_all(X_FORWARDED_HOST));
            forwarded.authority = trust.authority(self.peer, headers).map(str::to_owned);
        }
        forwarded
    }

    fn forwarded_for(&self, forwarded: &Forwarded, client: &HeaderValue) -> HeaderValue {
        if self.options.append_forwarded
            && let Some(list) = &forwarded.addresses
            && let Some(appended) = joined([list, &address(self.peer)])
        {
            return appended;
        }
        client.clone()
    }

    pub(super) fn set_headers(&self, headers: &mut HeaderMap, forwarded: Forwarded) {
        let client = address(self.client);
        let scheme = HeaderValue::from_static(if self.https { "https" } else { "http" });
        headers.insert(X_FORWARDED_FOR, self.forwarded_for(&forwarded, &client));
        headers.insert(X_REAL_IP, client);

        let host = forwarded.authority.as_ref().unwrap_or(&self.authority.written);
        // Sharing the bytes of `Host` saves an allocation.
        let host = match headers.get(HOST) {
            Some(sent) if sent == host => sent.clone(),
            _ => text(host.clone()),
        };
        headers.insert(X_FORWARDED_HOST, host);
        headers.insert(X_FORWARDED_PORT, HeaderValue::from(self.port));
        headers.insert(X_FORWARDED_PROTO, scheme.clone());
        headers.insert(X_FORWARDED_SCHEME, scheme.clone());
        headers.insert(X_SCHEME, scheme);

        set(headers, X_ORIGINAL_FORWARDED_FOR, forwarded.addresses);
        set(headers, X_ORIGINAL_FORWARDED_HOST, forwarded.hosts);

        if let Some(certificate) = self.certificate {
            headers.insert(SSL_CLIENT_VERIFY, certificate.verify.clone());
            set(headers, SSL_CLIENT_SUBJECT_DN, certificate.subject.clone());
            set(headers, SSL_CLIENT_ISSUER_DN, certificate.issuer.clone());
        }
    }
}

/// Formats an IPv4 address without `fmt`, which is several times slower.
fn address(address: IpAddr) -> HeaderValue {
    let IpAddr::V4(address) = address else { return text(address.to_string()) };
    let mut dotted = String::with_capacity(16);
    for octet in address.octets() {
        dotted.push_str(itoa::Buffer::new().format(octet));
        dotted.push('.');
    }
    dotted.pop();
    text(dotted)
}

fn set(headers: &mut HeaderMap, name: HeaderName, value: Option<HeaderValue>) {
    if let Some(value) = value {
        headers.insert(name, value);
    }
}

/// Combines header values (RFC 9110 section 5.3). Returns `None` if the result is empty.
fn joined<'v>(lines: impl IntoIterator<Item = &'v HeaderValue>) -> Option<HeaderValue> {
    let lines: Vec<&[u8]> = lines.into_iter().map(HeaderValue::as_bytes).collect();
    let line = HeaderValue::try_from(lines.join(&b", "[..])).ok()?;
    if line.is_empty() { None } else { Some(line) }
}
