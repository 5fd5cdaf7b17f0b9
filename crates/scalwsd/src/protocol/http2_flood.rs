//! Detects HTTP/2 peers that send control frames out of proportion to what they receive (RFC 9113 section 10.5).
//!
//! h2 handles these frames internally, so they are counted by following the frame headers in the input.

use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, ReadBuf};

use crate::budget::{Budget, ConnectionMemory, Cost, Overload, Reservation, poll_turn};
use crate::clock;

/// The control frames that a connection may send at first, and for each second of its age.
const INITIAL_FRAMES: u64 = 1_000;
const FRAMES_PER_SECOND: u64 = 10;
/// For each head and each part of a body. A gRPC peer may follow one with a PING, a WINDOW_UPDATE for the stream and
/// the connection, and a RST_STREAM.
const FRAMES_PER_SENT_FRAME: u64 = 4;
/// One more for this many bytes of a body, for peers with a small window.
const BYTES_PER_FRAME: u64 = 128;
/// The HEADERS frames of one response. h2 queues any number of interim responses.
const HEADS_PER_RESPONSE: u64 = 16;

// RFC 9113 sections 3.4, 4.1 and 6.
const PREFACE_BYTES: usize = 24;
const HEADER_BYTES: usize = 9;
const DATA: u8 = 0x0;
const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;
const END_HEADERS: u8 = 0x4;

/// The frames that the proxy's messages on a connection justify.
#[derive(Debug, Default)]
pub(crate) struct Allowance {
    control_frames: AtomicU64,
    /// The HEADERS frames that a member has sent since the last request.
    used_heads: AtomicU64,
}

impl Allowance {
    /// Accounts for a response head, or for `bytes` of a body.
    pub(crate) fn add_frame(&self, bytes: usize) {
        self.control_frames.fetch_add(FRAMES_PER_SENT_FRAME + bytes as u64 / BYTES_PER_FRAME, Ordering::Relaxed);
    }

    /// Accounts for a request head. A connection to a member carries one request at a time.
    pub(crate) fn add_request(&self) {
        self.add_frame(0);
        self.used_heads.store(0, Ordering::Relaxed);
    }
}

/// Follows the frames that a peer sends.
#[derive(Debug)]
pub(crate) struct FloodDetector {
    budget: Arc<Budget>,
    allowance: Arc<Allowance>,
    is_member: bool,
    opened_ms: u64,
    control_frames: u64,
    /// The bytes before the next frame header.
    skip: usize,
    header: [u8; HEADER_BYTES],
    header_length: usize,
    is_in_field_block: bool,
}

impl FloodDetector {
    /// Creates a detector for a client.
    pub(crate) fn new(budget: Arc<Budget>, allowance: Arc<Allowance>) -> FloodDetector {
        FloodDetector {
            budget,
            allowance,
            is_member: false,
            opened_ms: clock::now_ms(),
            control_frames: 0,
            skip: PREFACE_BYTES,
            header: [0; HEADER_BYTES],
            header_length: 0,
            is_in_field_block: false,
        }
    }

    /// Creates a detector for a member.
    pub(crate) fn for_member(budget: Arc<Budget>, allowance: Arc<Allowance>) -> FloodDetector {
        FloodDetector { is_member: true, skip: 0, ..FloodDetector::new(budget, allowance) }
    }

    /// Returns whether h2 may hold the decoded fields of a head whose last frame has not arrived.
    pub(crate) fn is_in_field_block(&self) -> bool {
        self.is_in_field_block
    }

    /// Takes the next bytes of the connection.
    ///
    /// # Errors
    /// Fails if the peer has exceeded its allowance.
    pub(crate) fn inspect(&mut self, mut input: &[u8]) -> std::io::Result<()> {
        loop {
            let skipped = self.skip.min(input.len());
            self.skip -= skipped;
            if self.skip == 0 && self.header_length == 0 && matches!(self.header[3], HEADERS | CONTINUATION) {
                self.is_in_field_block = self.header[4] & END_HEADERS == 0;
            }
            let Some((byte, rest)) = input[skipped..].split_first() else { break };
            input = rest;
            self.header[self.header_length] = *byte;
            self.header_length = (self.header_length + 1) % HEADER_BYTES;
            if self.header_length == 0 {
                let [high, middle, low, kind, ..] = self.header;
                self.skip = u32::from_be_bytes([0, high, middle, low]) as usize;
                // h2 limits empty DATA frames, CONTINUATION frames and refused streams.
                self.control_frames += u64::from(!matches!(kind, DATA | HEADERS | CONTINUATION));
                if self.is_member && kind == HEADERS {
                    self.allowance.used_heads.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
        let allowed = INITIAL_FRAMES + self.allowance.control_frames.load(Ordering::Relaxed);
        let excess = self.control_frames.saturating_sub(allowed);
        let is_flood = excess > 0 && excess > (clock::now_ms() - self.opened_ms) / 1_000 * FRAMES_PER_SECOND;
        if is_flood || self.allowance.used_heads.load(Ordering::Relaxed) > HEADS_PER_RESPONSE {
            self.budget.count(Overload::Http2Flood);
            return Err(std::io::Error::other("the peer sent too many HTTP/2 control frames or interim responses"));
        }
        Ok(())
    }
}

/// The memory of a member's incomplete head. It belongs to the user of the connection, so that an eviction frees it.
pub(crate) type PartialHead = Mutex<Option<Reservation>>;

/// The input from a member, which fails during a flood, and if nobody waits for an incomplete head.
pub(crate) struct MemberInput<R> {
    pub(crate) reader: R,
    pub(crate) detector: FloodDetector,
    pub(crate) memory: ConnectionMemory,
    pub(crate) partial_head: Weak<PartialHead>,
    pub(crate) head_bytes: u32,
}

impl<R: AsyncRead + Unpin> AsyncRead for MemberInput<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let was_in_field_block = self.detector.is_in_field_block;
        if was_in_field_block && self.partial_head.strong_count() == 0 {
            return Poll::Ready(Err(std::io::ErrorKind::ConnectionAborted.into()));
        }
        ready!(poll_turn(cx));
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.reader).poll_read(cx, buffer))?;
        self.detector.inspect(&buffer.filled()[before..])?;
        if self.detector.is_in_field_block != was_in_field_block
            && let Some(partial_head) = self.partial_head.upgrade()
        {
            let bytes = Cost::HEAD_EXPANSION * self.head_bytes as usize;
            let reservation = self.detector.is_in_field_block.then(|| self.memory.reserve(bytes));
            *partial_head.lock() = reservation;
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::Limits;

    #[test]
    fn frames_are_followed_however_the_input_is_split() {
        let frame = |kind, flags, length: u16| {
            // The payload looks like PING frames.
            [&[0][..], &length.to_be_bytes(), &[kind, flags, 0, 0, 0, 1], &vec![6; length.into()]].concat()
        };
        let open = [vec![6; PREFACE_BYTES], frame(4, 0, 0), frame(DATA, 0, 300), frame(6, 0, 8), frame(HEADERS, 0, 5)];
        let last = frame(CONTINUATION, END_HEADERS, 20);
        for size in 1..400 {
            let mut detector = FloodDetector::new(Budget::new(Limits::new(0, 0), Arc::default()), Arc::default());
            for part in [&open.concat(), &last[..last.len() - 1]].concat().chunks(size) {
                detector.inspect(part).unwrap();
            }
            assert!(detector.is_in_field_block());
            detector.inspect(&[6]).unwrap();
            assert_eq!((detector.control_frames, detector.is_in_field_block()), (2, false));
        }
    }
}
