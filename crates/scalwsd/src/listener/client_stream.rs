//! Wraps a client's socket to add what hyper lacks: request scanning, timeouts and `100 Continue` for an empty body.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use config::ClientLimits;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Sleep, sleep};
use tokio_rustls::server::TlsStream;

use crate::protocol::head_guard::Scanner;

const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";
/// h2 queues every frame that it can read, so reading pauses after this many bytes to let the streams take theirs.
const HTTP2_READ_BURST: usize = 32 << 10;

/// A TCP connection, with or without TLS.
pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    fn tcp(&self) -> &TcpStream;
}

impl Socket for TcpStream {
    fn tcp(&self) -> &TcpStream {
        self
    }
}

impl Socket for Box<TlsStream<TcpStream>> {
    fn tcp(&self) -> &TcpStream {
        self.get_ref().0
    }
}

/// Lets the HTTP/1 service control the stream that hyper owns.
#[derive(Debug, Default)]
pub(super) struct StreamControl {
    /// The bytes of [`CONTINUE`] that are yet to be written.
    continue_left: AtomicUsize,
    continue_sent: Notify,
    reset_on_drop: AtomicBool,
}

impl StreamControl {
    /// Sends `100 Continue` after any earlier responses. hyper sends it only when it reads a body.
    pub(super) async fn send_continue(&self) {
        self.continue_left.store(CONTINUE.len(), Ordering::Relaxed);
        self.continue_sent.notified().await;
    }

    /// Makes an error reset the connection, because a normal close would mark the end of the response.
    pub(super) fn reset_on_error(&self) {
        self.reset_on_drop.store(true, Ordering::Relaxed);
    }
}

/// The stream that hyper or h2 serves.
#[derive(Debug)]
pub(super) struct ClientStream<S: Socket> {
    /// Bytes that were read and scanned, but not yet returned.
    pending: Bytes,
    socket: S,
    /// `None` for HTTP/2.
    scanner: Option<Scanner>,
    /// The HTTP/2 bytes read since the last pause.
    burst: usize,
    limits: ClientLimits,
    control: Arc<StreamControl>,
    /// The number of the request head that is being read, and its timeout.
    head_timer: Option<(u64, Pin<Box<Sleep>>)>,
    write_timer: Option<Pin<Box<Sleep>>>,
}

impl<S: Socket> ClientStream<S> {
    /// `first` holds the bytes that were already read from `socket`.
    pub(super) fn new(first: Bytes, socket: S, mut scanner: Option<Scanner>, limits: ClientLimits) -> ClientStream<S> {
        let pending = scanner.as_mut().and_then(|scanner| scanner.feed(&first)).map_or(first, Bytes::from);
        let control = Arc::default();
        ClientStream { pending, socket, scanner, burst: 0, limits, control, head_timer: None, write_timer: None }
    }

    pub(super) fn tcp(&self) -> &TcpStream {
        self.socket.tcp()
    }

    pub(super) fn control(&self) -> Arc<StreamControl> {
        Arc::clone(&self.control)
    }

    /// Applies the header timeout to a pending read.
    fn poll_head_timeout(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let head = self.scanner.as_ref().filter(|scanner| scanner.awaits_head()).map(Scanner::heads);
        self.head_timer.take_if(|(timed, _)| Some(*timed) != head);
        let Some(head) = head else { return Poll::Pending };
        let (_, timer) = self.head_timer.get_or_insert_with(|| (head, Box::pin(sleep(self.limits.header_timeout()))));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "timed out reading the request head")))
    }

    /// Applies the send timeout to a write. Without it, a stalled client would occupy an upstream connection forever.
    fn limit<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.write_timer = None;
            return written;
        }
        let timer = self.write_timer.get_or_insert_with(|| Box::pin(sleep(self.limits.send_timeout())));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "timed out writing to the client")))
    }
}

impl<S: Socket> Drop for ClientStream<S> {
    fn drop(&mut self) {
        if self.control.reset_on_drop.load(Ordering::Relaxed) {
            // This fails only if the connection is already gone.
            let _gone = rustix::net::sockopt::set_socket_linger(self.socket.tcp(), Some(std::time::Duration::ZERO));
        }
    }
}

impl<S: Socket> AsyncRead for ClientStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.burst >= HTTP2_READ_BURST {
            this.burst = 0;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if this.pending.is_empty() {
            let before = buffer.filled().len();
            if Pin::new(&mut this.socket).poll_read(cx, buffer)?.is_pending() {
                this.burst = 0;
                return this.poll_head_timeout(cx);
            }
            let read = &buffer.filled()[before..];
            let Some(scanner) = &mut this.scanner else {
                this.burst += read.len();
                return Poll::Ready(Ok(()));
            };
            let Some(escaped) = scanner.feed(read) else { return Poll::Ready(Ok(())) };
            buffer.set_filled(before);
            this.pending = escaped.into();
        }
        buffer.put_slice(&this.pending.split_to(this.pending.len().min(buffer.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl<S: Socket> AsyncWrite for ClientStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(cx, bytes);
        self.limit(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, slices);
        self.limit(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // hyper flushes only when its own buffer is empty, so this cannot land inside another response.
        while let left @ 1.. = self.control.continue_left.load(Ordering::Relaxed) {
            let written @ 1.. = ready!(self.as_mut().poll_write(cx, &CONTINUE[CONTINUE.len() - left..]))? else {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            };
            self.control.continue_left.store(left - written, Ordering::Relaxed);
            if written == left {
                self.control.continue_sent.notify_one();
            }
        }
        let flushed = Pin::new(&mut self.socket).poll_flush(cx);
        self.limit(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.control.reset_on_drop.store(false, Ordering::Relaxed);
        let closed = Pin::new(&mut self.socket).poll_shutdown(cx);
        self.limit(cx, closed)
    }
}
