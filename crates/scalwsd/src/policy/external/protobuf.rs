//! Reads and writes the Protocol Buffers wire format. `scalwsd` links no gRPC library, and needs only two messages.

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const LENGTH_DELIMITED: u64 = 2;
const FIXED_32: u64 = 5;

/// A message that is being encoded.
#[derive(Default)]
pub(super) struct Writer(Vec<u8>);

impl Writer {
    pub(super) fn integer(self, field: u64, value: u64) -> Writer {
        self.varint(field << 3 | VARINT).varint(value)
    }

    /// Appends a string, bytes or a nested message.
    pub(super) fn bytes(self, field: u64, value: impl AsRef<[u8]>) -> Writer {
        let mut writer = self.varint(field << 3 | LENGTH_DELIMITED).varint(value.as_ref().len() as u64);
        writer.0.extend_from_slice(value.as_ref());
        writer
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.0
    }

    fn varint(mut self, mut value: u64) -> Writer {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
        self
    }
}

impl AsRef<[u8]> for Writer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// The fields of a decoded message, by number. Fixed-width fields are skipped.
#[derive(Default)]
pub(super) struct Fields<'a> {
    integers: Vec<(u64, u64)>,
    bytes: Vec<(u64, &'a [u8])>,
}

impl<'a> Fields<'a> {
    /// Returns `None` if the message is malformed.
    pub(super) fn decode(mut input: &'a [u8]) -> Option<Fields<'a>> {
        let mut fields = Fields::default();
        while !input.is_empty() {
            let tag = varint(&mut input)?;
            match tag & 7 {
                VARINT => fields.integers.push((tag >> 3, varint(&mut input)?)),
                LENGTH_DELIMITED => {
                    let length = usize::try_from(varint(&mut input)?).ok()?;
                    fields.bytes.push((tag >> 3, input.split_off(..length)?));
                }
                FIXED_64 => input = input.get(8..)?,
                FIXED_32 => input = input.get(4..)?,
                _ => return None,
            }
        }
        Some(fields)
    }

    /// Returns the last value of an integer field, or 0.
    pub(super) fn integer(&self, field: u64) -> u64 {
        self.integers.iter().rfind(|(number, _)| *number == field).map_or(0, |(_, value)| *value)
    }

    pub(super) fn repeated(&self, field: u64) -> impl Iterator<Item = &'a [u8]> {
        self.bytes.iter().filter(move |(number, _)| *number == field).map(|(_, value)| *value)
    }

    pub(super) fn bytes(&self, field: u64) -> Option<&'a [u8]> {
        self.repeated(field).last()
    }

    /// Decodes a nested message, which is empty if it is absent. Returns `None` if it is malformed.
    pub(super) fn message(&self, field: u64) -> Option<Fields<'a>> {
        // Several occurrences are merged.
        self.repeated(field).try_fold(Fields::default(), |mut all, part| {
            let part = Fields::decode(part)?;
            all.integers.extend(part.integers);
            all.bytes.extend(part.bytes);
            Some(all)
        })
    }
}

fn varint(input: &mut &[u8]) -> Option<u64> {
    let length = input.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    Some(input.split_off(..length)?.iter().rfold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wire_format_is_that_of_the_specification() {
        let encoded = b"\x08\x96\x01\x12\x07testing";
        assert_eq!(Writer::default().integer(1, 150).bytes(2, "testing").finish(), encoded);
        let fields = Fields::decode(encoded).unwrap();
        assert_eq!((fields.integer(1), fields.bytes(2), fields.integer(3)), (150, Some(&b"testing"[..]), 0));
    }

    #[test]
    fn malformed_messages_are_rejected() {
        let huge_length = b"\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01";
        for input in [&b"\x08"[..], b"\x08\x96", b"\x12\x07test", b"\x0b", b"\x09abc", huge_length, &[0x80; 12]] {
            assert!(Fields::decode(input).is_none(), "{input:?}");
        }
    }
}
