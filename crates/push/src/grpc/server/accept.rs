//! Accepts TCP connections, completes the TLS handshake and extracts the client's identity.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use rustls::CertificateError;
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::server::Connected;

use super::signal::Signal;
use crate::grpc::tls::{self, TlsSlot};
use pki::AgentIdentity;

/// Connection limits of a listener.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum concurrent connections. Further ones are closed immediately.
    pub connections: usize,
    /// Maximum concurrent connections per source IP address.
    pub per_source: usize,
    /// Timeout for the TLS handshake.
    pub handshake: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { connections: 16_384, per_source: 1_024, handshake: Duration::from_secs(10) }
    }
}

/// The contents of a verified client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proven {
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
    pub proven: Option<Proven>,
    /// Aborts the connection.
    pub cut: Cut,
    /// Canceled when either side closes the connection.
    pub gone: CancellationToken,
}

/// A cloneable handle that aborts a connection.
#[derive(Clone, Debug, Default)]
pub struct Cut(Arc<Signal>);

impl Cut {
    /// Makes the pending or next read on the connection fail.
    pub fn cut(&self) {
        self.0.tell(CUT);
    }
}

const CUT: u8 = 1;

/// A busy connection checks for an abort after this many reads.
const LOOK: u32 = 16;

/// An established TLS connection.
pub struct Connection {
    io: TlsStream<TcpStream>,
    peer: Peer,
    reads: u32,
    _gone: DropGuard,
    _places: (OwnedSemaphorePermit, SourcePlace),
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl Connection {
    /// Returns `read` unless the connection was aborted. Checks whenever the read is pending, which registers the
    /// waker, and periodically for a peer that never stops sending.
    fn alive(&mut self, context: &mut Context<'_>, read: Poll<io::Result<()>>) -> Poll<io::Result<()>> {
        self.reads = self.reads.wrapping_add(1);
        if (read.is_pending() || self.reads.is_multiple_of(LOOK)) && self.peer.cut.0.poll_is_set(context, CUT) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        read
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.io).poll_read(context, buffer);
        self.alive(context, read)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}

/// Counts the connections of each source.
#[derive(Clone, Default)]
struct Sources(Arc<Mutex<HashMap<IpAddr, usize>>>);

impl Sources {
    fn take(&self, source: IpAddr, most: usize) -> Option<SourcePlace> {
        let mut counts = self.0.lock();
        let count = counts.entry(source).or_default();
        if *count >= most {
            return None;
        }
        *count += 1;
        Some(SourcePlace { sources: self.clone(), source })
    }
}

struct SourcePlace {
    sources: Sources,
    source: IpAddr,
}

impl Drop for SourcePlace {
    fn drop(&mut self) {
        let mut counts = self.sources.0.lock();
        if let Some(count) = counts.get_mut(&self.source) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.source);
            }
        }
    }
}

/// Minimum interval between clock skew warnings, which unauthenticated clients can trigger.
const SAY: Duration = Duration::from_secs(1);

/// The time of the last warning.
#[derive(Default)]
struct Said(Mutex<Option<Instant>>);

impl Said {
    fn may_say(&self, now: Instant) -> bool {
        let mut last = self.0.lock();
        let may = last.is_none_or(|last| now.saturating_duration_since(last) >= SAY);
        if may {
            *last = Some(now);
        }
        may
    }
}

/// Returns whether a certificate was rejected as expired or not yet valid.
fn is_out_of_time(error: &io::Error) -> bool {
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

/// Accepts connections until `ready` closes. Handshakes run concurrently.
pub(super) async fn accept(
    listener: TcpListener,
    tls: TlsSlot,
    limits: Limits,
    ready: mpsc::Sender<io::Result<Connection>>,
) {
    let places = Arc::new(Semaphore::new(limits.connections));
    let (sources, said) = (Sources::default(), Arc::new(Said::default()));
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
                tracing::warn!(%error, repeats = true, "a connection could not be accepted");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let Ok(place) = Arc::clone(&places).try_acquire_owned() else { continue };
        let Some(source) = sources.take(address.ip(), limits.per_source) else { continue };
        let (acceptor, ready, limit) = (TlsAcceptor::from(tls.load_full()), ready.clone(), limits.handshake);
        let said = Arc::clone(&said);
        handshakes.spawn(async move {
            if tcp.set_nodelay(true).is_err() {
                return;
            }
            match tokio::time::timeout(limit, acceptor.accept(tcp)).await {
                Ok(Ok(io)) => {
                    let proven = io.get_ref().1.peer_certificates().and_then(|chain| proven(chain));
                    let gone = CancellationToken::new();
                    let peer = Peer { address, proven, cut: Cut::default(), gone: gone.clone() };
                    let connection =
                        Connection { io, peer, reads: 0, _gone: gone.drop_guard(), _places: (place, source) };
                    // If the server has stopped, this drops the connection.
                    let _ = ready.send(Ok(connection)).await;
                }
                Ok(Err(error)) if is_out_of_time(&error) && said.may_say(Instant::now()) => {
                    tracing::warn!(%address, %error, "an agent is refused because of the time; is a clock wrong?");
                }
                Ok(Err(error)) => tracing::debug!(%address, %error, "a TLS handshake failed"),
                Err(_) => tracing::debug!(%address, "a TLS handshake took too long"),
            }
        });
    }
}

fn proven(chain: &[CertificateDer<'_>]) -> Option<Proven> {
    let leaf = chain.first()?;
    let identity = AgentIdentity::from_certificate(leaf).ok()?;
    Some(Proven { identity, not_after: tls::not_after(leaf)? })
}
