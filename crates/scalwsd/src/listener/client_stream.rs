//! Wraps a client's socket to add a send timeout, and to return the bytes that were read to detect the protocol.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use crate::protocol::socket::Socket;

/// h2 queues every frame that it can read, so reading pauses after this many bytes to let the streams take theirs.
const HTTP2_READ_BURST: usize = 32 << 10;

/// The stream of an HTTP client.
#[derive(Debug)]
pub(super) struct ClientStream<S> {
    /// Bytes that were read, but not yet returned.
    pending: Bytes,
    socket: S,
    /// The bytes read since the last pause; `None` for HTTP/1.
    burst: Option<usize>,
    send_timeout: Duration,
    write_timer: Option<Pin<Box<Sleep>>>,
}

impl<S: Socket> ClientStream<S> {
    /// `first` holds the bytes that were already read from `socket`.
    pub(super) fn new(first: Bytes, socket: S, is_http2: bool, send_timeout: Duration) -> ClientStream<S> {
        ClientStream { pending: first, socket, burst: is_http2.then_some(0), send_timeout, write_timer: None }
    }

    /// Applies the send timeout to a write. Without it, a stalled client would occupy an upstream connection forever.
    fn limit<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.write_timer = None;
            return written;
        }
        let timer = self.write_timer.get_or_insert_with(|| Box::pin(sleep(self.send_timeout)));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "timed out writing to the client")))
    }
}

impl<S: Socket> Socket for ClientStream<S> {
    fn tcp(&self) -> &TcpStream {
        self.socket.tcp()
    }
}

impl<S: Socket> AsyncRead for ClientStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let ClientStream { pending, socket, burst, .. } = &mut *self;
        if !pending.is_empty() {
            buffer.put_slice(&pending.split_to(pending.len().min(buffer.remaining())));
            return Poll::Ready(Ok(()));
        }
        let Some(burst) = burst else { return Pin::new(socket).poll_read(cx, buffer) };
        let (earlier, before) = (std::mem::take(burst), buffer.filled().len());
        if earlier >= HTTP2_READ_BURST {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        ready!(Pin::new(socket).poll_read(cx, buffer))?;
        *burst = earlier + buffer.filled().len() - before;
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
        let flushed = Pin::new(&mut self.socket).poll_flush(cx);
        self.limit(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.socket).poll_shutdown(cx);
        self.limit(cx, closed)
    }
}
