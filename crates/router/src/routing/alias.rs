//! Compares paths as a lenient backend does.
//!
//! Express and ASP.NET ignore case and a trailing slash by default. Paths that differ only in these are aliases.

use config::{MatchBudget, OverBudget};
use percent_encoding::{percent_decode_str, percent_encode_byte};

/// The steps for converting a non-ASCII character to lower case, which is repeated for each form of a path.
const CHARACTER_STEPS: usize = 96;

/// Returns the forms of a normalized path that, in any ASCII case, make up all its aliases. The path is one of them.
pub(crate) fn forms(path: &str, budget: &MatchBudget) -> Result<Vec<String>, OverBudget> {
    let non_ascii = path.split('%').filter(|rest| rest.starts_with(['C', 'D', 'E', 'F'])).count();
    budget.take(CHARACTER_STEPS * non_ascii)?;
    let mut all = Vec::new();
    for path in [path.to_owned()].into_iter().chain(fold_non_ascii(path)) {
        match path.strip_suffix('/') {
            Some("") => {}
            Some(trimmed) => all.push(trimmed.to_owned()),
            None => all.push(format!("{path}/")),
        }
        all.push(path);
    }
    Ok(all)
}

/// Returns whether a normalized path may have an upper-case letter, or has a trailing slash.
pub(crate) fn has_upper_case_or_slash(path: &str) -> bool {
    path.bytes().any(|byte| byte.is_ascii_uppercase()) || (path.len() > 1 && path.ends_with('/'))
}

/// Returns a [`config::compared`] path in lower case, including the digits of its escapes, or `None` if it already is.
pub(crate) fn lowercased(path: &str) -> Option<String> {
    // The first escape of a non-ASCII character starts with one of the digits C to F.
    if !path.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return None;
    }
    Some(fold_non_ascii(path).as_deref().unwrap_or(path).to_ascii_lowercase())
}

/// Returns a normalized path with its non-ASCII letters in lower case, or `None` if that changes nothing.
fn fold_non_ascii(path: &str) -> Option<String> {
    let mut out = String::new();
    let mut copied = 0;
    for (at, _) in path.match_indices('%') {
        let Some(letter) = non_ascii_char(&path[at..]) else { continue };
        let lower = fold(letter);
        if lower == letter {
            continue;
        }
        out.push_str(&path[copied..at]);
        if lower.is_ascii() {
            out.push(lower);
        } else {
            out.extend(lower.encode_utf8(&mut [0; 4]).bytes().map(percent_encode_byte));
        }
        copied = at + 3 * letter.len_utf8();
    }
    (copied > 0).then(|| out + &path[copied..])
}

/// Decodes the percent-encoded UTF-8 sequence at the start of `text`.
fn non_ascii_char(text: &str) -> Option<char> {
    let length = match text.as_bytes().get(1)? {
        b'C' | b'D' => 2,
        b'E' => 3,
        b'F' => 4,
        _ => return None,
    };
    let mut bytes = [0; 4];
    for (byte, decoded) in bytes.iter_mut().zip(percent_decode_str(text.get(..3 * length)?)) {
        *byte = decoded;
    }
    str::from_utf8(&bytes[..length]).ok()?.chars().next().filter(|letter| !letter.is_ascii())
}

/// Some backends compare in upper case, which makes `ı` an `i`, and others in lower case.
fn fold(letter: char) -> char {
    let mut upper = letter.to_uppercase();
    let upper = if upper.len() == 1 { upper.next().unwrap_or(letter) } else { letter };
    upper.to_lowercase().next().unwrap_or(letter)
}
