//! Validates a client's control stream (RFC 9114 sections 6.2.1 and 7.2).
//!
//! No value is used: the proxy never pushes, and encodes fields without the dynamic table.

use super::error::{Code, Error};
use super::frame::{self, CANCEL_PUSH, FrameReader, GOAWAY, MAX_PUSH_ID, SETTINGS, VarintReader};

/// Reads the frames of a control stream without buffering them.
#[derive(Debug, Default)]
pub(super) struct ControlStream {
    frames: FrameReader,
    /// The type of the most recent frame, or `None` before the first frame.
    kind: Option<u64>,
    varint: VarintReader,
    /// The number of integers that were read from the current payload.
    integers: u64,
    /// One bit for each received setting identifier below 64, which includes all that RFC 9114 and RFC 9204 define.
    seen_settings: u64,
    goaway_id: Option<u64>,
    max_push_id: u64,
}

impl ControlStream {
    pub(super) fn read(&mut self, mut input: &[u8]) -> Result<(), Error> {
        while !input.is_empty() {
            if self.frames.payload_left() == 0 {
                let Some((kind, _)) = self.frames.header(&mut input) else {
                    break;
                };
                self.start_frame(kind)?;
            }

            let piece = self.frames.payload(&mut input);
            if self.kind.is_some_and(frame::is_known) {
                self.read_payload(piece)?;
            }
        }
        Ok(())
    }

    fn start_frame(&mut self, kind: u64) -> Result<(), Error> {
        if self.kind.is_none() {
            if kind != SETTINGS {
                return Err(Error::Connection(Code::MissingSettings, "the first control frame is not SETTINGS"));
            }
        } else if kind == CANCEL_PUSH {
            return Err(Error::Connection(Code::IdError, "CANCEL_PUSH names a push that was not promised"));
        } else if frame::is_known(kind) && kind != GOAWAY && kind != MAX_PUSH_ID {
            return Err(Error::unexpected("the frame type is not allowed after SETTINGS on the control stream"));
        }

        self.kind = Some(kind);
        self.integers = 0;
        Ok(())
    }

    /// SETTINGS consists of pairs of integers. GOAWAY and MAX_PUSH_ID consist of one integer.
    fn read_payload(&mut self, mut piece: &[u8]) -> Result<(), Error> {
        const INVALID_LENGTH: Error = Error::Connection(Code::FrameError, "a control frame has an invalid length");
        let is_settings = self.kind == Some(SETTINGS);

        while let Some(integer) = self.varint.read(&mut piece) {
            if is_settings {
                if self.integers.is_multiple_of(2) {
                    self.record_setting(integer)?;
                }
            } else if piece.is_empty() && self.frames.payload_left() == 0 {
                self.record_push_id(integer)?;
            } else {
                return Err(INVALID_LENGTH);
            }
            self.integers += 1;
        }
        if self.frames.payload_left() > 0 {
            return Ok(());
        }

        let lacks_integer = if is_settings { !self.integers.is_multiple_of(2) } else { self.integers == 0 };
        if lacks_integer || self.varint.is_inside_integer() {
            return Err(INVALID_LENGTH);
        }
        Ok(())
    }

    fn record_setting(&mut self, identifier: u64) -> Result<(), Error> {
        if matches!(identifier, 0x00 | 0x02..=0x05) {
            return Err(Error::Connection(Code::SettingsError, "a setting is reserved for HTTP/2"));
        }
        if identifier >= 64 {
            return Ok(());
        }

        let bit = 1 << identifier;
        if self.seen_settings & bit != 0 {
            return Err(Error::Connection(Code::SettingsError, "duplicate setting"));
        }
        self.seen_settings |= bit;
        Ok(())
    }

    fn record_push_id(&mut self, push_id: u64) -> Result<(), Error> {
        if self.kind == Some(GOAWAY) {
            if self.goaway_id.is_some_and(|earlier| push_id > earlier) {
                return Err(Error::Connection(Code::IdError, "GOAWAY increases its push ID"));
            }
            self.goaway_id = Some(push_id);
        } else {
            if push_id < self.max_push_id {
                return Err(Error::Connection(Code::IdError, "MAX_PUSH_ID decreases its push ID"));
            }
            self.max_push_id = push_id;
        }
        Ok(())
    }
}
