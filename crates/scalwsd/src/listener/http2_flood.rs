//! Detects HTTP/2 clients that send control frames out of proportion to what they request (RFC 9113 section 10.5).
//!
//! h2 handles these frames internally, so they are counted by following the frame headers in the input.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::budget::{Budget, Overload};
use crate::clock;

/// The control frames that a connection may send at first, and for each second of its age.
const INITIAL_FRAMES: u64 = 1_000;
const FRAMES_PER_SECOND: u64 = 10;
/// For each response head and each part of a body. A gRPC client may follow one with a PING, a WINDOW_UPDATE for the
/// stream and the connection, and a RST_STREAM.
const FRAMES_PER_RESPONSE_FRAME: u64 = 4;
/// One more for this many bytes of a body, for clients with a small window.
const BYTES_PER_FRAME: u64 = 128;

// RFC 9113 sections 3.4, 4.1 and 6.
const PREFACE_BYTES: usize = 24;
const HEADER_BYTES: usize = 9;
const DATA: u8 = 0x0;
const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;
const END_HEADERS: u8 = 0x4;

/// The control frames that the responses of a connection justify.
#[derive(Debug, Default)]
pub(super) struct Allowance(AtomicU64);

impl Allowance {
    /// Accounts for a response head, or for `bytes` of a body.
    pub(super) fn add_response_frame(&self, bytes: usize) {
        self.0.fetch_add(FRAMES_PER_RESPONSE_FRAME + bytes as u64 / BYTES_PER_FRAME, Ordering::Relaxed);
    }
}

/// Follows the frames that a client sends.
#[derive(Debug)]
pub(super) struct FloodDetector {
    budget: Arc<Budget>,
    allowance: Arc<Allowance>,
    opened_ms: u64,
    control_frames: u64,
    /// The bytes before the next frame header.
    skip: usize,
    header: [u8; HEADER_BYTES],
    header_length: usize,
    is_in_field_block: bool,
}

impl FloodDetector {
    pub(super) fn new(budget: Arc<Budget>, allowance: Arc<Allowance>) -> FloodDetector {
        FloodDetector {
            budget,
            allowance,
            opened_ms: clock::now_ms(),
            control_frames: 0,
            skip: PREFACE_BYTES,
            header: [0; HEADER_BYTES],
            header_length: 0,
            is_in_field_block: false,
        }
    }

    /// Returns whether h2 may hold the decoded fields of a head whose last frame has not arrived.
    pub(super) fn is_in_field_block(&self) -> bool {
        self.is_in_field_block
    }

    /// Takes the next bytes of the connection.
    ///
    /// # Errors
    /// Fails if the client has exceeded its allowance.
    pub(super) fn inspect(&mut self, mut input: &[u8]) -> std::io::Result<()> {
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
            }
        }
        let excess = self.control_frames.saturating_sub(INITIAL_FRAMES + self.allowance.0.load(Ordering::Relaxed));
        if excess > 0 && excess > (clock::now_ms() - self.opened_ms) / 1_000 * FRAMES_PER_SECOND {
            self.budget.count(Overload::Http2Flood);
            return Err(std::io::Error::other("the client sent too many HTTP/2 control frames"));
        }
        Ok(())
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
