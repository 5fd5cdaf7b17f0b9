//! Variable-length integers (RFC 9000 section 16), frame headers and the identifiers of HTTP/3.

pub(super) const DATA: u64 = 0x00;
pub(super) const HEADERS: u64 = 0x01;
pub(super) const CANCEL_PUSH: u64 = 0x03;
pub(super) const SETTINGS: u64 = 0x04;
pub(super) const GOAWAY: u64 = 0x07;
pub(super) const MAX_PUSH_ID: u64 = 0x0d;

pub(super) const CONTROL_STREAM: u64 = 0x00;
pub(super) const PUSH_STREAM: u64 = 0x01;
pub(super) const ENCODER_STREAM: u64 = 0x02;
pub(super) const DECODER_STREAM: u64 = 0x03;

/// Whether HTTP/3 defines a frame type or reserves it because HTTP/2 uses it (RFC 9114 section 11.2.1).
///
/// Frames of all other types are skipped.
pub(super) fn is_known(kind: u64) -> bool {
    matches!(kind, 0x00..=0x09 | MAX_PUSH_ID)
}

/// Reads variable-length integers that may be split over several inputs.
#[derive(Debug, Default)]
pub(super) struct VarintReader {
    value: u64,
    missing_bytes: u8,
}

impl VarintReader {
    /// Consumes input up to the end of the next integer.
    pub(super) fn read(&mut self, input: &mut &[u8]) -> Option<u64> {
        loop {
            let byte = *input.split_off_first()?;
            if self.missing_bytes == 0 {
                self.missing_bytes = 1 << (byte >> 6);
                self.value = u64::from(byte & 0x3f);
            } else {
                self.value = (self.value << 8) | u64::from(byte);
            }

            self.missing_bytes -= 1;
            if self.missing_bytes == 0 {
                return Some(self.value);
            }
        }
    }

    pub(super) fn is_inside_integer(&self) -> bool {
        self.missing_bytes > 0
    }
}

/// Splits a stream into frame headers and pieces of payload. It buffers no payload.
#[derive(Debug, Default)]
pub(super) struct FrameReader {
    varint: VarintReader,
    /// The type of a frame whose length is still being read.
    kind: Option<u64>,
    payload_left: u64,
}

impl FrameReader {
    /// Consumes input up to the end of a frame header, and returns the frame's type and length.
    pub(super) fn header(&mut self, input: &mut &[u8]) -> Option<(u64, u64)> {
        if self.kind.is_none() {
            self.kind = Some(self.varint.read(input)?);
        }
        self.payload_left = self.varint.read(input)?;
        Some((self.kind.take()?, self.payload_left))
    }

    /// Consumes and returns the part of the input that belongs to the current payload.
    pub(super) fn payload<'a>(&mut self, input: &mut &'a [u8]) -> &'a [u8] {
        let length = self.payload_left.min(input.len() as u64);
        self.payload_left -= length;

        let (piece, rest) = input.split_at(length as usize);
        *input = rest;
        piece
    }

    pub(super) fn payload_left(&self) -> u64 {
        self.payload_left
    }

    pub(super) fn is_inside_frame(&self) -> bool {
        self.varint.is_inside_integer() || self.kind.is_some() || self.payload_left > 0
    }
}

/// Appends the shortest encoding of a value, which must be less than 2^62.
pub(super) fn write_varint(out: &mut Vec<u8>, value: u64) {
    match value {
        0..0x40 => out.push(value as u8),
        0x40..0x4000 => out.extend_from_slice(&(value as u16 | 0x4000).to_be_bytes()),
        0x4000..0x4000_0000 => out.extend_from_slice(&(value as u32 | 0x8000_0000).to_be_bytes()),
        _ => out.extend_from_slice(&(value | 0xc000_0000_0000_0000).to_be_bytes()),
    }
}
