//! Detects a lost node on a connection to a member, with `TCP_USER_TIMEOUT` and keepalive probes (tcp(7)).
//!
//! Silence alone may be a network outage, which requests should survive. Once Kubernetes has also removed the member
//! from its endpoints, a shorter timeout applies. A terminating pod still acknowledges packets, and is not affected.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt;
use rustix::net::sockopt::{self, set_tcp_user_timeout};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use crate::budget::MeteredStream;
use crate::protocol::socket::Socket;

/// The longest timeout for a member that was removed from its endpoints.
const REMOVED_TIMEOUT: Duration = Duration::from_secs(10);
/// The bytes that any member's kernel can buffer. Beyond this, a slow reader looks like a dead node, so the user
/// timeout is disabled for the rest of the connection, and only keepalive remains.
const MIN_RECEIVE_BUFFER: usize = 16 * 1024;

/// A TCP connection to a member.
#[derive(Debug)]
pub(crate) struct MemberStream {
    stream: MeteredStream,
    /// Zero if there is none.
    timeout: Duration,
    /// `None` while the user timeout is disabled.
    written_since_read: Option<usize>,
    /// `None` after the member's removal.
    removal: Option<oneshot::Receiver<()>>,
}

impl MemberStream {
    /// `removal` completes when the member leaves its endpoints.
    pub(super) fn new(stream: MeteredStream, removal: oneshot::Receiver<()>) -> MemberStream {
        MemberStream { stream, timeout: Duration::ZERO, written_since_read: None, removal: Some(removal) }
    }

    /// Makes a new connection fail when the member has sent no packet for `timeout`.
    pub(super) fn set_timeout(&mut self, timeout: Duration) -> io::Result<()> {
        self.written_since_read = Some(0);
        self.apply(timeout)
    }

    fn apply(&mut self, timeout: Duration) -> io::Result<()> {
        self.timeout = timeout;
        // Once a request is acknowledged, only probes detect a lost node before the read timeout, which may be hours.
        let idle = (timeout.as_secs() / 6).max(1);
        let interval = (timeout.as_secs() / 15).max(1);
        let probes = timeout.as_secs().saturating_sub(idle).div_ceil(interval).max(1);
        let stream = &*self.stream.lock();
        sockopt::set_tcp_keepintvl(stream, Duration::from_secs(interval))?;
        sockopt::set_tcp_keepcnt(stream, probes as u32)?;
        sockopt::set_socket_keepalive(stream, true)?;
        // Set last, because it restarts the timer and counts the time that has already passed.
        sockopt::set_tcp_keepidle(stream, Duration::from_secs(idle))?;
        if self.written_since_read.is_some() {
            set_tcp_user_timeout(stream, timeout.as_millis() as u32)?;
        }
        Ok(())
    }

    /// Shortens the timeout if the member was removed, or else wakes the task when it is.
    fn watch_removal(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let Some(removal) = &mut self.removal else { return Ok(()) };
        if removal.poll_unpin(context).is_pending() {
            return Ok(());
        }
        self.removal = None;
        if self.timeout.is_zero() || self.timeout > REMOVED_TIMEOUT {
            self.apply(REMOVED_TIMEOUT)?;
        }
        Ok(())
    }

    fn wrote(&mut self, bytes: usize) -> io::Result<usize> {
        if let Some(written_since_read) = &mut self.written_since_read {
            *written_since_read += bytes;
            if *written_since_read > MIN_RECEIVE_BUFFER {
                self.written_since_read = None;
                set_tcp_user_timeout(&*self.stream.lock(), 0)?;
            }
        }
        Ok(bytes)
    }
}

impl Socket for MemberStream {
    fn tcp(&self) -> &MeteredStream {
        &self.stream
    }
}

impl AsyncRead for MemberStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(context, buffer) else {
            self.watch_removal(context)?;
            return Poll::Pending;
        };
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
    use tokio::net::{TcpListener, TcpStream};

    use crate::budget::{Budget, Limits};

    async fn connect(listener: &TcpListener) -> io::Result<MeteredStream> {
        let charge = Budget::new(Limits::new(1 << 30, 100), Default::default()).accept([192, 0, 2, 1].into());
        Ok(MeteredStream::new(TcpStream::connect(listener.local_addr()?).await?, &charge))
    }

    #[tokio::test]
    async fn the_user_timeout_applies_only_to_small_requests() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let limit = |stream: &MemberStream| tcp_user_timeout(&*stream.stream.lock()).unwrap();
        let (_current, removal) = oneshot::channel();
        let mut stream = MemberStream::new(connect(&listener).await?, removal);
        stream.set_timeout(Duration::from_secs(30))?;
        let (mut member, _) = listener.accept().await?;
        // Alternating requests and responses keep the timeout enabled.
        for _ in 0..5 {
            stream.write_all(&[0; MIN_RECEIVE_BUFFER]).await?;
            member.read_exact(&mut [0; MIN_RECEIVE_BUFFER]).await?;
            member.write_all(b"!").await?;
            stream.read_exact(&mut [0]).await?;
            assert_eq!(limit(&stream), 30_000);
        }
        // The member may read a large body slowly.
        stream.write_all(&[0; MIN_RECEIVE_BUFFER + 1]).await?;
        assert_eq!(limit(&stream), 0);
        Ok(())
    }

    #[tokio::test]
    async fn a_removed_member_gets_a_short_timeout_that_spares_slow_readers() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        for (seconds, user_timeout_ms, keepalive) in [(Some(3_600), 10_000, 10), (Some(3), 3_000, 3), (None, 0, 10)] {
            let mut stream = MemberStream::new(connect(&listener).await?, oneshot::channel().1);
            if let Some(seconds) = seconds {
                stream.set_timeout(Duration::from_secs(seconds))?;
            }
            assert!(stream.read(&mut [0]).now_or_never().is_none());
            let tcp = &*stream.tcp().lock();
            assert_eq!(tcp_user_timeout(tcp)?, user_timeout_ms);
            let total = sockopt::tcp_keepidle(tcp)? + sockopt::tcp_keepintvl(tcp)? * sockopt::tcp_keepcnt(tcp)?;
            assert_eq!(total, Duration::from_secs(keepalive));
        }
        Ok(())
    }
}
