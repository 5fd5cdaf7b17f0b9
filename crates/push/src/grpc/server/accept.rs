//! Accepts TCP connections, completes the TLS handshake and extracts the client's identity.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use proto::v1::NotLeader;
use rustls::CertificateError;
use rustls::server::ClientHello;
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, Join, ReadBuf, Take};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use super::authenticated::{AgentConnections, AgentSlot};
pub use super::signal::AbortHandle;
use super::unauthenticated::{Entry, Pool, Slot, Stage};
use crate::grpc::redirect;
use crate::grpc::tls::{self, TlsSlot};
use crate::limits;
use crate::server_session::Role;
use pki::AgentIdentity;

/// Connection limits of a listener.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum concurrent connections of authorized agents. At the limit, namespaces get equal shares.
    pub connections: usize,
    /// Maximum number of other connections, in addition to one for each expected agent that is not connected. A further
    /// one evicts one of them.
    pub unauthenticated: usize,
    /// Timeout for the TLS handshake.
    pub handshake: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { connections: 16_384, unauthenticated: 2_048, handshake: Duration::from_millis(limits::CONNECT_MS) }
    }
}

impl Limits {
    /// Returns the default limits, restricted to shares of `open_files` (RLIMIT_NOFILE): two thirds for agents, whether
    /// connected or expected, and an eighth for other unauthenticated connections.
    pub fn for_open_files(open_files: usize) -> Limits {
        let default = Limits::default();
        Limits {
            connections: default.connections.min(open_files / 3 * 2),
            unauthenticated: default.unauthenticated.min(open_files / 8),
            ..default
        }
    }
}

/// The contents of a verified client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The agent's identity.
    pub identity: AgentIdentity,
    /// When the certificate expires.
    pub not_after: SystemTime,
}

/// The client of a connection, available in the extensions of each request.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The remote address.
    pub address: SocketAddr,
    /// The client certificate, if one was presented and it identifies an agent.
    pub verified: Option<ClientCertificate>,
    /// Aborts the connection.
    pub abort: AbortHandle,
    pub(super) entry: Entry,
}

/// A busy connection checks for an abort after this many reads and writes.
const ABORT_CHECK_INTERVAL: u32 = 16;

/// Maximum bytes that a client may send during the handshake, which bounds its buffer. An agent needs about 2 KiB.
const HANDSHAKE_BYTES: u64 = 8 * 1024;

/// The handshakes that begin between two polls of the runtime for I/O events. Each needs about four of the
/// [`crate::grpc::IO_EVENTS_PER_TICK`]. See [`Acceptor::wait_for_turn`].
const HANDSHAKES_PER_POLL: usize = 8;

/// A TCP connection that reads only a limited number of bytes.
type LimitedTcp = Join<Take<OwnedReadHalf>, OwnedWriteHalf>;

/// The limit that a connection counts against until it is dropped.
enum Permit {
    Unauthenticated { _slot: Slot },
    Agent { _slot: AgentSlot },
}

/// An established TLS connection.
pub struct Connection {
    io: TlsStream<LimitedTcp>,
    peer: Peer,
    polls: u32,
    _permit: Permit,
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl Connection {
    /// Returns `poll` unless the connection was aborted. Checks whenever `poll` is pending, which registers the waker,
    /// and periodically for a peer that never stops sending. Writes check too, because HTTP/2 stops reading while a
    /// peer blocks them.
    fn check_aborted<T>(&mut self, context: &mut Context<'_>, poll: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        self.polls += 1;
        if poll.is_pending() || self.polls >= ABORT_CHECK_INTERVAL {
            self.polls = 0;
            if self.peer.abort.poll_aborted(context).is_ready() {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
        }
        poll
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.io).poll_read(context, buffer);
        self.check_aborted(context, read)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.io).poll_write(context, bytes);
        self.check_aborted(context, poll)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.io).poll_flush(context);
        self.check_aborted(context, poll)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.io).poll_shutdown(context);
        self.check_aborted(context, poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.io).poll_write_vectored(context, bytes);
        self.check_aborted(context, poll)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}

/// Minimum interval between clock skew warnings, which unauthenticated clients can trigger.
const WARN_INTERVAL: Duration = Duration::from_secs(1);

/// The time of the last warning.
#[derive(Default)]
struct LastWarning(Mutex<Option<Instant>>);

impl LastWarning {
    fn should_warn(&self, now: Instant) -> bool {
        let mut last = self.0.lock();
        let may = last.is_none_or(|last| now.saturating_duration_since(last) >= WARN_INTERVAL);
        if may {
            *last = Some(now);
        }
        may
    }
}

/// Returns whether a certificate was rejected as expired or not yet valid.
fn is_validity_error(error: &io::Error) -> bool {
    let rustls = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    matches!(
        rustls,
        Some(rustls::Error::InvalidCertificate(
            CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. }
        ))
    )
}

/// Accepts connections until `ready` closes. Handshakes run concurrently. With a `role`, a follower redirects agents.
pub(super) async fn accept(
    listener: TcpListener,
    tls: TlsSlot,
    limits: Limits,
    expected_agents: impl Fn() -> usize,
    is_authorized: impl Fn(&AgentIdentity) -> bool + Send + Sync + 'static,
    role: Option<watch::Receiver<Role>>,
    ready: mpsc::Sender<io::Result<Connection>>,
) {
    let mut pool = Pool::new(limits.unauthenticated);
    let acceptor = Arc::new(Acceptor {
        tls,
        agents: AgentConnections::new(limits.connections),
        limits,
        turns: Semaphore::new(HANDSHAKES_PER_POLL),
        is_authorized: Box::new(is_authorized),
        role,
        last_warning: LastWarning::default(),
    });
    let mut handshakes = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = handshakes.join_next() => continue,
            () = ready.closed() => return,
        };
        let (tcp, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // Probably out of file descriptors. Wait for other connections to close.
                tracing::warn!(%error, repeats = true, "failed to accept an agent connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };

        // After a failover, all agents are in their handshake at once, and must not evict each other.
        let absent = expected_agents().min(acceptor.limits.connections).saturating_sub(acceptor.agents.len());
        pool.resize(acceptor.limits.unauthenticated + absent).await;

        let slot = pool.admit(address.ip()).await;
        let acceptor = Arc::clone(&acceptor);
        let ready = ready.clone();
        handshakes.spawn(async move {
            if let Some(connection) = acceptor.establish(tcp, address, slot).await {
                // If the server has stopped, this drops the connection.
                let _ = ready.send(Ok(connection)).await;
            }
        });
    }
}

/// The state that the handshakes of a listener share.
struct Acceptor {
    tls: TlsSlot,
    limits: Limits,
    agents: AgentConnections,
    turns: Semaphore,
    is_authorized: Box<dyn Fn(&AgentIdentity) -> bool + Send + Sync>,
    role: Option<watch::Receiver<Role>>,
    last_warning: LastWarning,
}

impl Acceptor {
    /// Completes the handshake. An authorized agent gives up its `slot`, so that no flood can evict it.
    async fn establish(&self, tcp: TcpStream, address: SocketAddr, slot: Slot) -> Option<Connection> {
        let io = slot.unless_evicted(self.handshake(tcp, address, &slot.entry)).await??;
        let verified = io.get_ref().1.peer_certificates().and_then(|chain| verified(chain));
        let entry = slot.entry.clone();

        // The certificate of a deleted pod stays valid for hours, so a tenant can collect any number of them.
        let (abort, permit) = if let Some(ClientCertificate { identity, .. }) = &verified
            && (self.is_authorized)(identity)
        {
            let slot = self.admit_agent(identity)?;
            (slot.abort.clone(), Permit::Agent { _slot: slot })
        } else {
            (slot.abort.clone(), Permit::Unauthenticated { _slot: slot })
        };
        let peer = Peer { address, verified, abort, entry };
        Some(Connection { io, peer, polls: 0, _permit: permit })
    }

    fn admit_agent(&self, agent: &AgentIdentity) -> Option<AgentSlot> {
        let slot = self.agents.admit(agent);
        if slot.is_none() {
            tracing::warn!(
                fleet = %agent.fleet,
                limit = self.limits.connections,
                repeats = true,
                "too many agent connections; check RLIMIT_NOFILE"
            );
        }
        slot
    }

    /// Lets handshakes that have begun finish before many more begin. If thousands advanced together on a busy
    /// controller, all would time out in their last step, and again after each retry.
    ///
    /// No client can keep a turn, because it does not span any I/O.
    async fn wait_for_turn(&self, accepted: Instant) {
        let turn = self.turns.acquire().await;

        // The client would time out before the end. If the connection were closed instead, it would retry sooner.
        if accepted.elapsed() > self.limits.handshake * 3 / 4 {
            drop(turn);
            return std::future::pending().await;
        }
        tokio::task::yield_now().await;
    }

    /// Returns the redirect that replaces the handshake, if this replica is a follower and the client can read one.
    fn redirect_for(&self, hello: &ClientHello<'_>) -> Option<NotLeader> {
        if !hello.alpn()?.any(|offered| offered == redirect::PROTOCOL_ID) {
            return None;
        }
        self.role.as_ref()?.borrow().redirect()
    }

    /// Returns `None` if the handshake failed, or the client was redirected.
    async fn handshake(&self, tcp: TcpStream, address: SocketAddr, entry: &Entry) -> Option<TlsStream<LimitedTcp>> {
        let accepted = Instant::now();
        let handshake = async {
            tcp.set_nodelay(true)?;
            let (reader, writer) = tcp.into_split();
            let limited = tokio::io::join(reader.take(HANDSHAKE_BYTES), writer);

            let mut hello = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), limited).await?;
            entry.set_stage(Stage::Tls);
            self.wait_for_turn(accepted).await;

            // An election may have ended during that wait.
            let redirect = self.redirect_for(&hello.client_hello());
            if let Some(redirect) = redirect {
                hello.io.write_all(&redirect::encode(&redirect)).await?;
                return Ok(None);
            }

            let mut io = hello.into_stream(self.tls.load_full()).await?;
            io.get_mut().0.reader_mut().set_limit(u64::MAX);
            io::Result::Ok(Some(io))
        };
        match tokio::time::timeout(self.limits.handshake, handshake).await {
            Ok(Ok(io)) => return io,
            Ok(Err(error)) if is_validity_error(&error) && self.last_warning.should_warn(Instant::now()) => {
                tracing::warn!(%address, %error, "agent certificate is expired or not yet valid; check for clock skew");
            }
            Ok(Err(error)) => tracing::debug!(%address, %error, "a TLS handshake failed"),
            Err(_) => tracing::debug!(%address, "a TLS handshake timed out"),
        }
        None
    }
}

fn verified(chain: &[CertificateDer<'_>]) -> Option<ClientCertificate> {
    let leaf = chain.first()?;
    let identity = AgentIdentity::from_certificate(leaf).ok()?;
    Some(ClientCertificate { identity, not_after: tls::not_after(leaf)? })
}
