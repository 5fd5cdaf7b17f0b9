//! Copies bytes between a client and a member in both directions, with half-close support.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::poll_immediate;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_util::io::poll_read_buf;

use crate::budget::ConnectionMemory;
use crate::clock;

/// The maximum bytes of one read.
const BUFFER: usize = 16 * 1024;
/// The longest idle timeout once one end has closed its half. No read reports it if that end disappears later.
const HALF_CLOSED_MS: u64 = 300_000;
/// How long the remaining end has to receive the last data of one that is gone, as nginx's `lingering_time`.
const LINGER_MS: u64 = 30_000;
/// How much data for an end that is gone is discarded before the sender is disconnected.
const LINGER_BYTES: usize = 1 << 20;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PipeOutcome {
    /// Bytes sent to the client.
    pub(crate) sent: u64,
    /// Bytes from the client.
    pub(crate) received: u64,
    /// The error or timeout, if the pipe did not close normally.
    pub(crate) why: Option<String>,
}

/// What is known about one end of a pipe.
#[derive(Default)]
struct End {
    /// The bytes that were written to it.
    written: AtomicU64,
    /// Whether everything that it sent has been passed on.
    is_drained: AtomicBool,
    error: OnceLock<String>,
}

/// When data last moved, in milliseconds.
struct Activity {
    last_ms: AtomicU64,
    /// Notified when an [`End`] is drained or fails, which shortens the timeout.
    closing: Notify,
}

impl Activity {
    fn touch(&self) {
        self.last_ms.store(clock::now_ms(), Ordering::Relaxed);
    }

    fn fail(&self, end: &End, error: &io::Error) {
        end.error.get_or_init(|| error.to_string());
        self.closing.notify_one();
    }
}

/// Copies until both directions close or the pipe is idle for `idle_ms` (0 disables this until one end has closed).
///
/// An error in one direction does not stop the other, because an end that is gone may have sent more before.
/// Data that waits for an end counts for `memory`.
pub(crate) async fn pipe(
    memory: Option<ConnectionMemory>,
    client: impl AsyncRead + AsyncWrite,
    member: impl AsyncRead + AsyncWrite,
    idle_ms: u64,
) -> PipeOutcome {
    let (client_read, client_write) = tokio::io::split(client);
    let (member_read, member_write) = tokio::io::split(member);
    let activity = Activity { last_ms: AtomicU64::new(clock::now_ms()), closing: Notify::new() };
    let client = End::default();
    let member = End::default();
    let both = async {
        tokio::join!(
            copy((client_read, &client), (member_write, &member), &activity, memory.as_ref()),
            copy((member_read, &member), (client_write, &client), &activity, memory.as_ref())
        )
    };
    let timed_out = tokio::select! {
        _ = both => None,
        ms = idle_timeout([&client, &member], &activity, idle_ms) => Some(format!("idle timeout after {ms} ms")),
    };
    let why = client.error.into_inner().or(member.error.into_inner()).or(timed_out);
    PipeOutcome { sent: client.written.into_inner(), received: member.written.into_inner(), why }
}

async fn copy(
    (mut reader, from): (impl AsyncRead + Unpin, &End),
    (mut writer, to): (impl AsyncWrite + Unpin, &End),
    activity: &Activity,
    memory: Option<&ConnectionMemory>,
) {
    let mut discarded = 0;
    while discarded <= LINGER_BYTES {
        let data = read(&mut reader).await.unwrap_or_else(|error| {
            // Many TLS clients close their half without `close_notify`.
            if error.kind() != io::ErrorKind::UnexpectedEof {
                activity.fail(from, &error);
            }
            Vec::new()
        });
        if data.is_empty() {
            break;
        } else if to.error.get().is_some() {
            // Closing a socket with unread data resets it, which drops what it has not sent yet.
            discarded += data.len();
            continue;
        }
        activity.touch();
        match write(&mut writer, &data, memory).await {
            Ok(()) => drop(to.written.fetch_add(data.len() as u64, Ordering::Relaxed)),
            Err(error) => activity.fail(to, &error),
        }
        activity.touch();
    }
    if to.error.get().is_none()
        && let Err(error) = writer.shutdown().await
    {
        activity.fail(to, &error);
    }
    from.is_drained.store(true, Ordering::Relaxed);
    activity.touch();
    activity.closing.notify_one();
}

/// Returns the next data, which is empty at the end. There is no buffer while this waits, because most pipes are idle.
fn read(reader: &mut (impl AsyncRead + Unpin)) -> impl Future<Output = io::Result<Vec<u8>>> {
    poll_fn(|cx| {
        let mut data = Vec::with_capacity(BUFFER);
        poll_read_buf(Pin::new(&mut *reader), cx, &mut data).map_ok(|_| data)
    })
}

async fn write(
    writer: &mut (impl AsyncWrite + Unpin),
    data: &[u8],
    memory: Option<&ConnectionMemory>,
) -> io::Result<()> {
    let mut writing = pin!(async { writer.write_all(data).await.and(writer.flush().await) });
    if let Some(result) = poll_immediate(&mut writing).await {
        return result;
    }

    // TLS holds an encrypted copy.
    let _waiting = memory.map(|memory| memory.reserve(2 * BUFFER));
    writing.await
}

fn timeout_ms(ends: [&End; 2], idle_ms: u64) -> Option<u64> {
    let drained = ends.into_iter().filter(|end| end.is_drained.load(Ordering::Relaxed));
    let of_ends = drained.map(|end| if end.error.get().is_some() { LINGER_MS } else { HALF_CLOSED_MS });
    of_ends.chain((idle_ms > 0).then_some(idle_ms)).min()
}

/// Returns the timeout that expired, in milliseconds.
async fn idle_timeout(ends: [&End; 2], activity: &Activity, idle_ms: u64) -> u64 {
    loop {
        let Some(timeout_ms) = timeout_ms(ends, idle_ms) else {
            activity.closing.notified().await;
            continue;
        };
        let quiet_ms = clock::now_ms().saturating_sub(activity.last_ms.load(Ordering::Relaxed));
        if quiet_ms >= timeout_ms {
            return timeout_ms;
        }
        let _changed = timeout(Duration::from_millis(timeout_ms - quiet_ms), activity.closing.notified()).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn bytes_are_piped_both_ways_until_both_ends_are_done() {
        let (mut client, near) = tokio::io::duplex(64);
        let (far, mut member) = tokio::io::duplex(64);
        let piping = tokio::spawn(pipe(None, near, far, 0));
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
    async fn a_failed_write_loses_nothing_in_the_other_direction() {
        for is_client_gone in [true, false] {
            let ((client, near), (far, member)) = (tokio::io::duplex(64), tokio::io::duplex(1 << 20));
            let (mut slow, mut gone) = (client, member);
            let piping = tokio::spawn(if is_client_gone { pipe(None, far, near, 0) } else { pipe(None, near, far, 0) });
            gone.write_all(&[1; 100_000]).await.unwrap();
            drop(gone);
            let (mut buffer, mut received) = ([0; 64], 0);
            while let read @ 1.. = slow.read(&mut buffer).await.unwrap() {
                received += read;
                slow.write_all(b"ack").await.unwrap();
            }
            assert_eq!(received, 100_000);
            drop(slow);
            assert!(piping.await.unwrap().why.is_some());
        }
    }

    #[tokio::test]
    async fn an_endless_sender_is_disconnected_when_the_receiver_is_gone() {
        let ((client, near), (far, mut member)) = (tokio::io::duplex(64), tokio::io::duplex(BUFFER));
        drop(client);
        let mut endless = tokio::io::repeat(1);
        let (outcome, sent) = tokio::join!(pipe(None, near, far, 0), tokio::io::copy(&mut endless, &mut member));
        assert!(outcome.why.is_some() && sent.is_err());
    }

    #[test]
    fn the_timeout_shortens_when_an_end_has_closed_and_again_when_it_is_gone() {
        let (end, other) = (End::default(), End::default());
        let timeouts = || [0, 10, 3_600_000].map(|idle_ms| timeout_ms([&end, &other], idle_ms));
        assert_eq!(timeouts(), [None, Some(10), Some(3_600_000)]);
        end.is_drained.store(true, Ordering::Relaxed);
        assert_eq!(timeouts(), [HALF_CLOSED_MS, 10, HALF_CLOSED_MS].map(Some));
        end.error.set(String::new()).unwrap();
        assert_eq!(timeouts(), [LINGER_MS, 10, LINGER_MS].map(Some));
    }

    #[tokio::test]
    async fn an_idle_pipe_times_out() {
        let ((_client, near), (far, _member)) = (tokio::io::duplex(64), tokio::io::duplex(64));
        let PipeOutcome { sent, why, .. } = pipe(None, near, far, 20).await;
        assert_eq!((sent, why.as_deref()), (0, Some("idle timeout after 20 ms")));
    }
}
