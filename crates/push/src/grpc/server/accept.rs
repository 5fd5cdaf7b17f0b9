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
    /// Canceled when either side closes the connection.
    pub gone: CancellationToken,
}

/// A cloneable handle that aborts a connection.
#[derive(Clone, Debug, Default)]
pub struct AbortHandle(Arc<Signal>);

impl AbortHandle {
    /// Makes the pending or next read on the connection fail.
    pub fn abort(&self) {
        self.0.notify(ABORT);
    }
}

const ABORT: u8 = 1;

/// A busy connection checks for an abort after this many reads.
const ABORT_CHECK_READS: u32 = 16;

/// An established TLS connection.
pub struct Connection {
    io: TlsStream<TcpStream>,
    peer: Peer,
    reads: u32,
    _gone: DropGuard,
    _permits: (OwnedSemaphorePermit, SourcePermit),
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
    fn check_aborted(&mut self, context: &mut Context<'_>, read: Poll<io::Result<()>>) -> Poll<io::Result<()>> {
        self.reads = self.reads.wrapping_add(1);
        if (read.is_pending() || self.reads.is_multiple_of(ABORT_CHECK_READS))
            && self.peer.abort.0.poll_is_set(context, ABORT)
        {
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
        self.check_aborted(context, read)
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
    fn take(&self, source: IpAddr, limit: usize) -> Option<SourcePermit> {
        let mut counts = self.0.lock();
        let count = counts.entry(source).or_default();
        if *count >= limit {
            return None;
        }
        *count += 1;
        Some(SourcePermit { sources: self.clone(), source })
    }
}

struct SourcePermit {
    sources: Sources,
    source: IpAddr,
}

impl Drop for SourcePermit {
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

/// Accepts connections until `ready` closes. Handshakes run concurrently.
pub(super) async fn accept(
    listener: TcpListener,
    tls: TlsSlot,
    limits: Limits,
    ready: mpsc::Sender<io::Result<Connection>>,
) {
    let permits = Arc::new(Semaphore::new(limits.connections));
    let (sources, last_warning) = (Sources::default(), Arc::new(LastWarning::default()));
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
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else { continue };
        let Some(source) = sources.take(address.ip(), limits.per_source) else { continue };
        let (acceptor, ready, limit) = (TlsAcceptor::from(tls.load_full()), ready.clone(), limits.handshake);
        let last_warning = Arc::clone(&last_warning);
        handshakes.spawn(async move {
            if tcp.set_nodelay(true).is_err() {
                return;
            }
            match tokio::time::timeout(limit, acceptor.accept(tcp)).await {
                Ok(Ok(io)) => {
                    let verified = io.get_ref().1.peer_certificates().and_then(|chain| verified(chain));
                    let gone = CancellationToken::new();
                    let peer = Peer { address, verified, abort: AbortHandle::default(), gone: gone.clone() };
                    let connection =
                        Connection { io, peer, reads: 0, _gone: gone.drop_guard(), _permits: (permit, source) };
                    // If the server has stopped, this drops the connection.
                    let _ = ready.send(Ok(connection)).await;
                }
                Ok(Err(error)) if is_validity_error(&error) && last_warning.should_warn(Instant::now()) => {
                    tracing::warn!(%address, %error, "agent certificate is expired or not yet valid; check for clock skew");
                }
                Ok(Err(error)) => tracing::debug!(%address, %error, "a TLS handshake failed"),
                Err(_) => tracing::debug!(%address, "a TLS handshake timed out"),
            }
        });
    }
}

fn verified(chain: &[CertificateDer<'_>]) -> Option<ClientCertificate> {
    let leaf = chain.first()?;
    let identity = AgentIdentity::from_certificate(leaf).ok()?;
    Some(ClientCertificate { identity, not_after: tls::not_after(leaf)? })
}
