//! Serves the unidirectional streams of an HTTP/3 connection: reads the client's, and sends SETTINGS and GOAWAY.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Sleep, sleep};

use crate::clock;
use crate::protocol::http3::{Code, Error, UniStreams, encode};
use crate::protocol::quic::{RecvStream, SendStream, SharedConnection};

/// The time after each GOAWAY for the requests that the client has sent before it knew.
const GOAWAY_GRACE: Duration = Duration::from_secs(1);
/// The largest ID of a request stream (RFC 9114 section 5.2).
const LAST_STREAM_ID: u64 = (1 << 62) - 4;

/// The steps of a graceful shutdown.
enum Phase {
    Open,
    /// The first GOAWAY has asked for no more requests. Those that are under way are still served.
    Announced(Pin<Box<Sleep>>),
    /// The second GOAWAY has named the first request that is not served, so that the client can safely repeat it.
    Rejecting(Pin<Box<Sleep>>),
}

/// The proxy's control stream.
pub(super) struct ControlStream {
    stream: SendStream,
    unwritten: Bytes,
    phase: Phase,
}

impl ControlStream {
    /// Opens the stream and queues the SETTINGS. Returns `None` if the client allows no stream.
    pub(super) fn open(connection: &SharedConnection, head_limit: u32) -> Option<ControlStream> {
        let mut preface = Vec::new();
        encode::control_preface(&mut preface, head_limit);
        Some(ControlStream { stream: connection.open()?, unwritten: preface.into(), phase: Phase::Open })
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        !matches!(self.phase, Phase::Open)
    }

    pub(super) fn rejects_requests(&self) -> bool {
        matches!(self.phase, Phase::Rejecting(_))
    }

    pub(super) fn begin_shutdown(&mut self) {
        self.queue_goaway(LAST_STREAM_ID);
        self.phase = Phase::Announced(Box::pin(sleep(GOAWAY_GRACE)));
    }

    /// Writes what is queued and advances a shutdown. It is ready once the connection may close after its responses.
    pub(super) fn poll_shutdown(&mut self, cx: &mut Context<'_>, next_stream_id: u64) -> Poll<()> {
        if let Phase::Announced(grace) = &mut self.phase
            && clock::has_expired(grace.as_mut(), cx)
        {
            self.queue_goaway(next_stream_id);
            self.phase = Phase::Rejecting(Box::pin(sleep(GOAWAY_GRACE)));
        }

        // A client that does not read this stream only misses the GOAWAY.
        while !self.unwritten.is_empty() {
            let Poll::Ready(Ok(())) = self.stream.poll_write(cx, &mut self.unwritten) else { break };
        }

        let Phase::Rejecting(grace) = &mut self.phase else { return Poll::Pending };
        if clock::has_expired(grace.as_mut(), cx) { Poll::Ready(()) } else { Poll::Pending }
    }

    fn queue_goaway(&mut self, stream_id: u64) {
        let mut frames = self.unwritten.to_vec();
        encode::goaway(&mut frames, stream_id);
        self.unwritten = frames.into();
    }
}

/// Reads a unidirectional stream of the client to its end. Closes the connection if the stream violates the protocol.
pub(super) async fn read(mut stream: RecvStream, decoder: &Mutex<UniStreams>) {
    let result = decode(&mut stream, decoder).await;
    match result {
        Ok(()) => {}
        Err(Error::Connection(code, why) | Error::Stream(code, why)) => stream.connection().close(code, why),
        Err(Error::HeadTooLarge) => stream.connection().close(Code::ExcessiveLoad, "a frame is too large"),
    }
}

async fn decode(stream: &mut RecvStream, decoder: &Mutex<UniStreams>) -> Result<(), Error> {
    let id = stream.id().into();
    while let Ok(Some(bytes)) = poll_fn(|cx| stream.poll_read(cx)).await {
        decoder.lock().read(id, &bytes)?;
    }
    decoder.lock().close(id)
}
