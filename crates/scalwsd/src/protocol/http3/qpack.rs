//! Decodes a QPACK field section that refers only to the static table (RFC 9204 section 4.5).

use bytes::{Bytes, BytesMut};
use http::HeaderName;

use super::error::Error;
use super::huffman;
use super::static_table::{ENTRIES, Name};

/// What each field adds to the size of a section, besides its name and value (RFC 9114 section 4.2.2).
const FIELD_OVERHEAD: usize = 32;

/// Reads the fields of one section.
pub(super) struct FieldReader<'a> {
    input: &'a [u8],
    /// The decoded size that the remaining fields may have.
    size_left: usize,
    /// The spare capacity of the one allocation that all literal values share.
    values: BytesMut,
    /// The most recent Huffman-coded string, decoded.
    decoded: Vec<u8>,
}

impl<'a> FieldReader<'a> {
    /// Reads the prefix of a section whose decoded size may be at most `limit` bytes.
    pub(super) fn new(section: &'a [u8], limit: u32) -> Result<Self, Error> {
        let capacity = huffman::max_decoded_length(section.len());
        let mut reader = FieldReader {
            input: section,
            size_left: limit as usize,
            values: BytesMut::with_capacity(capacity),
            decoded: Vec::with_capacity(capacity),
        };

        let required_insert_count = reader.integer(8)?;
        if required_insert_count != 0 {
            return Err(Error::undecodable("the field section requires the dynamic table"));
        }
        if reader.has_bit(7) {
            return Err(Error::undecodable("the field section has a negative Base"));
        }
        reader.integer(7)?;
        Ok(reader)
    }

    /// Returns the next field, or `None` at the end of the section.
    pub(super) fn next(&mut self) -> Result<Option<(Name, Bytes)>, Error> {
        let Some(first) = self.input.first() else {
            return Ok(None);
        };

        let (name, value) = match first >> 4 {
            // An indexed field line.
            0b1100..=0b1111 => {
                let (name, value) = self.static_entry(6)?;
                (name.clone(), Bytes::from_static(value.as_bytes()))
            }
            // A literal field line with a name reference.
            0b0101 | 0b0111 => {
                let (name, _) = self.static_entry(4)?;
                (name.clone(), self.value()?)
            }
            // A literal field line with a literal name.
            0b0010 | 0b0011 => (self.name()?, self.value()?),
            _ => return Err(Error::undecodable("a field refers to the dynamic table")),
        };

        let size = name_length(&name) + value.len() + FIELD_OVERHEAD;
        self.size_left = self.size_left.checked_sub(size).ok_or(Error::HeadTooLarge)?;
        Ok(Some((name, value)))
    }

    fn static_entry(&mut self, prefix_bits: u32) -> Result<&'static (Name, &'static str), Error> {
        let index = self.integer(prefix_bits)?;
        ENTRIES.get(index).ok_or(Error::undecodable("an index is beyond the static table"))
    }

    fn name(&mut self) -> Result<Name, Error> {
        let text = match self.string(3)? {
            Some(plain) => plain,
            None => &self.decoded,
        };
        match text {
            b":authority" => Ok(Name::Authority),
            b":method" => Ok(Name::Method),
            b":path" => Ok(Name::Path),
            b":scheme" => Ok(Name::Scheme),
            b":status" => Ok(Name::Status),
            // This includes `:protocol`, because the proxy does not announce extended CONNECT.
            [b':', ..] => Err(Error::malformed("unknown pseudo-header")),
            _ => HeaderName::from_lowercase(text).map(Name::Regular).or(Err(Error::malformed("invalid field name"))),
        }
    }

    fn value(&mut self) -> Result<Bytes, Error> {
        let text = match self.string(7)? {
            Some(plain) => plain,
            None => &self.decoded,
        };
        self.values.extend_from_slice(text);
        Ok(self.values.split().freeze())
    }

    /// Reads a string literal. Returns `None` if the string was Huffman-coded and is now in `self.decoded`.
    fn string(&mut self, prefix_bits: u32) -> Result<Option<&'a [u8]>, Error> {
        let is_huffman_coded = self.has_bit(prefix_bits);
        let length = self.integer(prefix_bits)?;
        let text =
            self.input.split_off(..length).ok_or(Error::undecodable("the field section ends inside a string"))?;
        if !is_huffman_coded {
            return Ok(Some(text));
        }

        self.decoded.clear();
        huffman::decode(text, &mut self.decoded)?;
        Ok(None)
    }

    /// Reads an integer that starts in the low bits of the next byte (RFC 7541 section 5.1).
    fn integer(&mut self, prefix_bits: u32) -> Result<usize, Error> {
        let prefix_max = (1 << prefix_bits) - 1;
        let mut value = u64::from(self.byte()?) & prefix_max;
        if value < prefix_max {
            return Ok(value as usize);
        }

        // Nine more bytes hold the 62 bits that a decoder must support (RFC 9204 section 4.1.1).
        for position in 0..9 {
            let byte = self.byte()?;
            value += u64::from(byte & 0x7f) << (7 * position);
            if byte & 0x80 == 0 {
                return Ok(usize::try_from(value).unwrap_or(usize::MAX));
            }
        }
        Err(Error::undecodable("an integer is too large"))
    }

    fn byte(&mut self) -> Result<u8, Error> {
        self.input.split_off_first().copied().ok_or(Error::undecodable("the field section ends inside an integer"))
    }

    /// Whether a bit of the next byte is set. Bit 0 is the least significant one.
    fn has_bit(&self, bit: u32) -> bool {
        self.input.first().is_some_and(|byte| byte & (1 << bit) != 0)
    }
}

fn name_length(name: &Name) -> usize {
    match name {
        Name::Authority => ":authority".len(),
        Name::Method => ":method".len(),
        Name::Path => ":path".len(),
        Name::Scheme => ":scheme".len(),
        Name::Status => ":status".len(),
        Name::Regular(name) => name.as_str().len(),
    }
}
