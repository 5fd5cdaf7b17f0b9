//! Implements the HTTP rules that apply to every route: request validation, headers, bodies and compression.

pub mod body;
pub(crate) mod compression;
pub mod head_guard;
pub mod headers;
pub(crate) mod http2;
pub(crate) mod pipe;
pub mod validate;

use http::StatusCode;

/// Returns how many HTTP/1 header fields fit in a head of `head_bytes`.
///
/// A field counts as at least 32 bytes, as in HTTP/2 (RFC 9113 section 6.5.2).
pub(crate) fn max_header_fields(head_bytes: u32) -> usize {
    // A `HeaderMap` panics beyond 24,576 names.
    head_bytes.min(config::ClientLimits::HEAD_BYTES_MAX) as usize / 32
}

/// Parses the status code of a final (non-1xx) response.
pub(crate) fn final_status(code: u16) -> Result<StatusCode, String> {
    StatusCode::from_u16(code)
        .ok()
        .filter(|s| !s.is_informational())
        .ok_or_else(|| format!("{code} is not a valid final status code"))
}
