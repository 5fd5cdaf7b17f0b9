//! Decodes the Huffman code of RFC 7541 section 5.2.
//!
//! Only the table comes from `httlib_huffman`. Its decoder accepts invalid padding, and takes almost twice as long.

use std::sync::LazyLock;

use httlib_huffman::table::ENCODE_TABLE;

use super::error::Error;

const INVALID: Error = Error::undecodable("a string has an invalid Huffman code");

#[derive(Clone, Copy)]
struct Symbol {
    /// The code, in the most significant bits.
    code: u64,
    code_bits: u32,
    /// `None` for EOS, which no string may contain.
    byte: Option<u8>,
}

struct Table {
    /// All symbols, in the order of their codes.
    sorted: Vec<Symbol>,
    /// The symbol that each byte starts with. It is correct if its code has at most 8 bits, as the common ones do.
    by_first_byte: [Symbol; 256],
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let mut sorted = Vec::new();
    for (index, &(code_bits, code)) in ENCODE_TABLE.iter().enumerate() {
        let code_bits = u32::from(code_bits);
        sorted.push(Symbol { code: u64::from(code) << (64 - code_bits), code_bits, byte: u8::try_from(index).ok() });
    }
    sorted.sort_by_key(|symbol| symbol.code);

    let by_first_byte = std::array::from_fn(|byte| search(&sorted, (byte as u64) << 56));
    Table { sorted, by_first_byte }
});

/// Appends the decoded string to `decoded`.
pub(super) fn decode(mut encoded: &[u8], decoded: &mut Vec<u8>) -> Result<(), Error> {
    let table = &*TABLE;
    // The next bits of the string, starting at the most significant bit.
    let mut window = 0u64;
    let mut window_bits = 0;

    loop {
        while window_bits <= 56
            && let Some(&byte) = encoded.split_off_first()
        {
            window |= u64::from(byte) << (56 - window_bits);
            window_bits += 8;
        }

        let mut symbol = table.by_first_byte[(window >> 56) as usize];
        if symbol.code_bits > 8 {
            symbol = search(&table.sorted, window);
        }
        if symbol.code_bits > window_bits {
            break;
        }

        decoded.push(symbol.byte.ok_or(INVALID)?);
        window <<= symbol.code_bits;
        window_bits -= symbol.code_bits;
    }

    // The rest is padding: at most 7 bits, which are all 1.
    if window_bits > 7 || window.leading_ones() != window_bits {
        return Err(INVALID);
    }
    Ok(())
}

/// The shortest code has 5 bits.
pub(super) fn max_decoded_length(encoded_length: usize) -> usize {
    encoded_length * 8 / 5
}

/// Returns the symbol whose code `bits` starts with. There always is one, because the code is complete.
fn search(sorted: &[Symbol], bits: u64) -> Symbol {
    sorted[sorted.partition_point(|symbol| symbol.code <= bits) - 1]
}
