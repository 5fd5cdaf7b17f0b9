//! Validates HTTP tokens, header fields, paths and hosts.

use std::net::IpAddr;

use crate::Domain;
use crate::limits::{HEADER_NAME_BYTES_MAX, HEADER_VALUE_BYTES_MAX};

/// Framing, routing and hop-by-hop fields, which only the proxy may set (RFC 9110 sections 6.6, 7.2 and 7.6, RFC 9113
/// section 8.2.2).
const RESERVED_HEADERS: [&str; 11] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "http2-settings",
];

/// Returns whether `text` is a token (RFC 9110 section 5.6.2).
pub fn is_token(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&b))
}

/// Checks that a header name is a lowercase token.
pub fn header_name(name: &str) -> Result<(), String> {
    if name.len() > HEADER_NAME_BYTES_MAX {
        return Err(format!("a header name is longer than {HEADER_NAME_BYTES_MAX} bytes"));
    }
    if !is_token(name) || name.bytes().any(|b| b.is_ascii_uppercase()) {
        return Err(format!("{name:?} is not a header name in lower case (RFC 9110 section 5.1)"));
    }
    Ok(())
}

/// Checks that a header name is valid and not reserved for the proxy.
pub fn changeable_header(name: &str) -> Result<(), String> {
    header_name(name)?;
    if RESERVED_HEADERS.contains(&name) {
        return Err(format!("the header {name:?} is reserved for the proxy; remove it"));
    }
    Ok(())
}

/// Checks a header value (RFC 9110 section 5.5): no control characters except tabs, and no surrounding whitespace.
pub fn header_value(value: &str) -> Result<(), String> {
    if value.len() > HEADER_VALUE_BYTES_MAX {
        return Err(format!("a header value is longer than {HEADER_VALUE_BYTES_MAX} bytes"));
    }
    if value.bytes().any(|b| (b < 0x20 && b != b'\t') || b == 0x7f) {
        return Err(format!("the header value {value:?} contains a control character (RFC 9110 section 5.5)"));
    }
    if value.starts_with([' ', '\t']) || value.ends_with([' ', '\t']) {
        return Err(format!("the header value {value:?} begins or ends with a space (RFC 9110 section 5.5)"));
    }
    Ok(())
}

/// Checks that an outgoing path is absolute and correctly percent-encoded (RFC 3986 section 3.3).
pub fn sent_path(path: &str) -> Result<(), String> {
    if !path.starts_with('/') {
        return Err(format!("the path {path:?} does not start with '/'"));
    }
    let mut bytes = path.bytes();
    while let Some(byte) = bytes.next() {
        let legal = match byte {
            b'%' => {
                let hex = |b: Option<u8>| b.is_some_and(|b| b.is_ascii_hexdigit());
                hex(bytes.next()) && hex(bytes.next())
            }
            _ => byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/".contains(&byte),
        };
        if !legal {
            return Err(format!(
                "the path {path:?} contains a character that must be percent-encoded (RFC 3986 section 3.3)"
            ));
        }
    }
    Ok(())
}

/// Checks that a server name is a normalized domain without a wildcard.
pub fn server_name(name: &str) -> Result<(), String> {
    let domain: Domain = name.parse().map_err(|e| format!("{e}"))?;
    if domain.is_wildcard() {
        return Err(format!("{name:?} must be one name, not a wildcard"));
    }
    if domain.as_str() != name {
        return Err(format!("{name:?} is not normalized; use {:?}", domain.as_str()));
    }
    Ok(())
}

/// Checks the host of a URL: an exact domain or an IP address, with IPv6 in brackets.
pub fn location_host(host: &str) -> Result<(), String> {
    let address = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    match address {
        Some(inner) if matches!(inner.parse(), Ok(IpAddr::V6(_))) => Ok(()),
        Some(_) => Err(format!("{host:?} is not an IPv6 address in brackets")),
        None => server_name(host),
    }
}

/// Checks an outgoing `Host` value: a host with an optional port.
pub fn sent_authority(text: &str) -> Result<(), String> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (text, None),
    };
    location_host(host)?;
    match port {
        Some(port) if port.parse::<u16>().map_or(true, |p| p == 0 || p.to_string() != port) => {
            Err(format!("{text:?} has no valid port (1 to 65535)"))
        }
        _ => Ok(()),
    }
}

/// Truncates `text` and replaces control characters, making it safe to include in a message.
pub fn sanitize(text: &str, chars_max: usize) -> String {
    let mut out: String =
        text.chars().take(chars_max).map(|c| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c }).collect();
    if text.chars().nth(chars_max).is_some() {
        out.push('…');
    }
    out
}

/// Checks the name of a JWT claim. Each dot may separate nested objects, and so doubles the places to look in.
///
/// # Errors
/// Fails if the name is empty, or has more than 256 bytes or 8 dots.
pub fn claim_name(name: &str) -> Result<(), String> {
    if name.is_empty() || name.len() > 256 || name.matches('.').count() > 8 {
        return Err(format!("{:?} is not a claim name of 1 to 256 bytes with at most 8 dots", sanitize(name, 64)));
    }
    Ok(())
}
