//! Abstracts over TCP connections with and without TLS, and sets the options that all of them have.

use std::fmt::Debug;
use std::io;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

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

impl<S: Socket> Socket for Box<tokio_rustls::server::TlsStream<S>> {
    fn tcp(&self) -> &MeteredStream {
        self.get_ref().0.tcp()
    }
}

impl<S: Socket> Socket for tokio_rustls::client::TlsStream<S> {
    fn tcp(&self) -> &MeteredStream {
        self.get_ref().0.tcp()
    }
}
