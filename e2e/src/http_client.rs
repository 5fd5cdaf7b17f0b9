//! This minimal HTTP/1.1 client works over TCP, TLS and Unix sockets.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::{HeaderMap, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::SendRequest;
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

use crate::process::TIMEOUT;

/// A response.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The status code.
    pub status: StatusCode,
    /// The header fields.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

impl Reply {
    /// Returns a field of an echo server's JSON body, or an empty string.
    pub fn echo(&self, field: &str) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        body[field].as_str().unwrap_or_default().to_owned()
    }

    /// Returns the sum of the series of metric `name` that contain `labels`, or `None` if the body has none.
    pub fn metric(&self, name: &str, labels: &str) -> Option<f64> {
        let text = String::from_utf8_lossy(&self.body);
        let lines = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(name) && line.contains(labels));
        lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).reduce(|sum, value| sum + value)
    }
}

/// A keep-alive connection.
#[derive(Debug)]
pub struct Connection {
    sender: SendRequest<Full<Bytes>>,
}

impl Connection {
    /// Connects to a loopback port.
    pub async fn open(port: u16) -> Result<Connection> {
        Connection::open_at((Ipv4Addr::LOCALHOST, port).into()).await
    }

    /// Connects to an address.
    pub async fn open_at(address: SocketAddr) -> Result<Connection> {
        Connection::over(TokioIo::new(TcpStream::connect(address).await?)).await
    }

    /// Connects to an address from a local one.
    pub async fn open_from(source: Ipv4Addr, address: SocketAddr) -> Result<Connection> {
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.bind((source, 0).into())?;
        Connection::over(TokioIo::new(socket.connect(address).await?)).await
    }

    /// Connects to a Unix socket.
    pub async fn open_unix(path: &Path) -> Result<Connection> {
        let stream = UnixStream::connect(path).await.with_context(|| path.display().to_string())?;
        Connection::over(TokioIo::new(stream)).await
    }

    /// Connects with TLS and verifies the server as `name` against the PEM roots in `trusted`.
    pub async fn open_tls(port: u16, name: &str, trusted: &str) -> Result<Connection> {
        Connection::open_tls_at((Ipv4Addr::LOCALHOST, port).into(), name, trusted).await
    }

    /// Like [`Connection::open_tls`], to any address.
    pub async fn open_tls_at(address: SocketAddr, name: &str, trusted: &str) -> Result<Connection> {
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(trusted.as_bytes()) {
            roots.add(certificate?)?;
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let stream = TcpStream::connect(address).await?;
        let name = ServerName::try_from(name.to_owned())?;
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        Connection::over(TokioIo::new(stream)).await
    }

    async fn over<S>(stream: S) -> Result<Connection>
    where
        S: hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static,
    {
        let (sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Connection { sender })
    }

    /// Sends a `GET` and waits up to [`TIMEOUT`] for the response.
    pub async fn get(&mut self, host: &str, path: &str) -> Result<Reply> {
        self.send(Request::get(path), host, String::new()).await
    }

    /// Sends a `POST` with a JSON body and waits up to [`TIMEOUT`] for the response.
    pub async fn post(&mut self, host: &str, path: &str, body: &Value) -> Result<Reply> {
        self.send(Request::post(path).header(http::header::CONTENT_TYPE, "application/json"), host, body.to_string())
            .await
    }

    async fn send(&mut self, request: http::request::Builder, host: &str, body: String) -> Result<Reply> {
        self.request(request.header(http::header::HOST, host).body(Full::from(body))?).await
    }

    /// Sends any request and returns the response with its body unread.
    pub async fn stream(&mut self, request: Request<Full<Bytes>>) -> Result<http::Response<hyper::body::Incoming>> {
        self.sender.ready().await?;
        Ok(tokio::time::timeout(TIMEOUT, self.sender.send_request(request)).await.context("no response")??)
    }

    /// Sends any request and waits up to [`TIMEOUT`] for the response.
    pub async fn request(&mut self, request: Request<Full<Bytes>>) -> Result<Reply> {
        let host = request.headers().get(http::header::HOST).and_then(|host| host.to_str().ok());
        let host = host.unwrap_or_default().to_owned();
        let path = request.uri().clone();
        let exchange = async {
            self.sender.ready().await?;
            let (head, body) = self.sender.send_request(request).await?.into_parts();
            let body = body.collect().await?.to_bytes();
            anyhow::Ok(Reply { status: head.status, headers: head.headers, body })
        };
        tokio::time::timeout(TIMEOUT, exchange).await.with_context(|| format!("no response for {host}{path}"))?
    }
}

/// Sends a `GET` on a new connection.
pub async fn get(port: u16, host: &str, path: &str) -> Result<Reply> {
    Connection::open(port).await?.get(host, path).await
}

/// Sends a `GET` on a new connection to a Unix socket.
pub async fn unix_get(path: &Path, resource: &str) -> Result<Reply> {
    Connection::open_unix(path).await?.get("localhost", resource).await
}

/// Returns the sum of the series of metric `name` that contain `labels`.
pub async fn metric(socket: &Path, name: &str, labels: &str) -> Result<f64> {
    let reply = unix_get(socket, "/metrics").await?;
    ensure!(reply.status == StatusCode::OK, "{reply:?}");
    Ok(reply.metric(name, labels).unwrap_or_default())
}

/// Returns the JSON body of a `GET` over a Unix socket.
pub async fn unix_json(socket: &Path, path: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&unix_get(socket, path).await?.body)?)
}

/// Returns the number of agents that the controller at `socket` reports as connected.
pub async fn connected_agents(socket: &Path) -> Result<usize> {
    let view = unix_json(socket, "/debug/agents").await?;
    let fleets = view["fleets"].as_array().context("no fleets")?;
    let agents = fleets.iter().filter_map(|fleet| fleet["agents"].as_array()).flatten();
    Ok(agents.filter(|agent| agent["connected"] == true).count())
}
