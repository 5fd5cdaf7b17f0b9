//! A connection to a member that ends soon when the member's node is gone, so that what may be repeated goes to another one.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustix::net::sockopt::set_tcp_user_timeout;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// How long the system of a member may acknowledge nothing of a request, in milliseconds (`TCP_USER_TIMEOUT`, tcp(7)).
const UNACKNOWLEDGED_MS: u32 = 10_000;
/// Unanswered bytes that any member has room for. A member that reads no more than that is not told apart from a node that is gone,
/// however well it is, so the limit ends there for good. The heads of requests are shorter.
const MIN_RECEIVE_BUFFER: usize = 16 * 1024;

/// The connection.
#[derive(Debug)]
pub(crate) struct MemberStream {
    stream: TcpStream,
    /// Written since something was read; none when there is no limit any more.
    written_since_read: Option<usize>,
}

impl MemberStream {
    /// With the limit, unless it is `duplex`, as WebSocket and HTTP/2 are: one end may write much while the other one reads nothing.
    ///
    /// # Errors
    /// When the system does not take the limit.
    pub(crate) fn new(stream: TcpStream, duplex: bool) -> io::Result<MemberStream> {
        if !duplex {
            set_tcp_user_timeout(&stream, UNACKNOWLEDGED_MS)?;
        }
        Ok(MemberStream { stream, written_since_read: (!duplex).then_some(0) })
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
    async fn only_what_any_member_has_room_for_is_under_the_limit() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let connect = || TcpStream::connect(listener.local_addr().unwrap());
        let limit = |stream: &MemberStream| tcp_user_timeout(&stream.stream).unwrap();
        let mut stream = MemberStream::new(connect().await?, false)?;
        let (mut member, _) = listener.accept().await?;
        // Requests and answers in turn, for as long as the connection is kept.
        for _ in 0..5 {
            stream.write_all(&[0; MIN_RECEIVE_BUFFER]).await?;
            member.read_exact(&mut [0; MIN_RECEIVE_BUFFER]).await?;
            member.write_all(b"!").await?;
            stream.read_exact(&mut [0]).await?;
            assert_eq!(limit(&stream), UNACKNOWLEDGED_MS);
        }
        // A long body, that the member may read as late as it likes.
        stream.write_all(&[0; MIN_RECEIVE_BUFFER + 1]).await?;
        assert_eq!(limit(&stream), 0);
        assert_eq!(limit(&MemberStream::new(connect().await?, true)?), 0, "a WebSocket");
        Ok(())
    }
}
