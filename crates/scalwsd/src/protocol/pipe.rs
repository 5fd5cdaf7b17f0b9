//! Copies bytes between a client and a member in both directions, with half-close support.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::clock;

/// The buffer size per direction.
const BUFFER: usize = 16 * 1024;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PipeOutcome {
    /// Bytes sent to the client.
    pub(crate) sent: u64,
    /// Bytes from the client.
    pub(crate) received: u64,
    /// The error or timeout, if the pipe did not close normally.
    pub(crate) why: Option<String>,
}

/// Copies until both directions close, an error occurs, or the pipe is idle for `idle_ms` (0 disables this).
pub(crate) async fn pipe(
    client: impl AsyncRead + AsyncWrite,
    member: impl AsyncRead + AsyncWrite,
    idle_ms: u64,
) -> PipeOutcome {
    let (client_read, client_write) = tokio::io::split(client);
    let (member_read, member_write) = tokio::io::split(member);
    let last = AtomicU64::new(clock::now_ms());
    let (received, sent) = (AtomicU64::new(0), AtomicU64::new(0));
    let both = async {
        tokio::try_join!(
            copy(client_read, member_write, &last, &received),
            copy(member_read, client_write, &last, &sent)
        )
    };
    let why = tokio::select! {
        result = both => result.err().map(|e| e.to_string()),
        () = idle_timeout(&last, idle_ms) => Some(format!("idle timeout after {idle_ms} ms")),
    };
    PipeOutcome { sent: sent.into_inner(), received: received.into_inner(), why }
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    last: &AtomicU64,
    bytes: &AtomicU64,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER];
    loop {
        let read = from.read(&mut buffer).await?;
        last.store(clock::now_ms(), Ordering::Relaxed);
        if read == 0 {
            return to.shutdown().await;
        }
        to.write_all(buffer.get(..read).unwrap_or_default()).await?;
        to.flush().await?;
        bytes.fetch_add(read as u64, Ordering::Relaxed);
        last.store(clock::now_ms(), Ordering::Relaxed);
    }
}

async fn idle_timeout(last: &AtomicU64, idle_ms: u64) {
    if idle_ms == 0 {
        return std::future::pending().await;
    }
    loop {
        let quiet = clock::now_ms().saturating_sub(last.load(Ordering::Relaxed));
        if quiet >= idle_ms {
            return;
        }
        tokio::time::sleep(Duration::from_millis(idle_ms - quiet)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bytes_are_piped_both_ways_until_both_ends_are_done() {
        let (mut client, near) = tokio::io::duplex(64);
        let (far, mut member) = tokio::io::duplex(64);
        let piping = tokio::spawn(pipe(near, far, 0));
        client.write_all(b"to the member").await.unwrap();
        client.shutdown().await.unwrap();
        let mut text = String::new();
        member.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "to the member");
        member.write_all(b"to the client").await.unwrap();
        drop(member);
        text.clear();
        client.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "to the client");
        assert_eq!(piping.await.unwrap(), PipeOutcome { sent: 13, received: 13, why: None });
    }

    #[tokio::test]
    async fn an_idle_pipe_times_out() {
        let ((_client, near), (far, _member)) = (tokio::io::duplex(64), tokio::io::duplex(64));
        let PipeOutcome { sent, why, .. } = pipe(near, far, 20).await;
        assert_eq!((sent, why.as_deref()), (0, Some("idle timeout after 20 ms")));
    }
}
