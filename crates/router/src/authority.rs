//! Parses and normalizes `Host` and `:authority`.

use std::borrow::Cow;
use std::net::Ipv6Addr;

/// The reason an authority is rejected with 400 (RFC 9112 section 3.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthorityError {
    /// There is no host.
    #[error("the host is empty")]
    Empty,
    /// It contains userinfo, which is forbidden (RFC 9110 section 4.2.4).
    #[error("the host contains userinfo")]
    UserInfo,
    /// The host is neither a name nor an IP address.
    #[error("the host is neither a name nor an address")]
    Host,
    /// The port is not a number from 1 to 65535.
    #[error("the port is not a number from 1 to 65535")]
    Port,
}

/// Splits an authority into a lowercase host without a trailing dot, and a port (RFC 3986 section 3.2).
///
/// IPv6 addresses are canonicalized (RFC 5952) and keep their brackets. Labels are not percent-decoded and may contain
/// only ASCII letters, digits, `-` and `_`.
///
/// # Errors
/// Fails if the text is not `host [":" port]`.
pub fn authority(text: &str) -> Result<(Cow<'_, str>, Option<u16>), AuthorityError> {
    if text.contains('@') {
        return Err(AuthorityError::UserInfo);
    }
    if let Some(rest) = text.strip_prefix('[') {
        let (address, rest) = rest.split_once(']').ok_or(AuthorityError::Host)?;
        let address: Ipv6Addr = address.parse().map_err(|_| AuthorityError::Host)?;
        let port = match rest.strip_prefix(':') {
            Some(port) => read_port(port)?,
            None if rest.is_empty() => None,
            None => return Err(AuthorityError::Host),
        };
        return Ok((Cow::Owned(format!("[{address}]")), port));
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, read_port(port)?),
        None => (text, None),
    };
    Ok((read_name(host)?, port))
}

fn read_name(text: &str) -> Result<Cow<'_, str>, AuthorityError> {
    if text.is_empty() {
        return Err(AuthorityError::Empty);
    }
    let name = text.strip_suffix('.').unwrap_or(text);
    let legal = name.len() <= 253
        && name.as_bytes().split(|b| *b == b'.').all(|label| {
            (1..=63).contains(&label.len())
                && label.iter().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
        });
    if !legal {
        return Err(AuthorityError::Host);
    }
    Ok(if name.bytes().any(|b| b.is_ascii_uppercase()) {
        Cow::Owned(name.to_ascii_lowercase())
    } else {
        Cow::Borrowed(name)
    })
}

/// An empty port is the scheme's default (RFC 3986 section 3.2.3).
fn read_port(text: &str) -> Result<Option<u16>, AuthorityError> {
    if text.is_empty() {
        return Ok(None);
    }
    if text.len() > 5 || !text.bytes().all(|b| b.is_ascii_digit()) {
        return Err(AuthorityError::Port);
    }
    match text.parse() {
        Ok(0) | Err(_) => Err(AuthorityError::Port),
        Ok(port) => Ok(Some(port)),
    }
}
