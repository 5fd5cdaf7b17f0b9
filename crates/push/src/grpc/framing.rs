//! Encodes and decodes the length-prefixed messages of a gRPC stream ("gRPC over HTTP2", Length-Prefixed-Message).

use bytes::{Buf, BytesMut};
use prost::Message;

use crate::limits;

/// The compression flag and the big-endian length.
const PREFIX: usize = 5;

/// Appends a message and returns its length without the prefix.
pub(super) fn encode(message: &impl Message, into: &mut Vec<u8>) -> usize {
    let len = message.encoded_len();
    into.reserve(PREFIX + len);
    into.push(0);
    into.extend_from_slice(&u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes());
    // A `Vec` grows as needed, so this cannot fail.
    let _ = message.encode(into);
    len
}

/// A message is compressed, malformed or longer than [`limits::MESSAGE`].
#[derive(Debug, PartialEq, Eq)]
pub(super) struct InvalidMessage;

/// Reassembles messages from DATA frames. It holds no memory between messages.
#[derive(Debug, Default)]
pub(super) struct Decoder(BytesMut);

impl Decoder {
    pub(super) fn push(&mut self, data: &[u8]) {
        self.0.extend_from_slice(data);
    }

    /// Returns the next message, or `None` if it is incomplete.
    pub(super) fn decode<M: Message + Default>(&mut self) -> Result<Option<M>, InvalidMessage> {
        let Some(([compressed, len @ ..], rest)) = self.0.split_first_chunk::<PREFIX>() else { return Ok(None) };
        let len = u32::from_be_bytes(*len) as usize;
        if *compressed != 0 || len > limits::MESSAGE {
            return Err(InvalidMessage);
        }
        let Some(encoded) = rest.get(..len) else { return Ok(None) };
        let message = M::decode(encoded).map_err(|_| InvalidMessage)?;
        self.0.advance(PREFIX + len);
        if self.0.is_empty() {
            self.0 = BytesMut::new();
        }
        Ok(Some(message))
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::MembersAck;

    use super::*;

    #[test]
    fn messages_are_reassembled_from_frames_of_any_size() {
        let sent = [0, 1, 300, u64::MAX].map(|seq| MembersAck { seq });
        let mut bytes = Vec::new();
        sent.iter().for_each(|ack| _ = encode(ack, &mut bytes));
        for size in 1..=bytes.len() {
            let (mut decoder, mut received) = (Decoder::default(), Vec::new());
            for frame in bytes.chunks(size) {
                decoder.push(frame);
                received.extend(std::iter::from_fn(|| decoder.decode::<MembersAck>().unwrap()));
            }
            assert_eq!((&received[..], decoder.0.capacity()), (&sent[..], 0), "frames of {size} bytes");
        }
    }

    #[test]
    fn compressed_oversized_and_malformed_messages_are_errors() {
        for bytes in [&[1, 0, 0, 0, 0][..], &[0, 0, 0x80, 0, 1], &[0, 0, 0, 0, 1, 0xff]] {
            let mut decoder = Decoder::default();
            decoder.push(bytes);
            assert_eq!(decoder.decode::<MembersAck>(), Err(InvalidMessage), "{bytes:?}");
        }
    }
}
