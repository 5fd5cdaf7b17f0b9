//! Implements the HTTP rules that apply to every route: request validation, headers and bodies.

pub mod body;
pub mod head_guard;
pub mod headers;
pub(crate) mod pipe;
pub mod validate;

use http::StatusCode;

/// Parses the status code of a final (non-1xx) response.
pub(crate) fn final_status(code: u16) -> Result<StatusCode, String> {
    StatusCode::from_u16(code)
        .ok()
        .filter(|s| !s.is_informational())
        .ok_or_else(|| format!("{code} is not a valid final status code"))
}
