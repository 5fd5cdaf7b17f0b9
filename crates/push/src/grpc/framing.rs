//! Encodes and decodes the length-prefixed messages of a gRPC stream ("gRPC over HTTP2", Length-Prefixed-Message).

use bytes::Bytes;
use prost::Message;
use zeroize::Zeroizing;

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

/// A message is compressed, malformed or too long.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct InvalidMessage;

/// Reassembles messages from DATA frames. It holds no memory between messages.
pub(super) struct Decoder {
    /// The maximum length of a message in bytes.
    limit: usize,
    /// The rest of the latest frame.
    frame: Bytes,
    /// Its original size, all of which stays allocated until the rest is decoded.
    frame_size: usize,
    /// The start of a message that spans frames. It may contain a private key.
    partial: Zeroizing<Vec<u8>>,
}

impl Decoder {
    pub(super) fn new(limit: usize) -> Decoder {
        Decoder { limit, frame: Bytes::new(), frame_size: 0, partial: Zeroizing::default() }
    }

    /// Adds a frame. Call this only after [`Decoder::decode`] has returned `None`.
    pub(super) fn push(&mut self, frame: Bytes) {
        self.frame_size = frame.len();
        self.frame = frame;
    }

    /// Returns the number of bytes that are kept for later messages.
    #[cfg(feature = "server")]
    pub(super) fn buffered(&self) -> usize {
        let frame = if self.frame.is_empty() { 0 } else { self.frame_size };
        frame + self.partial.capacity()
    }

    /// Returns the next message, or `None` if it is incomplete.
    pub(super) fn decode<M: Message + Default>(&mut self) -> Result<Option<M>, InvalidMessage> {
        self.next_complete()?.map(|bytes| M::decode(bytes.slice(PREFIX..)).map_err(|_| InvalidMessage)).transpose()
    }

    fn next_complete(&mut self) -> Result<Option<Bytes>, InvalidMessage> {
        if self.partial.is_empty()
            && let Some(len) = prefixed_len(&self.frame, self.limit)?.filter(|len| *len <= self.frame.len())
        {
            return Ok(Some(self.frame.split_to(len)));
        }
        loop {
            let missing = prefixed_len(&self.partial, self.limit)?.unwrap_or(PREFIX) - self.partial.len();
            if missing == 0 {
                return Ok(Some(Bytes::from_owner(std::mem::take(&mut self.partial))));
            }
            if self.frame.is_empty() {
                return Ok(None);
            }
            // Growing later would leave a copy behind.
            self.partial.reserve_exact(missing);
            self.partial.extend_from_slice(&self.frame.split_to(missing.min(self.frame.len())));
        }
    }
}

impl std::fmt::Debug for Decoder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Decoder").finish_non_exhaustive()
    }
}

/// Returns the length of the first message including its prefix, or `None` if the prefix is incomplete.
fn prefixed_len(bytes: &[u8], limit: usize) -> Result<Option<usize>, InvalidMessage> {
    let Some([compressed, len @ ..]) = bytes.first_chunk::<PREFIX>() else { return Ok(None) };
    let len = u32::from_be_bytes(*len) as usize;
    if *compressed != 0 || len > limit { Err(InvalidMessage) } else { Ok(Some(PREFIX + len)) }
}

#[cfg(test)]
mod tests {
    use proto::v1::MembersAck;

    use super::*;

    #[test]
    fn messages_are_reassembled_from_frames_of_any_size() {
        let sent = [0, 1, 300, u64::MAX].map(|seq| MembersAck { seq });
        let mut bytes = Vec::new();
        for ack in sent.iter() {
            _ = encode(ack, &mut bytes)
        }
        for size in 1..=bytes.len() {
            let (mut decoder, mut received) = (Decoder::new(16), Vec::new());
            for frame in bytes.chunks(size) {
                decoder.push(Bytes::copy_from_slice(frame));
                received.extend(std::iter::from_fn(|| decoder.decode::<MembersAck>().unwrap()));
            }
            assert_eq!((&received[..], decoder.partial.capacity()), (&sent[..], 0), "frames of {size} bytes");
        }
    }

    #[test]
    fn compressed_oversized_and_malformed_messages_are_errors() {
        for bytes in [&[1, 0, 0, 0, 0][..], &[0, 0, 0, 0, 17], &[0, 0, 0, 0, 1, 0xff]] {
            let mut decoder = Decoder::new(16);
            decoder.push(Bytes::copy_from_slice(bytes));
            assert_eq!(decoder.decode::<MembersAck>(), Err(InvalidMessage), "{bytes:?}");
        }
    }
}
