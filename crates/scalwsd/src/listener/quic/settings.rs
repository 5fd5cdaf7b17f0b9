//! Sets the limits of QUIC connections, and creates the endpoints and connection IDs that `quinn_proto` needs.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use config::ClientLimits;
use quinn_proto::crypto::rustls::QuicServerConfig;
use quinn_proto::{ConnectionId, ConnectionIdGenerator, Endpoint, EndpointConfig, ServerConfig, TransportConfig};
use rustls::server::ResolvesServerCert;

use super::sent_packets::SentPackets;
use crate::protocol::http2::MAX_STREAMS;
use crate::protocol::quic::STREAM_WINDOW;
use crate::tls::certificate::Candidates;

/// The unacknowledged bytes of a connection that has sent little so far.
pub(super) const SEND_WINDOW_MIN: u64 = 64 << 10;
/// The largest UDP payload that clients are told to send. quinn does not enforce it.
pub(super) const DATAGRAM_BYTES_MAX: u16 = 1_472;
/// The control stream, two for QPACK, and some of unknown types (RFC 9114 section 6.2).
const UNIDIRECTIONAL_STREAMS: u32 = 8;
/// Handshake data that may wait for an earlier packet.
const REORDERED_HANDSHAKE_BYTES: usize = 16 << 10;
/// QUIC drops a silent connection this long after the keep-alive timeout, which has closed any that still responds.
const IDLE_MARGIN: Duration = Duration::from_secs(30);
const QUIC_VERSION_1: u32 = 1;

/// What all IDs of one connection begin with, including the one that the client has chosen for its first packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ConnectionKey([u8; 8]);

impl ConnectionKey {
    /// Reads the start of the destination connection ID (RFC 8999 section 5).
    pub(super) fn of(datagram: &[u8]) -> Option<ConnectionKey> {
        let has_long_header = datagram.first()? & 0x80 != 0;
        let offset = if has_long_header { 6 } else { 1 };
        datagram.get(offset..)?.first_chunk().copied().map(ConnectionKey)
    }
}

/// Generates IDs that begin with the key of a connection, or with a new one.
struct IdGenerator(Option<ConnectionKey>);

impl IdGenerator {
    const LENGTH: usize = 12;
}

impl ConnectionIdGenerator for IdGenerator {
    fn generate_cid(&mut self) -> ConnectionId {
        let mut id: [u8; IdGenerator::LENGTH] = rand::random();
        if let Some(ConnectionKey(key)) = self.0 {
            id[..key.len()].copy_from_slice(&key);
        }
        ConnectionId::new(&id)
    }

    fn cid_len(&self) -> usize {
        IdGenerator::LENGTH
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// What the connections of a listener share.
pub(super) struct Settings {
    endpoint: EndpointConfig,
    /// It has the key of Retry tokens.
    server: ServerConfig,
    /// Fails every handshake, because it has no certificate.
    refusing: rustls::ServerConfig,
    can_probe_mtu: bool,
}

impl Settings {
    pub(super) fn new(reset_key: hmac::Key, can_probe_mtu: bool) -> io::Result<Settings> {
        let mut endpoint = EndpointConfig::new(Arc::new(reset_key));
        endpoint.supported_versions(vec![QUIC_VERSION_1]);
        endpoint.max_udp_payload_size(DATAGRAM_BYTES_MAX).map_err(io::Error::other)?;
        // After a crash, all clients need a reset at once. It is smaller than the packet that it answers.
        endpoint.min_reset_interval(Duration::ZERO);
        // Load balancers recognize QUIC by this bit.
        endpoint.grease_quic_bit(false);

        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.map_err(io::Error::other)?.with_no_client_auth();
        let refusing = builder.with_cert_resolver(Arc::new(Candidates::default()));

        let mut server = ServerConfig::with_crypto(crypto(refusing.clone())?);
        // An attempt is decided as soon as its first packet is read, so nothing needs to be queued.
        server.max_incoming(1).incoming_buffer_size(0).incoming_buffer_size_total(0);
        // A NAT may change the port. The listener drops what comes from another IP address.
        server.migration(true);
        Ok(Settings { endpoint, server, refusing, can_probe_mtu })
    }

    /// Returns the endpoint for the datagrams that belong to no connection.
    pub(super) fn stateless_endpoint(&self) -> Endpoint {
        self.new_endpoint(None, self.server.clone())
    }

    /// Returns the endpoint of one connection. A shared one would run handshakes under its lock.
    pub(super) fn endpoint(
        &self,
        key: ConnectionKey,
        tls: rustls::ServerConfig,
        limits: &ClientLimits,
    ) -> io::Result<Endpoint> {
        let mut server = self.server.clone();
        server.crypto = crypto(tls)?;
        server.transport = Arc::new(transport(limits));
        Ok(self.new_endpoint(Some(key), server))
    }

    /// Returns a TLS configuration that passes each ClientHello to `resolver`.
    pub(super) fn tls_with(&self, resolver: Arc<dyn ResolvesServerCert>) -> rustls::ServerConfig {
        let mut tls = self.refusing.clone();
        tls.cert_resolver = resolver;
        tls
    }

    fn new_endpoint(&self, key: Option<ConnectionKey>, server: ServerConfig) -> Endpoint {
        let mut endpoint = self.endpoint.clone();
        endpoint.cid_generator(move || Box::new(IdGenerator(key)));
        Endpoint::new(Arc::new(endpoint), Some(Arc::new(server)), self.can_probe_mtu, None)
    }
}

fn crypto(tls: rustls::ServerConfig) -> io::Result<Arc<QuicServerConfig>> {
    QuicServerConfig::try_from(tls).map(Arc::new).map_err(io::Error::other)
}

fn transport(limits: &ClientLimits) -> TransportConfig {
    let mut transport = TransportConfig::default();
    transport
        .max_concurrent_bidi_streams(MAX_STREAMS.into())
        .max_concurrent_uni_streams(UNIDIRECTIONAL_STREAMS.into())
        .stream_receive_window(STREAM_WINDOW.into())
        // Large enough that stalled streams never block another one. Data is charged when it arrives.
        .receive_window(((MAX_STREAMS + UNIDIRECTIONAL_STREAMS) * STREAM_WINDOW).into())
        .send_window(SEND_WINDOW_MIN)
        .crypto_buffer_size(REORDERED_HANDSHAKE_BYTES)
        .max_idle_timeout((limits.keep_alive_timeout() + IDLE_MARGIN).try_into().ok())
        .congestion_controller_factory(Arc::new(SentPackets::default()))
        .datagram_receive_buffer_size(None)
        .datagram_send_buffer_size(0);
    transport
}
