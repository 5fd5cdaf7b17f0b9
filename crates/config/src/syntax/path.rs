//! Normalizes request paths and rejects ambiguous ones.

use std::borrow::Cow;

/// The reason a request path is rejected with 400.
///
/// Servers interpret these paths differently, so the backend could serve a path other than the authorized one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// It does not start with `/`.
    #[error("the path does not start with '/'")]
    NotAbsolute,
    /// A `%` without two hexadecimal digits (RFC 3986 section 2.1).
    #[error("the path contains invalid percent-encoding")]
    BrokenEscape,
    /// `%00`, or a control character or space that is not percent-encoded.
    #[error("the path contains a control character")]
    Control,
    /// A backslash, which some servers read as `/`; or `?` or `#`, which end a path.
    #[error("the path contains an invalid character")]
    Illegal,
    /// `..` above the root.
    #[error("the path traverses above the root")]
    AboveRoot,
    /// `.` or `..` beside `;`, an escaped separator or control character, or an empty segment.
    #[error("the path contains ambiguous dot segments")]
    AmbiguousDots,
}

/// Normalizes a request path without its query (RFC 3986 section 6.2.2). This is idempotent.
///
/// Decodes unreserved characters, uppercases other escapes, encodes characters that are invalid in a URI, and resolves
/// dot segments. `%2F`, `%5C`, `//` and escaped control characters are preserved; the router rejects them if they could
/// bypass access control.
///
/// # Errors
/// See [`PathError`].
pub fn normalize(path: &str) -> Result<Cow<'_, str>, PathError> {
    if !path.starts_with('/') {
        return Err(PathError::NotAbsolute);
    }
    if is_plain(path.as_bytes()) {
        return Ok(Cow::Borrowed(path));
    }
    let spelled = normalize_escapes(path)?;
    Ok(Cow::Owned(resolve_dots(&spelled)?))
}

/// Returns the form in which route paths and request paths are compared.
///
/// Reserved characters that are valid in a path (RFC 3986 section 3.3) are decoded, as most backends do: `/a%3Ab`
/// becomes `/a:b`. Dot segments are preserved, and an invalid escape is treated as a literal `%`. This is idempotent
/// and never adds or removes a `/`.
pub fn compared(path: &str) -> Cow<'_, str> {
    let bytes = path.as_bytes();
    if bytes.iter().all(|byte| is_path_byte(*byte)) {
        return Cow::Borrowed(path);
    }
    let mut out = String::with_capacity(path.len() + 16);
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        let (value, length) = match escape_at(bytes, at) {
            Some(value) => (value, 3),
            None => (byte, 1),
        };
        // An encoded slash is not a separator.
        if is_path_byte(value) && !(value == b'/' && length == 3) {
            out.push(char::from(value));
        } else {
            push_escaped(&mut out, value);
        }
        at += length;
    }
    Cow::Owned(out)
}

/// Percent-decodes a path, except for `%2F` and `%25`, which would introduce separators and escapes.
pub fn decoded(path: &str) -> Vec<u8> {
    let bytes = path.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        let escaped = escape_at(bytes, at).filter(|value| !matches!(value, b'/' | b'%'));
        out.push(escaped.unwrap_or(byte));
        at += if escaped.is_some() { 3 } else { 1 };
    }
    out
}

/// Removes the percent-encoded control characters from a normalized path.
///
/// Backends may ignore them: URL parsers drop tabs and newlines, and `$` in PCRE and Python matches before a final
/// newline.
pub fn without_controls(path: &str) -> Cow<'_, str> {
    let is_control = |at: &usize| escape_at(path.as_bytes(), *at).is_some_and(|value| value.is_ascii_control());
    let mut out = String::new();
    let mut from = 0;
    for at in path.match_indices('%').map(|(at, _)| at).filter(is_control) {
        out.push_str(&path[from..at]);
        from = at + 3;
    }
    if from == 0 { Cow::Borrowed(path) } else { Cow::Owned(out + &path[from..]) }
}

/// The reason no request can match a route path.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnmatchablePath {
    /// The path contains `?`, which starts the query.
    #[error("'?' starts the query; remove the query, or write %3F for the literal character")]
    Query,
    /// The path contains `#`, which clients do not send.
    #[error("'#' starts the URL fragment; remove the fragment, or write %23 for the literal character")]
    Fragment,
    /// The path contains a control character that is not percent-encoded.
    #[error("the path contains a control character; remove it or percent-encode it")]
    Control,
    /// The path contains dot segments. Holds the resolved path.
    #[error("dot segments are resolved before matching; write {0:?}")]
    Dots(String),
    /// Requests for the path are rejected.
    #[error("requests are rejected because {0}; use another path")]
    Refused(#[from] PathError),
}

/// Checks that a request can match this route path.
///
/// # Errors
/// The error suggests a path to use instead.
pub fn check_matchable(claimed: &str) -> Result<(), UnmatchablePath> {
    match claimed.bytes().find(|byte| matches!(byte, b'?' | b'#') || byte.is_ascii_control()) {
        Some(b'?') => return Err(UnmatchablePath::Query),
        Some(b'#') => return Err(UnmatchablePath::Fragment),
        Some(_) => return Err(UnmatchablePath::Control),
        None => {}
    }
    let wanted = compared(claimed);
    let normal = normalize(&wanted)?;
    if normal == wanted { Ok(()) } else { Err(UnmatchablePath::Dots(normal.into_owned())) }
}

/// Returns the longest prefix of whole segments that a request can match, to be claimed instead of the full path.
pub fn matchable_prefix(claimed: &str) -> &str {
    let end = claimed.find(['?', '#']).unwrap_or(claimed.len());
    let path = claimed.get(..end).unwrap_or_default();
    let mut end = 0;
    while let Some(rest) = path.get(end..).and_then(|rest| rest.strip_prefix('/')) {
        let length = 1 + rest.find('/').unwrap_or(rest.len());
        let Some(element) = path.get(end..end + length).filter(|element| check_matchable(element).is_ok()) else {
            break;
        };
        end += element.len();
    }
    match path.get(..end).unwrap_or_default().trim_end_matches('/') {
        "" => "/",
        part => part,
    }
}

/// The fast path: no escapes, and no segment that starts with a dot.
fn is_plain(path: &[u8]) -> bool {
    let mut before = 0;
    path.iter().all(|&byte| {
        let plain = is_path_byte(byte) && !(byte == b'.' && before == b'/');
        before = byte;
        plain
    })
}

/// Returns whether a byte is valid unencoded in a path (RFC 3986 section 3.3: `pchar` and `/`).
fn is_path_byte(byte: u8) -> bool {
    is_unreserved(byte)
        || matches!(
            byte,
            b'!' | b'$' | b'&' | b'\'' | b'(' | b')' | b'*' | b'+' | b',' | b';' | b'=' | b':' | b'@' | b'/'
        )
}

/// RFC 3986 section 2.3.
fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~')
}

/// Decodes the percent escape at `at`.
fn escape_at(bytes: &[u8], at: usize) -> Option<u8> {
    let digit = |offset: usize| char::from(*bytes.get(at + offset)?).to_digit(16);
    if bytes.get(at) != Some(&b'%') {
        return None;
    }
    u8::try_from(digit(1)? * 16 + digit(2)?).ok()
}

fn push_decoded(out: &mut String, byte: u8) {
    if is_unreserved(byte) { out.push(char::from(byte)) } else { push_escaped(out, byte) }
}

fn push_escaped(out: &mut String, byte: u8) {
    const HEX: [char; 16] = ['0', '1', '2', '3', '4', '5', '6', '7', '8', '9', 'A', 'B', 'C', 'D', 'E', 'F'];
    out.extend(['%', HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]]);
}

fn normalize_escapes(path: &str) -> Result<String, PathError> {
    let bytes = path.as_bytes();
    let mut out = String::with_capacity(path.len() + 16);
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        if byte == b'%' {
            let value = escape_at(bytes, at).ok_or(PathError::BrokenEscape)?;
            if value == 0 {
                return Err(PathError::Control);
            }
            push_decoded(&mut out, value);
            at += 3;
            continue;
        }
        match byte {
            0..=0x20 | 0x7f => return Err(PathError::Control),
            b'\\' | b'?' | b'#' => return Err(PathError::Illegal),
            _ if is_path_byte(byte) => out.push(char::from(byte)),
            _ => push_escaped(&mut out, byte),
        }
        at += 1;
    }
    Ok(out)
}

/// Implements RFC 3986 section 5.2.4, but rejects `..` after anything that a server may not treat as one segment.
fn resolve_dots(path: &str) -> Result<String, PathError> {
    let mut kept: Vec<&str> = Vec::new();
    let mut ends_in_dots = false;
    for segment in path.split('/').skip(1) {
        ends_in_dots = false;
        match segment {
            "." => ends_in_dots = true,
            ".." => {
                ends_in_dots = true;
                match kept.pop() {
                    None => return Err(PathError::AboveRoot),
                    Some(segment) if is_not_one_segment(segment) => return Err(PathError::AmbiguousDots),
                    Some(_) => {}
                }
            }
            _ if has_hidden_dots(segment) => return Err(PathError::AmbiguousDots),
            _ => kept.push(segment),
        }
    }
    let mut out = String::with_capacity(path.len());
    for segment in kept {
        out.push('/');
        out.push_str(segment);
    }
    if ends_in_dots || out.is_empty() {
        out.push('/');
    }
    Ok(out)
}

/// Returns whether stripping parameters or control characters, or decoding separators, would reveal a dot segment.
fn has_hidden_dots(segment: &str) -> bool {
    let is_dots = |piece: &str| matches!(before_parameters(piece), "." | "..");
    without_controls(segment).split("%2F").flat_map(|piece| piece.split("%5C")).any(is_dots)
}

/// Returns whether a server may treat this as zero or several segments, which changes what a following `..` removes.
fn is_not_one_segment(segment: &str) -> bool {
    before_parameters(&without_controls(segment)).is_empty() || segment.contains("%2F") || segment.contains("%5C")
}

fn before_parameters(segment: &str) -> &str {
    let before = segment.split_once(';').map_or(segment, |(before, _)| before);
    before.split_once("%3B").map_or(before, |(before, _)| before)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparison_decodes_only_valid_path_characters() {
        for (path, wanted) in [
            ("/a", "/a"),
            ("/%61%3a%40%24%2b%3B", "/a:@$+;"),
            ("/a%2fb%5c%25%3f%23", "/a%2Fb%5C%25%3F%23"),
            ("/a b", "/a%20b"),
            ("/100%", "/100%25"),
            ("/\u{fc}", "/%C3%BC"),
            ("/a\\b", "/a%5Cb"),
            ("/../%2e", "/../."),
        ] {
            assert_eq!(compared(path), wanted, "{path}");
            assert_eq!(compared(wanted), wanted, "{path}: again");
        }
    }

    #[test]
    fn unmatchable_paths_are_rejected_and_have_a_matchable_prefix() {
        for (path, part) in [
            ("/a/../b", "/a"),
            ("/a/./b", "/a"),
            ("/a/%2e%2E/b", "/a"),
            ("/..", "/"),
            ("/.", "/"),
            ("/a?b", "/a"),
            ("/a/?b=/c", "/a"),
            ("/?", "/"),
            ("/a#b", "/a"),
            ("/a/b%00/c", "/a"),
            ("/a/b\n/c", "/a"),
            ("/a/..;x/b", "/a"),
            ("/a/x%2f..%2Fb", "/a"),
            ("/a//../b", "/a"),
        ] {
            assert!(check_matchable(path).is_err(), "{path} is matchable");
            assert_eq!(matchable_prefix(path), part, "{path}");
        }
        for path in
            ["/", "/a b", "/100%", "/a%2Fb", "/a//b", "/a;b/c", "/a%3Bb", "/.well-known", "/...", "/\u{fc}", "/a%3F"]
        {
            assert_eq!(check_matchable(path), Ok(()), "{path}");
            assert_eq!(matchable_prefix(path), path, "{path}");
        }
        assert_eq!(check_matchable("/a/../b"), Err(UnmatchablePath::Dots("/b".to_owned())));
    }

    #[test]
    fn escaped_control_characters_are_kept_unless_they_hide_dots() {
        for byte in (1..0x20).chain([0x7f]) {
            assert_eq!(normalize(&format!("/a%{byte:02x}b")).unwrap(), format!("/a%{byte:02X}b"));
            assert_eq!(without_controls(&format!("/%{byte:02X}a%20%250A%{byte:02X}")), "/a%20%250A");
            assert_eq!(normalize(&format!("/a{}b", char::from(byte))), Err(PathError::Control));
            for path in ["/x/..@/a", "/x/.@./a", "/x/@../a", "/x/.@", "/x/@/../a", "/x/@;v/..", "/x%2F.@.;v"] {
                let path = path.replace('@', &format!("%{byte:02x}"));
                assert_eq!(normalize(&path), Err(PathError::AmbiguousDots), "{path}");
            }
        }
        assert_eq!(normalize("/a%00b"), Err(PathError::Control));
    }

    #[test]
    fn dots_after_an_ambiguous_segment_are_rejected() {
        for path in ["/x/y/;/../admin", "/x/y%2Fz/../admin", "/x/y%5cz/..", "/x/%3b/..", "/x//.."] {
            assert_eq!(normalize(path), Err(PathError::AmbiguousDots), "{path}");
        }
        assert_eq!(normalize("/x/a;v=1/../b").as_deref(), Ok("/x/b"));
    }
}
