//! An HTTP/3 client on the crates `h3` and `quinn`, whose framing is independent of the proxy's.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::{BufMut, Bytes};
use h3::client::{RequestStream, SendRequest};
use h3_quinn::{BidiStream, OpenStreams};
use quinn::crypto::rustls::QuicClientConfig;
use rustls::pki_types::CertificateDer;

/// The stream of one request.
pub type Stream = RequestStream<BidiStream<Bytes>, Bytes>;

/// A connection with a UDP socket of its own, so that a load balancer sees a new flow. It closes on drop.
pub struct Connection {
    /// Opens request streams.
    pub requests: SendRequest<OpenStreams, Bytes>,
    quic: quinn::Connection,
}

impl Connection {
    /// Connects from the address `from`. If `name` is an IP address, the handshake has no SNI.
    pub async fn open(from: Ipv4Addr, to: SocketAddr, name: &str, mut tls: rustls::ClientConfig) -> Result<Connection> {
        tls.alpn_protocols = vec![b"h3".to_vec()];
        let config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls)?));
        let endpoint = quinn::Endpoint::client((from, 0).into())?;
        let quic = endpoint.connect_with(config, to, name)?.await?;

        let (mut driver, requests) = h3::client::new(h3_quinn::Connection::new(quic.clone())).await?;
        tokio::spawn(async move { driver.wait_idle().await });
        Ok(Connection { requests, quic })
    }

    /// Returns the server's leaf certificate.
    pub fn certificate(&self) -> Result<CertificateDer<'static>> {
        let identity = self.quic.peer_identity().context("the server has no identity")?;
        let chain = identity.downcast_ref::<Vec<CertificateDer<'static>>>();
        chain.and_then(|chain| chain.first()).cloned().context("the server sent no certificate")
    }
}

/// Reads the rest of a response body.
pub async fn read_body(stream: &mut Stream) -> Result<Vec<u8>> {
    let mut body = Vec::new();
    while let Some(data) = stream.recv_data().await? {
        body.put(data);
    }
    Ok(body)
}
