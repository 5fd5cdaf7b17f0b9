//! Provides a QUIC connection, and an HTTP/3 client from the `h3` crate.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Instant;

use bytes::{Buf, BufMut, Bytes};
use h3::error::StreamError;
use http::{HeaderMap, Request};
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{ConnectionError, TransportConfig};
use rustls_pki_types::CertificateDer;

use crate::client::{Reply, Tls, within};

pub(super) const TLS: Tls = Tls { versions: &[&rustls::version::TLS13], alpn: &["h3"] };

/// How to open a QUIC connection.
pub(super) struct Dialer {
    pub(super) server_name: &'static str,
    /// The last byte of the loopback address to connect from.
    pub(super) client: u8,
    pub(super) tls: rustls::ClientConfig,
    /// The flow control window for each response, in bytes.
    pub(super) stream_window: u32,
    /// The flow control window for all responses together, in bytes.
    pub(super) connection_window: u32,
}

impl Default for Dialer {
    fn default() -> Dialer {
        Dialer {
            server_name: "a.example",
            client: 1,
            tls: TLS.config(),
            stream_window: 1 << 20,
            connection_window: u32::MAX,
        }
    }
}

impl Dialer {
    pub(super) fn to(server_name: &'static str) -> Dialer {
        Dialer { server_name, ..Dialer::default() }
    }

    fn config(&self) -> quinn::ClientConfig {
        let mut transport = TransportConfig::default();
        // Only the proxy's timeouts may end a connection.
        transport.max_idle_timeout(None);
        transport.stream_receive_window(self.stream_window.into());
        transport.receive_window(self.connection_window.into());

        let mut config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(self.tls.clone()).unwrap()));
        config.transport_config(Arc::new(transport));
        config
    }

    pub(super) async fn connect(&self, port: u16) -> Result<Quic, ConnectionError> {
        let socket = UdpSocket::bind(loopback(self.client, 0)).unwrap();
        let first_socket = socket.try_clone().unwrap();
        let endpoint = quinn::Endpoint::new(Default::default(), None, socket, Arc::new(quinn::TokioRuntime)).unwrap();
        let connecting = endpoint.connect_with(self.config(), loopback(1, port), self.server_name).unwrap();
        Ok(Quic { connection: within(connecting).await?, endpoint, first_socket })
    }

    pub(super) async fn h3(&self, port: u16) -> H3 {
        H3::over(self.connect(port).await.unwrap()).await
    }

    /// Sends a ClientHello and nothing more. Returns the socket that receives the answer.
    pub(super) async fn abandon_handshake(&self, port: u16) -> tokio::net::UdpSocket {
        let now = Instant::now();
        let proxy = loopback(1, port);
        let mut endpoint = quinn_proto::Endpoint::new(Arc::default(), None, false, None);
        let (_, mut connection) = endpoint.connect(now, self.config(), proxy, self.server_name).unwrap();

        let socket = tokio::net::UdpSocket::bind(loopback(self.client, 0)).await.unwrap();
        let mut datagram = Vec::new();
        while connection.poll_transmit(now, 1, &mut datagram).is_some() {
            socket.send_to(&datagram, proxy).await.unwrap();
            datagram.clear();
        }
        socket
    }
}

fn loopback(last_byte: u8, port: u16) -> SocketAddr {
    ([127, 0, 0, last_byte], port).into()
}

/// A connection with a socket of its own.
#[derive(Debug)]
pub(super) struct Quic {
    pub(super) endpoint: quinn::Endpoint,
    pub(super) connection: quinn::Connection,
    first_socket: UdpSocket,
}

impl Quic {
    /// Connects to `a.example`.
    pub(super) async fn connect(port: u16) -> Quic {
        Dialer::default().connect(port).await.unwrap()
    }

    /// Returns the certificate that the proxy served.
    pub(super) fn certificate(&self) -> Vec<u8> {
        let chain = self.connection.peer_identity().unwrap().downcast::<Vec<CertificateDer<'static>>>().unwrap();
        chain[0].to_vec()
    }

    /// Continues from a new port of `127.0.0.{client}`.
    pub(super) fn move_to(&self, client: u8) {
        self.endpoint.rebind(UdpSocket::bind(loopback(client, 0)).unwrap()).unwrap();
    }

    /// Continues from the address and port of the handshake.
    pub(super) fn move_back(&self) {
        self.endpoint.rebind(self.first_socket.try_clone().unwrap()).unwrap();
    }

    /// Waits until the proxy closes the connection, and returns the HTTP/3 error code.
    pub(super) async fn close_code(&self) -> u64 {
        match within(self.connection.closed()).await {
            ConnectionError::ApplicationClosed(close) => close.error_code.into_inner(),
            other => panic!("the connection ended without an HTTP/3 error code: {other}"),
        }
    }

    pub(super) fn close(&self) {
        self.connection.close(0x100_u32.into(), b"");
    }
}

pub(super) struct H3 {
    pub(super) quic: Quic,
    sender: h3::client::SendRequest<h3_quinn::OpenStreams, Bytes>,
}

impl H3 {
    pub(super) async fn over(quic: Quic) -> H3 {
        let transport = h3_quinn::Connection::new(quic.connection.clone());
        let (mut driver, sender) = within(h3::client::new(transport)).await.unwrap();
        tokio::spawn(async move { driver.wait_idle().await });
        H3 { quic, sender }
    }

    /// Sends a request head, and leaves the stream open.
    pub(super) async fn open(&self, request: http::request::Builder) -> Exchange {
        Exchange(within(self.sender.clone().send_request(request.body(()).unwrap())).await.unwrap())
    }

    /// Sends a complete GET for a path of `a.example`.
    pub(super) async fn start(&self, path: &str) -> Exchange {
        let mut exchange = self.open(Request::get(url(path))).await;
        exchange.finish().await;
        exchange
    }

    pub(super) async fn get(&self, path: &str) -> Reply {
        self.start(path).await.reply().await
    }

    pub(super) async fn send(&self, request: http::request::Builder, body: impl Into<Bytes>) -> Reply {
        let mut exchange = self.open(request).await;
        exchange.write(body).await;
        exchange.finish().await;
        exchange.reply().await
    }
}

pub(super) fn url(path: &str) -> String {
    format!("https://a.example{path}")
}

/// A request stream.
pub(super) struct Exchange(pub(super) h3::client::RequestStream<h3_quinn::BidiStream<Bytes>, Bytes>);

impl Exchange {
    pub(super) async fn write(&mut self, data: impl Into<Bytes>) {
        let data = data.into();
        if !data.is_empty() {
            allow_early_response(within(self.0.send_data(data)).await);
        }
    }

    pub(super) async fn finish(&mut self) {
        allow_early_response(within(self.0.finish()).await);
    }

    /// Reads the response head.
    pub(super) async fn head(&mut self) -> Reply {
        let response = within(self.0.recv_response()).await.unwrap();
        let headers = response.headers().iter();
        let headers = headers.map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned())).collect();
        Reply { status: response.status().as_u16(), headers, body: String::new() }
    }

    /// Reads the next part of the response body.
    pub(super) async fn chunk(&mut self) -> Result<Option<Bytes>, StreamError> {
        let chunk = within(self.0.recv_data()).await?;
        Ok(chunk.map(|mut chunk| chunk.copy_to_bytes(chunk.remaining())))
    }

    pub(super) async fn body(&mut self) -> Result<Vec<u8>, StreamError> {
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            body.put(chunk);
        }
        Ok(body)
    }

    pub(super) async fn trailers(&mut self) -> Option<HeaderMap> {
        within(self.0.recv_trailers()).await.unwrap()
    }

    pub(super) async fn reply(&mut self) -> Reply {
        let head = self.head().await;
        Reply { body: String::from_utf8(self.body().await.unwrap()).unwrap(), ..head }
    }
}

/// A server that needs no more of a request stops its stream with `H3_NO_ERROR` (RFC 9114 section 4.1).
fn allow_early_response(sent: Result<(), StreamError>) {
    if let Err(error) = sent {
        assert!(error.to_string().contains("H3_NO_ERROR"), "{error}");
    }
}
