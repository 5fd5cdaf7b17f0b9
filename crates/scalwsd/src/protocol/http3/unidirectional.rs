//! Reads the unidirectional streams of a client (RFC 9114 section 6.2, RFC 9204 section 4.2).

use std::collections::HashMap;

use super::control::ControlStream;
use super::error::{Code, Error};
use super::frame::{CONTROL_STREAM, DECODER_STREAM, ENCODER_STREAM, PUSH_STREAM, VarintReader};

/// The only encoder instruction that needs no dynamic table: Set Dynamic Table Capacity to 0.
const SET_CAPACITY_TO_ZERO: u8 = 0x20;

#[derive(Debug, Default)]
struct Stream {
    varint: VarintReader,
    /// The stream type, once it has been read.
    kind: Option<u64>,
}

/// All unidirectional streams of one client.
///
/// Each open stream takes a few bytes, so QUIC's limit on open streams bounds the memory.
#[derive(Debug, Default)]
pub struct UniStreams {
    open: HashMap<u64, Stream>,
    control: ControlStream,
    /// Whether the decoder stream is inside the stream ID of a Stream Cancellation.
    is_inside_cancellation: bool,
}

impl UniStreams {
    /// Consumes the next bytes of a stream. The content of a stream of an unknown type is discarded.
    ///
    /// # Errors
    /// Fails with a connection error if the stream or its content is not allowed.
    pub fn read(&mut self, stream: u64, mut input: &[u8]) -> Result<(), Error> {
        match self.read_type(stream, &mut input)? {
            Some(CONTROL_STREAM) => self.control.read(input),
            Some(ENCODER_STREAM) => read_encoder_instructions(input),
            Some(DECODER_STREAM) => self.read_decoder_instructions(input),
            _ => Ok(()),
        }
    }

    /// Frees the state of a stream that has ended or was reset.
    ///
    /// # Errors
    /// Fails with a connection error for the control stream and the QPACK streams.
    pub fn close(&mut self, stream: u64) -> Result<(), Error> {
        let kind = self.open.remove(&stream).and_then(|closed| closed.kind);
        if kind.is_some_and(is_critical) {
            return Err(Error::Connection(Code::ClosedCriticalStream, "a control or QPACK stream was closed"));
        }
        Ok(())
    }

    /// Returns the type of a stream, and consumes it if the input is at the start of the stream.
    fn read_type(&mut self, id: u64, input: &mut &[u8]) -> Result<Option<u64>, Error> {
        let stream = self.open.entry(id).or_default();
        if stream.kind.is_some() {
            return Ok(stream.kind);
        }
        let Some(kind) = stream.varint.read(input) else {
            return Ok(None);
        };
        stream.kind = Some(kind);

        if kind == PUSH_STREAM {
            return Err(Error::Connection(Code::StreamCreationError, "the client opened a push stream"));
        }
        if is_critical(kind) && self.open.values().filter(|other| other.kind == Some(kind)).count() > 1 {
            return Err(Error::Connection(Code::StreamCreationError, "duplicate control or QPACK stream"));
        }
        Ok(Some(kind))
    }

    /// Skips Stream Cancellations. The other instructions acknowledge a use of the dynamic table (RFC 9204 section 4.4).
    fn read_decoder_instructions(&mut self, input: &[u8]) -> Result<(), Error> {
        for byte in input {
            if self.is_inside_cancellation {
                self.is_inside_cancellation = byte & 0x80 != 0;
            } else if byte >> 6 == 0b01 {
                self.is_inside_cancellation = byte & 0x3f == 0x3f;
            } else {
                return Err(Error::Connection(Code::QpackDecoderStreamError, "there is nothing to acknowledge"));
            }
        }
        Ok(())
    }
}

fn is_critical(kind: u64) -> bool {
    matches!(kind, CONTROL_STREAM | ENCODER_STREAM | DECODER_STREAM)
}

fn read_encoder_instructions(input: &[u8]) -> Result<(), Error> {
    if input.iter().any(|&byte| byte != SET_CAPACITY_TO_ZERO) {
        return Err(Error::Connection(Code::QpackEncoderStreamError, "the dynamic table has capacity 0"));
    }
    Ok(())
}
