//! Sets `TCP_USER_TIMEOUT` on upstream connections, so that a dead node is detected in time to retry.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustix::net::sockopt::set_tcp_user_timeout;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::protocol::socket::Socket;

/// How long sent data may remain unacknowledged (tcp(7)).
const UNACKNOWLEDGED_MS: u32 = 10_000;
/// The bytes that any member's kernel can buffer. Beyond this, a slow reader looks like a dead node, so the timeout is
/// disabled for the rest of the connection.
const MIN_RECEIVE_BUFFER: usize = 16 * 1024;

/// A TCP connection to a member.
#[derive(Debug)]
pub(crate) struct MemberStream {
    stream: TcpStream,
    /// `None` once the timeout is disabled.
    written_since_read: Option<usize>,
}

impl MemberStream {
    /// Sets the timeout unless the connection is for an `upgrade`, after which a healthy peer may stop reading.
    pub(crate) fn new(stream: TcpStream, upgrade: bool) -> io::Result<MemberStream> {
        if !upgrade {
            set_tcp_user_timeout(&stream, UNACKNOWLEDGED_MS)?;
        }
        Ok(MemberStream { stream, written_since_read: (!upgrade).then_some(0) })
    }

    fn wrote(&mut self, bytes: usize) -> io::Result<usize> {
        if let Some(written_since_read) = &mut self.written_since_read {
            *written_since_read += bytes;
            if *written_since_read > MIN_RECEIVE_BUFFER {
                self.written_since_read = None;
                set_tcp_user_timeout(&self.stream, 0)?;
            }
        }
        Ok(bytes)
    }
}

impl Socket for MemberStream {
    fn tcp(&self) -> &TcpStream {
        &self.stream
    }
}

impl AsyncRead for MemberStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        self.written_since_read = self.written_since_read.map(|_| 0);
        Poll::Ready(read)
    }
}

impl AsyncWrite for MemberStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes))?;
        Poll::Ready(self.wrote(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices))?;
        Poll::Ready(self.wrote(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::net::sockopt::tcp_user_timeout;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn the_user_timeout_applies_only_to_small_requests() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let connect = || TcpStream::connect(listener.local_addr().unwrap());
        let limit = |stream: &MemberStream| tcp_user_timeout(&stream.stream).unwrap();
        let mut stream = MemberStream::new(connect().await?, false)?;
        let (mut member, _) = listener.accept().await?;
        // Alternating requests and responses keep the timeout enabled.
        for _ in 0..5 {
            stream.write_all(&[0; MIN_RECEIVE_BUFFER]).await?;
            member.read_exact(&mut [0; MIN_RECEIVE_BUFFER]).await?;
            member.write_all(b"!").await?;
            stream.read_exact(&mut [0]).await?;
            assert_eq!(limit(&stream), UNACKNOWLEDGED_MS);
        }
        // The member may read a large body slowly.
        stream.write_all(&[0; MIN_RECEIVE_BUFFER + 1]).await?;
        assert_eq!(limit(&stream), 0);
        assert_eq!(limit(&MemberStream::new(connect().await?, true)?), 0, "a WebSocket");
        Ok(())
    }
}
