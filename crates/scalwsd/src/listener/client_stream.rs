//! Wraps a client's socket to add a send timeout, to return the bytes that were read to detect the protocol, and to
//! charge the budget for the buffers that the client's traffic fills.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use config::ClientLimits;
use rustix::event::{PollFd, PollFlags, Timespec};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::budget::{Charge, Cost, MeteredStream, Reservation};
use crate::protocol::http2_flood::FloodDetector;
use crate::protocol::socket::{Socket, UNSENT_BYTES};

/// h2 queues every frame that it can read, so reading pauses after this many bytes to let the streams take theirs.
const HTTP2_READ_BURST: usize = 32 << 10;
/// The part of h2's write buffer that is within the fixed cost of a connection.
const HTTP2_WRITE_BYTES: usize = 16 << 10;
/// What waits for a client that accepts no data: one frame of the response, the TLS send buffer, and the kernel's.
const BLOCKED_BYTES: usize = 192 << 10;

/// The stream of an HTTP client.
#[derive(Debug)]
pub(super) struct ClientStream<S: Socket> {
    /// Bytes that were read, but not yet returned.
    pending: Bytes,
    socket: S,
    http2: Option<Box<Http2State>>,
    send_timeout: Duration,
    write_timer: Option<Pin<Box<Sleep>>>,
    head_bytes: usize,
    /// The bytes that were written since the kernel last had little to send.
    unchecked: usize,
    buffers: Reservation,
}

#[derive(Debug)]
struct Http2State {
    burst: ReadBurst,
    detector: FloodDetector,
    /// The bytes that were written since h2's write buffer was last empty.
    written: usize,
    /// The most that the buffer has held. Heads make it grow without limit while writes block, and it never shrinks.
    buffer_peak: usize,
}

/// Counts the bytes that were read since the streams of an HTTP/2 connection last ran.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadBurst(Arc<AtomicUsize>);

impl ReadBurst {
    /// Lets reading continue.
    pub(super) fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

impl<S: Socket> ClientStream<S> {
    /// `first` holds the bytes that were already read from `socket`.
    pub(super) fn new(first: Bytes, socket: S, limits: &ClientLimits, charge: &Charge) -> ClientStream<S> {
        ClientStream {
            pending: first,
            socket,
            http2: None,
            send_timeout: limits.send_timeout(),
            write_timer: None,
            head_bytes: limits.head_bytes as usize,
            unchecked: 0,
            buffers: charge.reserve(0),
        }
    }

    /// Makes reads pause until `burst` is reset, and fail once `detector` finds a flood.
    pub(super) fn with_http2(mut self, burst: ReadBurst, detector: FloodDetector) -> ClientStream<S> {
        self.http2 = Some(Box::new(Http2State { burst, detector, written: 0, buffer_peak: 0 }));
        self
    }

    fn update_buffers(&mut self) {
        // HTTP/2 streams and HTTP/1 connections charge their other input themselves.
        let is_in_head = self.http2.as_ref().is_some_and(|http2| http2.detector.is_in_field_block());
        let input = if is_in_head { Cost::HEAD_EXPANSION * self.head_bytes } else { 0 };
        let output = if self.write_timer.is_some() { BLOCKED_BYTES } else { 0 };
        let grown = self.http2.as_ref().map_or(0, |http2| 2 * http2.buffer_peak.saturating_sub(HTTP2_WRITE_BYTES));
        self.buffers.resize((input + output + grown) as u64);
    }

    /// Follows the size of h2's write buffer, of which a write has offered the rest.
    fn measure_write_buffer(&mut self, offered: usize, written: &Poll<io::Result<usize>>) {
        let Some(http2) = &mut self.http2 else { return };
        let size = http2.written + offered;
        if let Poll::Ready(Ok(written)) = *written {
            http2.written = if written >= offered { 0 } else { http2.written + written };
        }
        if size > http2.buffer_peak {
            http2.buffer_peak = size;
            self.update_buffers();
        }
    }

    /// Waits until the kernel has sent nearly all data, so that a connection that is idle or closed holds little of it.
    fn poll_sent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A socket is writable while less than half of the limit is unsent.
        while self.unchecked >= UNSENT_BYTES as usize / 2 {
            let tcp = &*self.socket.tcp().lock();
            ready!(tcp.poll_write_ready(cx))?;
            let writable = tcp.try_io(Interest::WRITABLE, || {
                match rustix::event::poll(&mut [PollFd::new(tcp, PollFlags::OUT)], Some(&Timespec::default()))? {
                    0 => Err(io::ErrorKind::WouldBlock.into()),
                    _ => Ok(()),
                }
            });
            if writable.is_ok() {
                self.unchecked = 0;
            }
        }
        Poll::Ready(Ok(()))
    }

    fn wrote(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = written {
            self.unchecked += bytes;
        }
        self.limit(cx, written)
    }

    /// Applies the send timeout to a write. Without it, a stalled client would occupy an upstream connection forever.
    fn limit<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.write_timer = None;
            self.update_buffers();
            return written;
        }
        let timer = self.write_timer.get_or_insert_with(|| Box::pin(sleep(self.send_timeout)));
        let expired = timer.as_mut().poll(cx);
        self.update_buffers();
        ready!(expired);
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "timed out writing to the client")))
    }
}

impl<S: Socket> Drop for ClientStream<S> {
    fn drop(&mut self) {
        // Without a reset, the kernel would keep the data of a blocked connection for minutes.
        if self.write_timer.is_some() {
            let _closed = rustix::net::sockopt::set_socket_linger(&*self.socket.tcp().lock(), Some(Duration::ZERO));
        }
    }
}

impl<S: Socket> Socket for ClientStream<S> {
    fn tcp(&self) -> &MeteredStream {
        self.socket.tcp()
    }
}

impl<S: Socket> AsyncRead for ClientStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let ClientStream { pending, socket, http2, .. } = &mut *self;
        let earlier = http2.as_ref().map_or(0, |http2| http2.burst.0.load(Ordering::Relaxed));
        if earlier >= HTTP2_READ_BURST {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        if pending.is_empty() {
            ready!(Pin::new(socket).poll_read(cx, buffer))?;
        } else {
            buffer.put_slice(&pending.split_to(pending.len().min(buffer.remaining())));
        }
        let read = &buffer.filled()[before..];
        if let Some(http2) = http2 {
            http2.burst.0.store(earlier + read.len(), Ordering::Relaxed);
            http2.detector.inspect(read)?;
            self.update_buffers();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: Socket> AsyncWrite for ClientStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(cx, bytes);
        self.measure_write_buffer(bytes.len(), &written);
        self.wrote(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, slices);
        // The second slice is the payload of a DATA frame, which has its own charge.
        self.measure_write_buffer(slices.first().map_or(0, |buffer| buffer.len()), &written);
        self.wrote(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = match Pin::new(&mut self.socket).poll_flush(cx) {
            Poll::Ready(Ok(())) => self.poll_sent(cx),
            other => other,
        };
        self.limit(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.socket).poll_shutdown(cx);
        self.limit(cx, closed)
    }
}
