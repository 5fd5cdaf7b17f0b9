//! Charges for the data in the kernel's socket buffers, which counts towards the container's memory limit.
//!
//! A peer can fill these buffers without waking a task: by not reading, by not acknowledging, or by leaving a gap in
//! what it sends. Their size is no estimate either, since the kernel lets it grow to several MiB. So one task measures
//! all sockets in rotation.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use nix::sys::socket::getsockopt;
use nix::{getsockopt_impl, libc};
use parking_lot::{Mutex, MutexGuard};
use rustix::net::sockopt::{set_socket_linger, socket_linger};
use rustls_pki_types::CertificateDer;
use strum::VariantArray;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::{Charge, ConnectionMemory, Cost, Part, receive_buffer};

const INTERVAL: Duration = Duration::from_millis(100);
/// Each interval measures this many sockets, or a tenth of all if that is more.
const SOCKETS_PER_INTERVAL: usize = 256;
/// A send queue of this size holds only a FIN or a few bytes, and costs no more than the socket itself.
const SMALL_QUEUE_BYTES: u32 = 2 << 10;
/// The read buffer of rustls always has this size, which is within the cost of a session.
const ORDINARY_RECORD_BYTES: u64 = 4 << 10;
/// How long the peer of a closed socket has to acknowledge the rest of its data.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(300);

/// `SO_MEMINFO`, which returns an array in the order of `SK_MEMINFO_*` (sock_diag(7)).
#[derive(Clone, Copy)]
struct MemoryInfo;
getsockopt_impl!(
    MemoryInfo,
    libc::SOL_SOCKET,
    libc::SO_MEMINFO,
    [u32; 6],
    nix::sys::socket::sockopt::GetStruct<[u32; 6]>
);

/// Returns the memory of the receive queues and of the send queue, in bytes.
fn queue_memory(stream: &TcpStream) -> (u32, u32) {
    let [received, _, _, _, _, sending] = getsockopt(stream, MemoryInfo).unwrap_or_default();
    (received, sending)
}

/// A TCP connection whose kernel buffers count for a [`Charge`], also after it is dropped.
#[derive(Debug)]
pub(crate) struct MeteredStream(Arc<Metered>);

#[derive(Debug)]
struct Metered {
    stream: Mutex<TcpStream>,
    memory: ConnectionMemory,
    /// The charge for the TLS handshake while it lasts, and otherwise 0.
    handshake_bytes: AtomicU64,
    /// Whether the last measurement found data in the receive queue.
    has_unread: AtomicBool,
    /// The bytes read since TLS last produced plaintext.
    undecrypted: AtomicU64,
}

impl MeteredStream {
    /// Wraps a connection to a member.
    pub(crate) fn to_member(stream: TcpStream, charge: &Charge) -> MeteredStream {
        if !charge.budget().is_plentiful() {
            receive_buffer::fix(&stream);
        }
        MeteredStream::new(stream, charge)
    }

    pub(crate) fn new(stream: TcpStream, charge: &Charge) -> MeteredStream {
        let memory = ConnectionMemory::new(charge);
        let metered = Arc::new(Metered {
            stream: Mutex::new(stream),
            memory,
            handshake_bytes: AtomicU64::new(0),
            has_unread: AtomicBool::new(false),
            undecrypted: AtomicU64::new(0),
        });
        charge.budget().sockets.new.lock().push(Arc::downgrade(&metered));
        MeteredStream(metered)
    }

    /// Charges for a TLS handshake. The charge grows with what the peer sends.
    pub(crate) fn begin_handshake(&self) {
        self.charge_handshake(Cost::HANDSHAKE_BYTES);
    }

    /// Records a read, and charges for it during the handshake. [`AsyncRead`] calls this, and any other reader must.
    pub(crate) fn record_read(&self, bytes: usize) {
        if let charged @ 1.. = self.0.handshake_bytes.load(Ordering::Relaxed) {
            self.charge_handshake(charged + Cost::HANDSHAKE_EXPANSION * bytes as u64);
        } else {
            self.0.undecrypted.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    /// Charges for what rustls holds of an incomplete record, or of a handshake message that arrives after the handshake.
    pub(crate) fn charge_undecrypted(&self) {
        let bytes = self.0.undecrypted.load(Ordering::Relaxed);
        if bytes > ORDINARY_RECORD_BYTES {
            self.0.memory.set(Part::Tls, Cost::TLS_BYTES + 2 * bytes);
        }
    }

    /// Records that TLS has produced plaintext, which ends the charge of [`MeteredStream::charge_undecrypted`].
    pub(crate) fn record_plaintext(&self) {
        if self.0.undecrypted.swap(0, Ordering::Relaxed) > ORDINARY_RECORD_BYTES {
            self.0.memory.set(Part::Tls, Cost::TLS_BYTES);
        }
    }

    /// Charges for the records that rustls holds until it can send them, and for their copy in the transcript.
    fn record_write(&self, slices: &[IoSlice<'_>]) {
        if self.0.handshake_bytes.load(Ordering::Relaxed) > 0 {
            self.0.memory.grow(Part::Certificates, 2 * slices.iter().map(|slice| slice.len() as u64).sum::<u64>());
        }
    }

    fn charge_handshake(&self, bytes: u64) {
        self.0.handshake_bytes.store(bytes, Ordering::Relaxed);
        self.0.memory.set(Part::Tls, bytes);
    }

    /// Replaces the charge for the handshake with that for a session, which keeps the chain of its peer.
    pub(crate) fn end_handshake(&self, peer_chain: &[CertificateDer<'_>]) {
        self.0.handshake_bytes.store(0, Ordering::Relaxed);
        self.0.memory.set(Part::Certificates, Cost::of_chain(peer_chain));
        self.0.memory.set(Part::Tls, Cost::TLS_BYTES);
    }

    /// Returns the socket. Do not keep the guard across an await.
    pub(crate) fn lock(&self) -> MutexGuard<'_, TcpStream> {
        self.0.stream.lock()
    }

    /// Returns the memory of the connection. It does not keep the socket open.
    pub(crate) fn memory(&self) -> ConnectionMemory {
        self.0.memory.clone()
    }
}

impl Drop for MeteredStream {
    /// After close(2), the kernel would keep unacknowledged data for minutes, and nothing could measure or free it.
    fn drop(&mut self) {
        let stream = self.lock();
        // Closing a socket with unread data resets it (RFC 2525 section 2.17).
        let is_reset =
            || socket_linger(&*stream) == Ok(Some(Duration::ZERO)) || rustix::io::ioctl_fionread(&*stream) != Ok(0);
        if queue_memory(&stream).1 <= SMALL_QUEUE_BYTES || is_reset() {
            return;
        }
        if let Ok(runtime) = tokio::runtime::Handle::try_current()
            && rustix::net::shutdown(&*stream, rustix::net::Shutdown::Both).is_ok()
        {
            runtime.spawn(Arc::clone(&self.0).close_when_acknowledged());
        }
    }
}

impl Metered {
    /// Returns the memory of the send queue.
    fn measure(&self) -> u32 {
        // The lock is released before the resize, because an eviction may drop this socket.
        let (received, sending) = queue_memory(&self.stream.lock());
        self.has_unread.store(received > 0, Ordering::Relaxed);
        self.memory.set(Part::Kernel, u64::from(received) + u64::from(sending));
        sending
    }

    /// Holds a charge until the send queue is empty. An eviction or a timeout resets the connection.
    async fn close_when_acknowledged(self: Arc<Self>) {
        // Only the socket buffers outlive the connection.
        for &part in Part::VARIANTS {
            if part != Part::Kernel {
                self.memory.set(part, 0);
            }
        }

        let charge = Charge::for_closing_socket(&self.memory.reserve(0));
        self.memory.charge_to(&charge);
        let acknowledged = async {
            let mut delay = Duration::from_millis(10);
            while self.measure() > SMALL_QUEUE_BYTES {
                sleep(delay).await;
                delay = (2 * delay).min(Duration::from_secs(1));
            }
        };
        if charge.unless_evicted(pin!(timeout(CLOSE_TIMEOUT, acknowledged))).await != Some(Ok(())) {
            let _closed = set_socket_linger(&*self.stream.lock(), Some(Duration::ZERO));
        }
    }
}

impl AsyncRead for MeteredStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut *self.lock()).poll_read(cx, buffer))?;
        self.record_read(buffer.filled().len() - before);
        // A short read has emptied the queue, whose data would otherwise count twice until the next measurement.
        if buffer.remaining() > 0 && self.0.has_unread.load(Ordering::Relaxed) {
            self.0.measure();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MeteredStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.lock()).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.record_write(slices);
        Pin::new(&mut *self.lock()).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.lock()).poll_shutdown(cx)
    }
}

/// All sockets of a budget.
#[derive(Debug, Default)]
pub(super) struct Sockets {
    /// Those that [`Sockets::monitor`] has not seen yet.
    new: Mutex<Vec<Weak<Metered>>>,
}

impl Sockets {
    /// Measures each socket at least once per second until it is closed, and more often while memory `is_scarce`.
    /// Never returns.
    pub(super) async fn monitor(&self, is_scarce: impl Fn() -> bool) {
        let mut sockets = VecDeque::new();
        loop {
            sleep(INTERVAL).await;
            let mut count =
                sockets.len().min(SOCKETS_PER_INTERVAL).max(sockets.len() / if is_scarce() { 2 } else { 10 });
            // New sockets go first, or a client that keeps reconnecting would hardly ever be measured.
            let new = std::mem::take(&mut *self.new.lock());
            for socket in new {
                sockets.push_front(socket);
                count += 1;
            }
            for number in 1..=count {
                if let Some(socket) = sockets.pop_front().and_then(|socket| socket.upgrade()) {
                    socket.measure();
                    sockets.push_back(Arc::downgrade(&socket));
                }
                if number % 1_024 == 0 {
                    tokio::task::yield_now().await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::super::limits::Resource;
    use super::super::{Budget, Limits};
    use super::*;

    #[tokio::test]
    async fn data_that_was_read_no_longer_counts_as_queued() {
        let budget = Budget::new(Limits::new(1 << 30, 100), Arc::default());
        let charge = budget.pin(Cost::default());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut peer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (socket, _) = listener.accept().await.unwrap();
        peer.write_all(&[0; 10_000]).await.unwrap();
        socket.readable().await.unwrap();

        let mut stream = MeteredStream::new(socket, &charge);
        stream.0.measure();
        assert!(budget.metrics.used(Resource::Memory) >= 10_000);
        assert_eq!(stream.read(&mut [0; 20_000]).await.unwrap(), 10_000);
        assert_eq!(budget.metrics.used(Resource::Memory), 0);
    }
}
