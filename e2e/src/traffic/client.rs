//! This module opens the traffic generator's connections and classifies their failures.

use std::io;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::response::Parts;
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::SingleCertAndKey;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{Expected, FailureKind, Protocol, Target, websocket};

/// The server certificates that a handshake may currently present.
#[derive(Clone, Debug, Default)]
pub struct AllowedCertificates(Arc<Mutex<History>>);

#[derive(Debug, Default)]
struct History {
    certificates: Vec<CertificateDer<'static>>,
    /// The index of the oldest certificate that a new handshake may present.
    oldest_allowed: usize,
}

impl AllowedCertificates {
    /// Allows only the first certificate in `pem`.
    pub fn only(pem: &str) -> Result<AllowedCertificates> {
        let trusted = AllowedCertificates::default();
        trusted.also(pem)?;
        Ok(trusted)
    }

    /// Also allows the first certificate in `pem`.
    pub fn also(&self, pem: &str) -> Result<()> {
        let certificate = CertificateDer::pem_slice_iter(pem.as_bytes()).next().context("no certificate")??;
        self.0.lock().certificates.push(certificate);
        Ok(())
    }

    /// Allows only the newest certificate in handshakes that start from now on.
    pub fn newest_only(&self) {
        let mut history = self.0.lock();
        history.oldest_allowed = history.certificates.len().saturating_sub(1);
    }
}

#[derive(Debug)]
pub(super) enum Sender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

pub(super) type Driver = BoxFuture<'static, Result<(), hyper::Error>>;

impl Sender {
    pub(super) fn is_closed(&self) -> bool {
        match self {
            Sender::Http1(sender) => sender.is_closed(),
            Sender::Http2(sender) => sender.is_closed(),
        }
    }

    /// Sends one request and checks its response.
    pub(super) async fn request(&mut self, target: &Target) -> Result<(), FailureKind> {
        let broken = |error: hyper::Error| FailureKind::Reset(error.to_string());
        let body = Full::from(if target.method == Method::POST { "quantity=1" } else { "" });
        let mut request = Request::builder().method(&target.method);
        for (name, value) in &target.headers {
            request = request.header(name, value);
        }
        let response = match self {
            Sender::Http1(sender) => {
                let request = request.uri(&target.path).header(http::header::HOST, &target.host).body(body);
                let mut request = request.map_err(|error| FailureKind::Reset(error.to_string()))?;
                if target.protocol == Protocol::WebSocket {
                    websocket::request(request.headers_mut());
                }
                sender.ready().await.map_err(broken)?;
                sender.send_request(request).await.map_err(broken)?
            }
            Sender::Http2(sender) => {
                let request = request.uri(format!("https://{}{}", target.host, target.path)).body(body);
                let request = request.map_err(|error| FailureKind::Reset(error.to_string()))?;
                let sent = sender.try_send_request(request).await;
                // An unprocessed request is safe to retry (RFC 9113, section 8.7).
                sent.map_err(
                    |error| if error.message().is_some() { FailureKind::Unsent } else { broken(error.into_error()) },
                )?
            }
        };
        if target.protocol == Protocol::WebSocket && target.expected == Expected::Backend {
            return websocket::echo(response).await;
        }
        let (head, body) = response.into_parts();
        let body = body.collect().await.map_err(broken)?.to_bytes();
        check_head(&head, target)?;
        if target.expected != Expected::Backend {
            return Ok(());
        }
        // The echo servers return pretty-printed JSON.
        let text = String::from_utf8_lossy(&body);
        let service = text.split("\"service\": \"").nth(1).and_then(|rest| rest.split('"').next()).unwrap_or_default();
        if target.services.iter().any(|known| known == service) {
            Ok(())
        } else {
            Err(FailureKind::WrongBackend(service.to_owned()))
        }
    }
}

fn check_head(head: &Parts, target: &Target) -> Result<(), FailureKind> {
    let has_expected_status = match target.expected {
        Expected::Backend => head.status == StatusCode::OK,
        Expected::Status(status) => head.status == status,
        Expected::Closed => false,
    };
    if !has_expected_status {
        return Err(FailureKind::Status(head.status.as_u16()));
    }

    for (name, value) in &target.response_headers {
        let actual = head.headers.get(name);
        if actual != Some(value) {
            return Err(FailureKind::WrongHeader(format!("{name}: {actual:?}")));
        }
    }
    Ok(())
}

/// Opens a connection. The caller must poll the returned driver.
pub(super) async fn open(target: &Target, tls: &Arc<ClientConfig>) -> Result<(Sender, Driver), FailureKind> {
    let stream = TcpStream::connect((target.address, target.port)).await;
    let stream = stream.map_err(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => FailureKind::Refused,
        _ => FailureKind::Reset(error.to_string()),
    })?;
    let _ = stream.set_nodelay(true);
    let Some(trusted) = &target.tls else { return over(TokioIo::new(stream), target.protocol).await };
    let oldest_allowed = trusted.0.lock().oldest_allowed;
    let name = ServerName::try_from(target.host.clone()).map_err(|error| FailureKind::Tls(error.to_string()))?;
    let mut tls = Arc::clone(tls);
    if target.protocol == Protocol::Http2 {
        Arc::make_mut(&mut tls).alpn_protocols = vec![b"h2".to_vec()];
    }
    if let Some(certificate) = &target.client_certificate {
        Arc::make_mut(&mut tls).client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(Arc::clone(certificate)));
    }
    let stream = TlsConnector::from(tls).connect(name, stream).await.map_err(|error| match error.kind() {
        io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe => {
            FailureKind::Tls(format!("cut: {error}"))
        }
        _ => FailureKind::Tls(error.to_string()),
    })?;
    let shown = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    // A slow handshake can span several rotations.
    if !shown.is_some_and(|shown| trusted.0.lock().certificates[oldest_allowed..].contains(shown)) {
        return Err(FailureKind::WrongCertificate);
    }
    over(TokioIo::new(stream), target.protocol).await
}

async fn over<S>(stream: S, protocol: Protocol) -> Result<(Sender, Driver), FailureKind>
where
    S: hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static,
{
    let broken = |error: hyper::Error| FailureKind::Reset(error.to_string());
    if protocol == Protocol::Http2 {
        let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await.map_err(broken)?;
        return Ok((Sender::Http2(sender), connection.boxed()));
    }
    let (sender, connection) = http1::handshake(stream).await.map_err(broken)?;
    Ok((Sender::Http1(sender), connection.with_upgrades().boxed()))
}

/// Disables resumption so that every handshake presents a certificate, which [`open`] checks.
pub(super) fn tls() -> Arc<ClientConfig> {
    let mut config = testkit::trust_all_client().with_no_client_auth();
    config.resumption = Resumption::disabled();
    Arc::new(config)
}
