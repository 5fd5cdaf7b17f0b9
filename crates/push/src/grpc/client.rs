//! Implements the agent's gRPC client for enrollment and the push stream.

use std::future::Future;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use proto::v1::enrollment_client::EnrollmentClient;
use proto::v1::{EnrollRequest, NotLeader};
use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::ClientConfig;
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::io::InspectReader;
use tonic::transport::{Channel, Endpoint};
use zeroize::Zeroizing;

pub use super::link::{Incoming, Link};
use super::tls::{self, CONTROLLER_NAME};
use super::{CONNECTION_WINDOW, HEADERS, PING, PING_TIMEOUT, STREAM_WINDOW, link, redirect};
use crate::limits;

/// Timeout for the TCP connection and the TLS handshake together, and then for opening the stream.
pub const CONNECT: Duration = Duration::from_millis(limits::CONNECT_MS);
/// Timeout for the enrollment request.
const ENROLL: Duration = Duration::from_secs(30);

/// An agent's certificate and key. They are never written to disk.
#[derive(Clone)]
pub struct Credentials {
    /// The certificate chain, leaf first.
    pub chain: Vec<CertificateDer<'static>>,
    /// The key, PKCS#8 in DER.
    pub key: Arc<Zeroizing<Vec<u8>>>,
    /// The CA bundle to use from now on.
    pub ca_bundle: Vec<CertificateDer<'static>>,
    /// The time from enrollment until renewal.
    pub renew_after: Duration,
}

impl Credentials {
    /// Returns when the certificate expires, or `None` if it cannot be parsed.
    pub fn not_after(&self) -> Option<SystemTime> {
        tls::not_after(self.chain.first()?)
    }
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").field("renew_after", &self.renew_after).finish_non_exhaustive()
    }
}

/// An error from enrolling or opening a stream.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The controller is unreachable.
    #[error("cannot reach the controller at {address}: {cause}")]
    Connect {
        /// The controller's address.
        address: String,
        /// The underlying error.
        cause: String,
    },
    /// The controller did not respond in time.
    #[error("{what} timed out at controller {address}")]
    Timeout {
        /// The step that timed out.
        what: &'static str,
        /// The controller's address.
        address: String,
    },
    /// The server certificate failed verification against the CA bundle. No token was sent.
    #[error("failed to verify the controller certificate at {address}: {cause}")]
    Untrusted {
        /// The controller's address.
        address: String,
        /// The verification error.
        cause: String,
    },
    /// The controller closed the connection in response to the client certificate, which is how TLS 1.3 rejects one
    /// (RFC 8446, section 4.4.2.4). A TCP reset can hide the alert.
    #[error("the controller at {address} closed the connection after the TLS handshake: {cause}")]
    Closed {
        /// The controller's address.
        address: String,
        /// The underlying error.
        cause: String,
    },
    /// A follower sent a redirect in place of the TLS handshake. The redirect is not authenticated.
    #[error("the controller at {address} is not the leader, and redirects to {leader_address:?}")]
    NotLeader {
        /// The follower's address.
        address: String,
        /// The leader's address, or empty if it is not known.
        leader_address: String,
        /// The requested delay.
        retry_ms: u32,
    },
    /// The controller returned a gRPC error.
    #[error("the controller rejected the request: {0}")]
    Refused(String),
    /// No usable response was obtained.
    #[error("request to the controller failed: {0}")]
    Response(&'static str),
    /// The local key or certificates are invalid.
    #[error("{0}")]
    Tls(#[from] tls::TlsError),
}

/// Generates a P-256 key (PKCS#8 DER) and a CSR that contains only its public key.
pub fn key_and_request() -> Result<(Zeroizing<Vec<u8>>, Vec<u8>), rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    let request = params.serialize_request(&key)?;
    Ok((Zeroizing::new(key.serialize_der()), request.der().to_vec()))
}

/// Generates a key and requests a certificate for it from the controller at `address` (`host:port`).
pub async fn enroll(
    address: &str,
    roots: &[CertificateDer<'static>],
    token: Zeroizing<String>,
) -> Result<Credentials, ClientError> {
    enroll_with(address, roots, token, dial(address)).await
}

/// Like [`enroll`], but connects with `dial`.
pub async fn enroll_with<D, F, IO>(
    address: &str,
    roots: &[CertificateDer<'static>],
    token: Zeroizing<String>,
    dial: D,
) -> Result<Credentials, ClientError>
where
    D: FnMut() -> F + Send + 'static,
    F: Future<Output = io::Result<IO>> + Send + 'static,
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (key, csr) = key_and_request().map_err(|_| ClientError::Response("key generation failed"))?;
    let channel = channel_with(address, tls::client(roots, None)?, dial).await?;
    let request = EnrollRequest { csr: csr.into(), token: token.to_string() };
    let mut client = EnrollmentClient::new(channel).max_decoding_message_size(limits::MESSAGE);
    let response = timeout(ENROLL, client.enroll(request)).await;
    let response = response.map_err(|_| ClientError::Response("enrollment timed out"))?;
    let response = response.map_err(|status| ClientError::Refused(status.message().to_owned()))?.into_inner();
    let der = |certificates: Vec<bytes::Bytes>| -> Vec<CertificateDer<'static>> {
        certificates.into_iter().map(|certificate| CertificateDer::from(certificate.to_vec())).collect()
    };
    let chain = der(response.chain);
    let ca_bundle = der(response.ca_bundle);
    if chain.is_empty() || ca_bundle.is_empty() {
        return Err(ClientError::Response("the response contains no certificates"));
    }
    let renew_after = Duration::from_secs(response.renew_after_seconds.max(1));
    Ok(Credentials { chain, key: Arc::new(key), ca_bundle, renew_after })
}

/// Opens the push stream. The session is responsible for sending Hello.
pub async fn connect(address: &str, credentials: &Credentials) -> Result<Link, ClientError> {
    connect_with(address, credentials, CONNECT, dial(address)).await
}

/// Like [`connect`], but connects with `dial`, and has `limit` in place of [`CONNECT`].
pub async fn connect_with<D, F, IO>(
    address: &str,
    credentials: &Credentials,
    limit: Duration,
    mut dial: D,
) -> Result<Link, ClientError>
where
    D: FnMut() -> F + Send + 'static,
    F: Future<Output = io::Result<IO>> + Send + 'static,
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut config = tls::client(&credentials.ca_bundle, Some((&credentials.chain, &credentials.key)))?;
    config.alpn_protocols.push(redirect::PROTOCOL_ID.to_vec());

    // rustls consumes the bytes of a redirect before it fails, so they are decoded on their way there.
    let first_response = Arc::new(OnceLock::new());
    let record = Arc::clone(&first_response);
    let inspect = move |bytes: &[u8]| {
        record.get_or_init(|| redirect::decode(bytes));
    };
    let dialing = dial();
    let connection = async move { dialing.await.map(|io| InspectReader::new(io, inspect)) };

    let timed_out = |what| ClientError::Timeout { what, address: address.to_owned() };
    let connected = timeout(limit, handshake(TlsConnector::from(Arc::new(config)), connection)).await;
    if let Some(Some(NotLeader { leader_address, retry_ms })) = first_response.get().cloned() {
        return Err(ClientError::NotLeader { address: address.to_owned(), leader_address, retry_ms });
    }
    let io = connected.map_err(|_| timed_out("the TLS handshake"))?.map_err(|error| connect_error(address, &error))?;

    let opened = timeout(limit, link::open(io)).await.map_err(|_| timed_out("opening the stream"))?;
    opened.map_err(|status| match std::error::Error::source(&status) {
        Some(cause) => ClientError::Closed { address: address.to_owned(), cause: root_cause(cause).to_string() },
        None => ClientError::Refused(status.message().to_owned()),
    })
}

/// Opens a gRPC channel and verifies the server certificate against [`CONTROLLER_NAME`].
pub async fn channel(address: &str, config: ClientConfig) -> Result<Channel, ClientError> {
    channel_with(address, config, dial(address)).await
}

/// Returns a function that opens a TCP connection to `address`.
pub fn dial(address: &str) -> impl FnMut() -> BoxFuture<'static, io::Result<TcpStream>> + Send + 'static {
    let address = address.to_owned();
    move || {
        let address = address.clone();
        Box::pin(async move {
            let tcp = TcpStream::connect(address).await?;
            tcp.set_nodelay(true)?;
            Ok(tcp)
        })
    }
}

async fn channel_with<D, F, IO>(address: &str, config: ClientConfig, mut dial: D) -> Result<Channel, ClientError>
where
    D: FnMut() -> F + Send + 'static,
    F: Future<Output = io::Result<IO>> + Send + 'static,
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let failed = |cause: String| ClientError::Connect { address: address.to_owned(), cause };
    let endpoint = Endpoint::from_shared(format!("http://{CONTROLLER_NAME}"))
        .map_err(|error| failed(error.to_string()))?
        .connect_timeout(CONNECT)
        .http2_keep_alive_interval(PING)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_max_header_list_size(HEADERS);
    let connector = TlsConnector::from(Arc::new(config));
    let connect = tower::service_fn(move |_| {
        let connected = handshake(connector.clone(), dial());
        async move { connected.await.map(TokioIo::new) }
    });
    endpoint.connect_with_connector(connect).await.map_err(|error| connect_error(address, &error))
}

/// Completes the TLS handshake and verifies the server certificate against [`CONTROLLER_NAME`].
async fn handshake<IO>(
    connector: TlsConnector,
    connection: impl Future<Output = io::Result<IO>>,
) -> io::Result<TlsStream<IO>>
where
    IO: AsyncRead + AsyncWrite + Unpin,
{
    let name = ServerName::try_from(CONTROLLER_NAME).map_err(io::Error::other)?;
    connector.connect(name, connection.await?).await
}

fn connect_error(address: &str, error: &(dyn std::error::Error + 'static)) -> ClientError {
    let address = address.to_owned();
    let cause = root_cause(error);
    if is_untrusted(cause) {
        return ClientError::Untrusted { address, cause: cause.to_string() };
    }
    ClientError::Connect { address, cause: cause.to_string() }
}

/// Returns the innermost error, because tonic itself only reports "transport error".
fn root_cause<'a>(error: &'a (dyn std::error::Error + 'static)) -> &'a (dyn std::error::Error + 'static) {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    cause
}

/// Returns whether the server certificate was invalid. tokio-rustls wraps rustls errors in `io::Error`.
fn is_untrusted(cause: &(dyn std::error::Error + 'static)) -> bool {
    let wrapped = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    let tls_error =
        wrapped.and_then(|tls_error| tls_error.downcast_ref::<rustls::Error>()).or_else(|| cause.downcast_ref());
    matches!(tls_error, Some(rustls::Error::InvalidCertificate(_)))
}
