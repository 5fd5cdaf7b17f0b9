//! Abstracts over TCP connections with and without TLS, and sets the options that all of them have.

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use crate::budget::MeteredStream;

/// A write blocks while the kernel holds this many bytes that it has not sent. Otherwise a peer that does not read
/// would fill a send buffer of several MiB. Data in flight is not limited, so neither is the throughput of a long link.
pub(crate) const UNSENT_BYTES: u32 = 32 << 10;

/// Disables Nagle's algorithm and applies [`UNSENT_BYTES`].
pub(crate) fn configure(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES)
}

/// A TCP connection, with or without TLS.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Debug + Unpin + Send + 'static {
    fn tcp(&self) -> &MeteredStream;
}

impl Socket for MeteredStream {
    fn tcp(&self) -> &MeteredStream {
        self
    }
}

/// An established TLS session, whose incomplete input is charged. It is boxed, because futures hold it.
#[derive(Debug)]
pub(crate) struct TlsSocket<S>(Box<TlsStream<S>>);

impl<S: Socket> TlsSocket<S> {
    /// Wraps a session whose handshake is complete, and ends the charge for that.
    pub(crate) fn new(stream: impl Into<TlsStream<S>>) -> TlsSocket<S> {
        let stream = Box::new(stream.into());
        let (socket, session) = stream.get_ref();
        socket.tcp().end_handshake(session.peer_certificates().unwrap_or_default());
        TlsSocket(stream)
    }
}

impl<S: Socket> Socket for TlsSocket<S> {
    fn tcp(&self) -> &MeteredStream {
        self.0.get_ref().0.tcp()
    }
}

impl<S: Socket> AsyncRead for TlsSocket<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.0).poll_read(cx, buffer);
        match read {
            Poll::Pending => self.tcp().charge_undecrypted(),
            Poll::Ready(_) => self.tcp().record_plaintext(),
        }
        read
    }
}

impl<S: Socket> AsyncWrite for TlsSocket<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
