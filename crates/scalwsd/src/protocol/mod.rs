//! Implements the HTTP rules that apply to every route: framing, request validation, headers, bodies and compression.

pub mod body;
pub(crate) mod compression;
pub mod headers;
pub mod http1;
pub(crate) mod http2;
pub(crate) mod http2_flood;
pub mod http3;
pub(crate) mod pipe;
pub(crate) mod quic;
pub(crate) mod socket;
pub mod validate;

use http::StatusCode;

/// Parses the status code of a final (non-1xx) response.
pub(crate) fn final_status(code: u16) -> Result<StatusCode, String> {
    StatusCode::from_u16(code)
        .ok()
        .filter(|s| !s.is_informational())
        .ok_or_else(|| format!("{code} is not a valid final status code"))
}
