//! Sends requests to one installation over HTTP/1.1, each on a new connection.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use http::header::{ACCEPT, HOST, USER_AGENT};
use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::{Bytes, Incoming};
use hyper_util::rt::TokioIo;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_name};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsConnector;

use super::request::{MARKER, Request, forged_value};
use crate::cli::{Address, Scheme};

/// How much of a body is searched for the value of a forged header, in bytes.
const BODY_BYTES_MAX: usize = 64 << 10;

/// A response, or why there is none.
pub(super) type Outcome = Result<Response, String>;

#[derive(Default)]
pub(super) struct Response {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    /// A description of the certificate chain; empty for plain HTTP.
    pub(super) certificate: String,
    /// Whether the response contains the value of the request's forged header.
    pub(super) has_forged_value: bool,
}

pub(super) struct Client {
    http: Port,
    https: Port,
    tls: TlsConnector,
    timeout: Duration,
}

struct Port {
    addresses: Vec<SocketAddr>,
    /// Why the first connection failed. It is not tried again, because behind a firewall each request would time out.
    failure: Option<String>,
}

impl Port {
    async fn check(host: &str, port: u16, timeout: Duration) -> Result<Port> {
        let addresses = lookup_host((host, port)).await.with_context(|| format!("failed to resolve {host}"))?;
        let mut port = Port { addresses: addresses.collect(), failure: None };
        port.failure = port.connect(Instant::now() + timeout).await.err();
        Ok(port)
    }

    async fn connect(&self, deadline: Instant) -> Result<TcpStream, String> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let connected = timeout_at(deadline, TcpStream::connect(&*self.addresses)).await;
        connected.map_err(|_| "connection timed out")?.map_err(|error| error.kind().to_string())
    }
}

impl Client {
    /// Fails only if the host cannot be resolved.
    pub(super) async fn new(address: &Address, timeout: Duration) -> Result<Client> {
        let check = |port| Port::check(&address.host, port, timeout);
        let (http, https) = tokio::try_join!(check(address.http), check(address.https))?;
        let mut tls = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyCertificate))
            .with_no_client_auth();
        // A resumed session would not show the certificate that the server selects.
        tls.resumption = Resumption::disabled();
        Ok(Client { http, https, tls: Arc::new(tls).into(), timeout })
    }

    pub(super) fn shares_port(&self, other: &Client, scheme: Scheme) -> bool {
        self.port(scheme).addresses.iter().any(|address| other.port(scheme).addresses.contains(address))
    }

    fn port(&self, scheme: Scheme) -> &Port {
        if scheme == Scheme::Https { &self.https } else { &self.http }
    }

    pub(super) async fn send(&self, request: &Request) -> Outcome {
        let deadline = Instant::now() + self.timeout;
        let stream = self.port(request.scheme).connect(deadline).await?;
        if request.scheme == Scheme::Http {
            return exchange(stream, request, deadline).await;
        }
        let name = ServerName::try_from(request.host.clone()).map_err(|error| error.to_string())?;
        let handshake = timeout_at(deadline, self.tls.connect(name.clone(), stream)).await;
        let stream = handshake.map_err(|_| "TLS handshake timed out")?;
        let stream = stream.map_err(|error| format!("TLS handshake failed: {error}"))?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let certificate = describe(chain, &name).unwrap_or_else(|| "not valid for the host".to_owned());
        Ok(Response { certificate, ..exchange(stream, request, deadline).await? })
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: &Request,
    deadline: Instant,
) -> Outcome {
    let mut message = http::Request::builder().method(request.method).uri(&request.target);
    message = message.header(HOST, &request.host).header(USER_AGENT, MARKER).header(ACCEPT, "*/*");
    if let Some((name, value)) = &request.header {
        message = message.header(name, value);
    }
    let message = message.body(Empty::<Bytes>::new()).map_err(|error| error.to_string())?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| error.to_string())?;
    // Dropping the set closes the connection.
    let mut tasks = JoinSet::new();
    tasks.spawn(connection);
    let response = timeout_at(deadline, sender.send_request(message)).await.map_err(|_| "response timed out")?;
    let (head, body) = response.map_err(|error| error.to_string())?.into_parts();
    let mut has_forged_value = false;
    if request.has_forged_header() {
        let body = read_start(body, deadline).await;
        let mut texts = head.headers.values().map(|value| value.as_bytes()).chain([&*body]);
        has_forged_value = texts.any(|text| String::from_utf8_lossy(text).contains(&forged_value()));
    }
    Ok(Response { status: head.status, headers: head.headers, certificate: String::new(), has_forged_value })
}

async fn read_start(mut body: Incoming, deadline: Instant) -> Vec<u8> {
    let mut bytes = Vec::new();
    while bytes.len() < BODY_BYTES_MAX
        && let Ok(Some(Ok(frame))) = timeout_at(deadline, body.frame()).await
    {
        bytes.extend(frame.into_data().unwrap_or_default());
    }
    bytes
}

/// Returns `None` if the certificate is not for `name`. Clients reject all such certificates alike, and each
/// installation generates its own fallback certificate.
fn describe(chain: &[CertificateDer<'_>], name: &ServerName<'_>) -> Option<String> {
    let leaf = chain.first()?;
    verify_server_name(&ParsedCertificate::try_from(leaf).ok()?, name).ok()?;
    let (_, parsed) = x509_parser::parse_x509_certificate(leaf).ok()?;
    Some(format!(
        "issuer {}, serial {:x}, expires {}, chain of {}, digest {:.8}",
        parsed.issuer(),
        parsed.serial,
        parsed.validity().not_after.to_datetime().date(),
        chain.len(),
        blake3::hash(leaf).to_hex().as_str()
    ))
}

/// Accepts every server. Certificates are compared instead of trusted, and requests carry no credentials.
#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}
