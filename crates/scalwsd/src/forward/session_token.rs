//! Encodes the token of a session, and wraps a backend's own header value with it.
//!
//! A token is 16 hex digits for the Service, 16 for the ring key and, with an absolute timeout, up to 16 for the start
//! of the session. A wrapped value is `TOKEN~VALUE`. Neither is signed, and clients keep both across upgrades.

use std::ops::RangeInclusive;

use config::PoolName;

use crate::upstream::ring;

/// Visible ASCII, as `Mcp-Session-Id` requires. Unlike `.` or `-`, it hardly follows hex digits in a backend's own IDs.
const SEPARATOR: u8 = b'~';
const TOKEN_LENGTH: RangeInclusive<usize> = 32..=48;

/// The content of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token {
    /// The key on the hash ring.
    pub key: u64,
    /// The Unix time in milliseconds at which the session began, if it has an absolute timeout.
    pub began_ms: Option<u64>,
}

/// Encodes and decodes the tokens of one Service.
#[derive(Debug)]
pub struct TokenCodec {
    /// Distinguishes this Service's token from a canary's or another route's token of the same name.
    prefix: String,
    /// Obscures the key from clients that do not know the Service name.
    mask: u64,
}

impl TokenCodec {
    /// `repeat` is the number of earlier shares of the route with the same Service and port.
    pub fn new(pool: &PoolName, repeat: usize) -> TokenCodec {
        // The variant is excluded, so that sessions survive a protocol or TLS change.
        let derived = |what: &str| ring::key_of(&format!("{what} {}/{}:{}", pool.namespace, pool.service, pool.port));
        let mark = derived("mark").wrapping_add(repeat as u64);
        TokenCodec { prefix: format!("{mark:016x}"), mask: derived("mask") }
    }

    /// Returns the text of a token.
    pub fn encode(&self, token: Token) -> String {
        let began_ms = token.began_ms.map(|ms| format!("{ms:x}")).unwrap_or_default();
        format!("{}{:016x}{began_ms}", self.prefix, token.key ^ self.mask)
    }

    /// Returns the token of a value, which may be wrapped. Returns `None` unless it is a token of this Service.
    pub fn decode(&self, value: &[u8]) -> Option<Token> {
        let text = split(value).map_or(value, |(token, _)| token);
        let (key, began_ms) = str::from_utf8(text).ok()?.strip_prefix(&self.prefix)?.split_at_checked(16)?;
        let key = u64::from_str_radix(key, 16).ok()? ^ self.mask;
        Some(Token { key, began_ms: u64::from_str_radix(began_ms, 16).ok() })
    }

    /// Returns the value that stands for both a token and a backend's `value`.
    pub fn wrap(&self, token: Token, value: &[u8]) -> Vec<u8> {
        [self.encode(token).as_bytes(), &[SEPARATOR], value].concat()
    }
}

/// Returns the token and the backend's value, if `value` is wrapped.
///
/// The token may be of any Service, so that a backend gets its value back after the route's backends have changed.
pub fn split(value: &[u8]) -> Option<(&[u8], &[u8])> {
    let length = value.iter().position(|byte| !byte.is_ascii_hexdigit())?;
    let (token, rest) = value.split_at(length);
    if !TOKEN_LENGTH.contains(&length) {
        return None;
    }
    Some((token, rest.strip_prefix(&[SEPARATOR])?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn codec(service: &str) -> TokenCodec {
        let pool = PoolName { namespace: "shop".into(), service: service.into(), port: 80, variant: String::new() };
        TokenCodec::new(&pool, 0)
    }

    #[test]
    fn tokens_are_those_of_earlier_releases() {
        for (began_ms, text) in [
            (None, "c29577ad0e22ab425b4ae0498e69cef1"),
            (Some(0x18c_0000_0000), "c29577ad0e22ab425b4ae0498e69cef118c00000000"),
        ] {
            let token = Token { key: 7, began_ms };
            assert_eq!(codec("cart").encode(token), text);
            assert_eq!(codec("cart").decode(text.as_bytes()), Some(token));
            assert_eq!(codec("web").decode(text.as_bytes()), None);
        }
    }

    #[test]
    fn any_value_survives_wrapping() {
        let token = Token { key: 7, began_ms: Some(u64::MAX) };
        let nested = codec("web").wrap(token, b"inner");
        for value in [&b""[..], b"~", b"abc", b"a, b", b"\xff", &nested] {
            let wrapped = codec("cart").wrap(token, value);
            assert_eq!(codec("cart").decode(&wrapped), Some(token));
            assert_eq!(split(&wrapped).unwrap().1, value);
        }
    }

    #[test]
    fn the_usual_session_ids_are_not_taken_for_wrapped_values() {
        let hex = "0123456789abcdef".repeat(2);
        for value in ["", "~", "abc~def", &hex, &format!("{hex}.node1"), &format!("{hex}{hex}~a")] {
            assert_eq!(split(value.as_bytes()), None, "{value}");
        }
    }
}
