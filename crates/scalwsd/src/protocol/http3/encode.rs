//! Writes the frames that a server sends. Every function appends to `out`.
//!
//! Fields are encoded with the static table and without Huffman coding. Connection-specific fields are left out,
//! because a client would reject the response (RFC 9114 section 4.2).

use http::header::TE;
use http::{HeaderMap, StatusCode};

use super::fields::is_connection_specific;
use super::frame::{CONTROL_STREAM, DATA, GOAWAY, HEADERS, SETTINGS, write_varint};
use super::static_table::{self, Match};

const SETTINGS_MAX_FIELD_SECTION_SIZE: u64 = 0x06;

/// A Required Insert Count and a Base of 0 (RFC 9204 section 4.5.1).
const SECTION_PREFIX: [u8; 2] = [0, 0];

/// Writes the start of the control stream: its type and SETTINGS. The QPACK settings keep their default of 0.
pub fn control_preface(out: &mut Vec<u8>, head_limit: u32) {
    write_varint(out, CONTROL_STREAM);
    write_frame(out, SETTINGS, |out| {
        write_varint(out, SETTINGS_MAX_FIELD_SECTION_SIZE);
        write_varint(out, head_limit.into());
    });
}

/// Writes a GOAWAY frame. `stream_id` is the first request stream that is not processed, and is less than 2^62.
pub fn goaway(out: &mut Vec<u8>, stream_id: u64) {
    write_frame(out, GOAWAY, |out| write_varint(out, stream_id));
}

/// Writes the HEADERS frame of an informational or final response.
pub fn response_head(out: &mut Vec<u8>, status: StatusCode, headers: &HeaderMap) {
    write_frame(out, HEADERS, |out| {
        out.extend_from_slice(&SECTION_PREFIX);
        write_field(out, static_table::find_status(status), ":status", status.as_str().as_bytes());
        write_fields(out, headers);
    });
}

/// Writes the HEADERS frame that ends a response.
pub fn trailers(out: &mut Vec<u8>, trailers: &HeaderMap) {
    write_frame(out, HEADERS, |out| {
        out.extend_from_slice(&SECTION_PREFIX);
        write_fields(out, trailers);
    });
}

/// Writes the header of a DATA frame, which `length` bytes of the body must follow.
pub fn data_header(out: &mut Vec<u8>, length: usize) {
    write_varint(out, DATA);
    write_varint(out, length as u64);
}

fn write_frame(out: &mut Vec<u8>, kind: u64, write_payload: impl FnOnce(&mut Vec<u8>)) {
    write_varint(out, kind);
    let start = out.len();
    write_payload(out);

    // The length precedes the payload, but is known only now.
    let length = out.len() - start;
    write_varint(out, length as u64);
    out[start..].rotate_left(length);
}

fn write_fields(out: &mut Vec<u8>, fields: &HeaderMap) {
    for (name, value) in fields {
        if !is_connection_specific(name) && name != TE {
            write_field(out, static_table::find(name, value), name.as_str(), value.as_bytes());
        }
    }
}

/// Writes a field line (RFC 9204 sections 4.5.2, 4.5.4 and 4.5.6).
fn write_field(out: &mut Vec<u8>, found: Match, name: &str, value: &[u8]) {
    match found {
        Match::NameAndValue(index) => {
            write_integer(out, 0b1100_0000, 6, index);
            return;
        }
        Match::Name(index) => write_integer(out, 0b0101_0000, 4, index),
        Match::None => {
            write_integer(out, 0b0010_0000, 3, name.len());
            out.extend_from_slice(name.as_bytes());
        }
    }
    write_integer(out, 0, 7, value.len());
    out.extend_from_slice(value);
}

/// Writes an integer that starts in the low bits of a byte whose high bits are `flags` (RFC 7541 section 5.1).
pub(super) fn write_integer(out: &mut Vec<u8>, flags: u8, prefix_bits: u32, value: usize) {
    let prefix_max = (1 << prefix_bits) - 1;
    if value < prefix_max {
        out.push(flags | value as u8);
        return;
    }

    out.push(flags | prefix_max as u8);
    let mut rest = value - prefix_max;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}
