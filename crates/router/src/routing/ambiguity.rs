//! Lists the ways in which backends may interpret an ambiguous path.

/// Limits the interpretations of one path, and so the work for one request: 64 of a path of up to 4 KiB, and fewer of
/// a longer one.
const INTERPRETATION_BYTES_MAX: usize = 256 << 10;
const SHORT_PATH_BYTES: usize = 4 << 10;
/// Limits the calls to an authorization service for one request.
const AUTHORIZED_PATHS_MAX: usize = 16;

/// What a backend may do to a path, in any order.
const STEPS: [fn(&str) -> String; 7] = [
    |path| path.replace("%2F", "/"),
    |path| path.replace("%5C", "/"),
    |path| without_parameters(path, ";"),
    |path| without_parameters(path, "%3B"),
    |path| config::without_controls(path).into_owned(),
    merge_slashes,
    without_authority,
];

/// Returns whether all servers agree on the meaning of a normalized path.
pub(crate) fn is_plain(path: &str) -> bool {
    !path.bytes().any(|byte| matches!(byte, b'%' | b';')) && !path.contains("//")
}

/// Returns the distinct interpretations of a normalized path, starting with the path itself, or `None` if there are too
/// many to check.
pub(crate) fn interpretations(path: &str) -> Option<Vec<String>> {
    let limit = INTERPRETATION_BYTES_MAX / path.len().max(SHORT_PATH_BYTES);
    let mut all = vec![path.to_owned()];
    let mut done = 0;
    while done < all.len() {
        for step in STEPS {
            let next = step(&all[done]);
            if !all.contains(&next) {
                if all.len() >= limit {
                    return None;
                }
                all.push(next);
            }
        }
        done += 1;
    }
    Some(all)
}

/// Returns every path that the router or a backend may take a normalized path for, starting with the path itself, or
/// `None` if there are more than 16.
pub fn paths_to_authorize(path: &str) -> Option<Vec<String>> {
    let mut all = if is_plain(path) { vec![path.to_owned()] } else { interpretations(path)? };
    for at in 0..all.len() {
        let decoded = config::compared(&all[at]).into_owned();
        if !all.contains(&decoded) {
            all.push(decoded);
        }
    }
    Some(all).filter(|all| all.len() <= AUTHORIZED_PATHS_MAX)
}

/// Returns the interpretation by which nginx selects a location: `%2F` is a slash, and adjacent slashes are one.
pub fn merged(path: &str) -> String {
    merge_slashes(&path.replace("%2F", "/"))
}

/// Maps every byte offset of `form`, including its end, to an offset in the normalized `path`.
///
/// `form` is `path`, or the [`merged`] path if `is_merged`, with any escapes other than `%25` decoded.
pub(crate) fn offsets(path: &str, form: &[u8], is_merged: bool) -> Vec<usize> {
    let mut rest = path.as_bytes();
    let mut out = vec![0];
    for byte in form {
        rest = rest.get(if rest.first() == Some(byte) { 1 } else { 3 }..).unwrap_or_default();
        if is_merged && *byte == b'/' {
            while let [b'/', after @ ..] | [b'%', b'2', b'F', after @ ..] = rest {
                rest = after;
            }
        }
        out.push(path.len() - rest.len());
    }
    out
}

fn merge_slashes(path: &str) -> String {
    let mut previous = None;
    path.chars().filter(|c| previous.replace(*c) != Some('/') || *c != '/').collect()
}

/// Servlet containers strip path parameters: `/a;v=1/b` is `/a/b`.
fn without_parameters(path: &str, delimiter: &str) -> String {
    let mut parts = path.split(delimiter);
    let first = parts.next().into_iter();
    first.chain(parts.map(from_first_slash)).collect()
}

/// A backend that parses the target as a URL reference takes `//a/b` for the path `/b` (RFC 3986 section 4.2).
fn without_authority(path: &str) -> String {
    match path.strip_prefix("//").map(|rest| from_first_slash(rest.trim_start_matches('/'))) {
        None => path,
        Some("") => "/",
        Some(rest) => rest,
    }
    .to_owned()
}

fn from_first_slash(text: &str) -> &str {
    text.find('/').map_or("", |at| &text[at..])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn others(path: &str) -> Vec<String> {
        let mut all = interpretations(path).unwrap().split_off(1);
        all.sort();
        all
    }

    #[test]
    fn plain_paths_are_unambiguous() {
        for path in ["/", "/a/b/", "/a:b@c", "/a%3Ab", "/a%20b", "/a%25b"] {
            assert_eq!(others(path), [] as [&str; 0], "{path}");
        }
    }

    #[test]
    fn all_combinations_of_interpretations_are_listed() {
        assert_eq!(others("/g;v%2Fadmin"), ["/g", "/g/admin", "/g;v/admin"]);
        assert_eq!(others("/g;v//admin/"), ["/g//admin/", "/g/admin/", "/g;v/admin/"]);
        assert_eq!(others("/a%2Fb%5Cc"), ["/a%2Fb/c", "/a/b%5Cc", "/a/b/c"]);
        assert_eq!(others("/a%3Bb;c"), ["/a", "/a%3Bb"]);
        assert_eq!(others("/;x"), ["/"]);
        assert_eq!(others("//a/b"), ["/a/b", "/b"]);
        assert_eq!(others("/a/%0A/b"), ["/a//b", "/a/b"]);
        assert!(others("/a%2Fb;v%2Fx/c").contains(&"/a/b/c".to_owned()), "parameters are stripped before decoding");
    }

    #[test]
    fn the_number_of_interpretations_is_limited() {
        assert_eq!(interpretations(&"//a".repeat(100)), None);
        let long = "a".repeat(60 << 10);
        assert!(interpretations(&format!("/a//b%2F{long}")).is_some());
        assert_eq!(interpretations(&format!("/a//b%2Fc%5C{long};v")), None);
    }
}
