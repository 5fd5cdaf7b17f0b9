//! Encodes the changes in a delta. A put is encoded only when it is sent, so that its body is stored once.

use std::sync::Arc;

use bytes::Bytes;
use prost::{Message, length_delimiter_len};
use proto::v1::{Change, change};
use proxy_api::{Digest, Key};

/// A length-delimited `Change`.
pub(super) enum Encoded {
    Bytes(Bytes),
    Put { key: Key, body: Bytes, secrets: Arc<[Digest]> },
}

pub(super) fn encode_change(change: change::Change) -> Bytes {
    Bytes::from(Change { change: Some(change) }.encode_length_delimited_to_vec())
}

fn write_length(length: usize, write: &mut impl FnMut(&[u8])) {
    let mut buffer = [0; 10];
    prost::encode_length_delimiter(length, &mut &mut buffer[..]).expect("a varint has at most ten bytes");
    write(&buffer[..length_delimiter_len(length)]);
}

/// Writes the tag and length of a field with the wire type `LEN`.
fn write_header(number: u8, length: usize, write: &mut impl FnMut(&[u8])) {
    write(&[(number << 3) | 2]);
    write_length(length, write);
}

fn field_len(length: usize) -> usize {
    1 + length_delimiter_len(length) + length
}

impl Encoded {
    /// Passes the encoding to `write` in parts.
    pub(super) fn write(&self, mut write: impl FnMut(&[u8])) {
        let (key, body, secrets) = match self {
            Encoded::Bytes(bytes) => return write(bytes),
            Encoded::Put { key, body, secrets } => (key, body, secrets),
        };
        let singular = [(1, key.kind.as_bytes()), (2, key.name.as_bytes()), (3, &body[..])];
        let singular = singular.into_iter().filter(|(_, bytes)| !bytes.is_empty());
        let fields = singular.chain(secrets.iter().map(|digest| (4, &digest.0[..])));
        let put_len = fields.clone().map(|(_, bytes)| field_len(bytes.len())).sum();
        write_length(field_len(put_len), &mut write);
        write_header(1, put_len, &mut write);
        for (number, bytes) in fields {
            write_header(number, bytes.len(), &mut write);
            write(bytes);
        }
    }

    /// Returns the length in bytes.
    pub(super) fn len(&self) -> usize {
        let mut length = 0;
        self.write(|part| length += part.len());
        length
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::Put;

    use super::*;

    #[test]
    fn a_put_has_the_same_bytes_as_the_generated_encoder_writes() {
        for (name, length, secrets) in [("", 0, 0), ("a", 100, 1), ("b", 127, 0), ("c", 128, 2), ("d", 20_000, 9)] {
            let body = Bytes::from(vec![b'x'; length]);
            let secrets: Arc<[Digest]> = (0..secrets).map(|number| Digest::of(&[number])).collect();
            let digests = secrets.iter().map(|digest| Bytes::copy_from_slice(&digest.0)).collect();
            let put = Put { kind: "pool".to_owned(), name: name.to_owned(), body: body.clone(), secrets: digests };
            let (encoded, mut bytes) = (Encoded::Put { key: Key::new("pool", name), body, secrets }, Vec::new());
            encoded.write(|part| bytes.extend(part));
            assert_eq!(bytes, encode_change(change::Change::Put(put)));
            assert_eq!(encoded.len(), bytes.len());
        }
    }
}
