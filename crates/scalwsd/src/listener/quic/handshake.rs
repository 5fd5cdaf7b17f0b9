//! Performs the TLS handshake of a QUIC connection with the settings of the host that it names.
//!
//! quinn needs the TLS configuration before it has read the ClientHello. So the first datagrams go to a connection that
//! only finds the host, and never signs or sends. They are then replayed to a connection with that host's configuration.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use config::{ClientLimits, ListenerName};
use parking_lot::Mutex;
use quinn_proto::Endpoint;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::CertificateDer;

use super::settings::{ConnectionKey, Settings};
use super::socket::Socket;
use super::transport::{Datagram, Inbox, Transport};
use crate::budget::{self, Charge, Cost, Reservation, TlsRole};
use crate::handler::Proxy;
use crate::listener::handshake::sample_failure;
use crate::listener::tls_lookup::{self, Answer};
use crate::protocol::http3::Code;
use crate::tls::Server;
use crate::tls::certificate::Candidates;
use crate::tls::client_auth::{ClientAuth, PresentedChain};

/// A ClientHello takes one to three datagrams, and a client repeats those that are not acknowledged.
const HELLO_DATAGRAMS_MAX: usize = 32;
/// Twice the largest chain that rustls accepts. Anybody can send more, from an address that counts for no client.
const RECEIVED_BYTES_MAX: u64 = 128 << 10;

/// What the connections of a listener share.
pub(super) struct ListenerContext {
    pub(super) proxy: Arc<Proxy>,
    /// The TCP listener whose hosts are served.
    pub(super) name: ListenerName,
    pub(super) socket: Arc<Socket>,
    pub(super) settings: Settings,
}

/// A connection whose handshake is complete, which also proves that the client receives at its address.
pub(super) struct Established {
    pub(super) transport: Box<Transport>,
    pub(super) inbox: Inbox,
    pub(super) server_name: Box<str>,
    pub(super) client_auth: Option<Box<PresentedChain>>,
    /// For the client's certificates.
    pub(super) memory: Reservation,
}

/// The TLS settings of the host that a ClientHello names.
struct Host {
    server_name: Box<str>,
    server: Server,
    client_auth: Option<Arc<ClientAuth>>,
}

/// Looks up the host of a ClientHello, and then fails the handshake.
struct HostFinder {
    proxy: Arc<Proxy>,
    listener: ListenerName,
    found: Mutex<Option<Host>>,
}

impl std::fmt::Debug for HostFinder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HostFinder").finish_non_exhaustive()
    }
}

impl ResolvesServerCert for HostFinder {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // After a reload, the listener may no longer allow TLS 1.3, without which quinn panics.
        let snapshot = self.proxy.snapshot.load();
        if !snapshot.listeners.get(&self.listener)?.options.http3 {
            return None;
        }

        if let Answer::Http { server, client_auth } = tls_lookup::find(&snapshot, self.listener, &hello)? {
            let server_name = tls_lookup::server_name(&hello).into();
            *self.found.lock() = Some(Host { server_name, server, client_auth });
        }
        None
    }
}

/// Performs the handshake that begins with the datagram `first`.
pub(super) async fn perform(
    listener: &ListenerContext,
    key: ConnectionKey,
    first: Datagram,
    mut inbox: Inbox,
    limits: &ClientLimits,
    charge: &Charge,
) -> io::Result<Established> {
    let ListenerContext { proxy, name, socket, settings } = listener;
    let client = first.remote.ip();
    let _turn = charge.handshake_turn().await;
    let mut memory = charge.reserve(Cost::HANDSHAKE_BYTES);

    let finder = Arc::new(HostFinder { proxy: Arc::clone(proxy), listener: *name, found: Mutex::default() });
    let endpoint = settings.endpoint(key, settings.tls_with(Arc::clone(&finder) as _), limits)?;
    let later = read_hello(endpoint, &first, &mut inbox, &mut memory).await?;
    let host = finder.found.lock().take();

    let Some(Host { server_name, server, client_auth }) = host else {
        // The replay fails in the same way, and sends the alert.
        let endpoint = settings.endpoint(key, settings.tls_with(Arc::new(Candidates::default())), limits)?;
        complete(endpoint, first, later, inbox, Arc::clone(socket), memory).await?;
        return Err(io::Error::other("server name rejected"));
    };

    // quinn keeps the proxy's certificates until they are acknowledged, and rustls a copy for the transcript.
    let _certificates = charge.reserve(2 * server.certificates.chain_bytes());
    let rsa_owner = server.certificates.rsa_owner;
    let endpoint = settings.endpoint(key, server.into_http3(), limits)?;
    let completing = complete(endpoint, first, later, inbox, Arc::clone(socket), memory);
    let completed = match rsa_owner {
        Some(owner) => budget::offload_rsa(TlsRole::Server(owner), completing).await,
        None => completing.await,
    };
    let (transport, inbox) = completed.inspect_err(|_| {
        // A spoofed address must not count as a client that fails.
        if charge.has_client() {
            sample_failure(proxy, *name, client, &server_name);
        }
    })?;

    let chain = peer_chain(&transport);
    let client_auth = client_auth.map(|auth| Box::new(PresentedChain::verify(&auth, &chain)));
    Ok(Established { transport, inbox, server_name, client_auth, memory: charge.reserve(Cost::of_chain(&chain)) })
}

/// Returns the datagrams after `first`, up to the one with which the handshake of `endpoint` fails.
async fn read_hello(
    endpoint: Endpoint,
    first: &Datagram,
    inbox: &mut Inbox,
    memory: &mut Reservation,
) -> io::Result<Vec<Datagram>> {
    let mut later = Vec::new();
    let Ok(mut transport) = Transport::accept(endpoint, first.clone()) else { return Ok(later) };

    while !transport.is_closed() {
        if later.len() == HELLO_DATAGRAMS_MAX {
            return Err(io::Error::other("the ClientHello is too long"));
        }
        let datagram = inbox.recv().await.ok_or(io::ErrorKind::ConnectionAborted)?.0;
        transport.receive(datagram.clone(), Instant::now());
        later.push(datagram);
        memory.resize(handshake_bytes(&transport));
    }
    Ok(later)
}

/// Replays the first datagrams to a new connection, and drives it to the end of its handshake.
async fn complete(
    endpoint: Endpoint,
    first: Datagram,
    later: Vec<Datagram>,
    mut inbox: Inbox,
    socket: Arc<Socket>,
    mut memory: Reservation,
) -> io::Result<(Box<Transport>, Inbox)> {
    let mut transport = Transport::accept(endpoint, first).map_err(|refused| {
        refused.respond(&socket);
        refused.error
    })?;
    for datagram in later {
        transport.receive(datagram, Instant::now());
    }

    poll_fn(|cx| {
        transport.poll_receive(cx, &mut inbox);
        let is_handshaking = transport.shared.lock().connection.is_handshaking();
        if !is_handshaking && !transport.is_closed() {
            // The last packets of the handshake are sent together with the SETTINGS.
            return Poll::Ready(Ok(()));
        }

        if transport.received_bytes > RECEIVED_BYTES_MAX {
            transport.shared.close(Code::ExcessiveLoad, "the handshake is too long");
        }
        transport.poll_send(cx, &socket);
        memory.resize(handshake_bytes(&transport));
        if transport.is_closed() {
            return Poll::Ready(Err(io::Error::other("the connection was closed")));
        }
        Poll::Pending
    })
    .await?;
    Ok((transport, inbox))
}

fn handshake_bytes(transport: &Transport) -> u64 {
    Cost::HANDSHAKE_BYTES + Cost::HANDSHAKE_EXPANSION * transport.received_bytes
}

fn peer_chain(transport: &Transport) -> Vec<CertificateDer<'static>> {
    let identity = transport.shared.lock().connection.crypto_session().peer_identity();
    identity.and_then(|identity| identity.downcast().ok()).map_or_default(|chain| *chain)
}
