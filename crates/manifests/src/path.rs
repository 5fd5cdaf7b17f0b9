//! Defines relative file paths that are cheap to clone and compare.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

/// A reference-counted path relative to the manifest directory.
///
/// It sorts by component like [`Path`], so that the files of one directory are adjacent.
#[derive(Clone, PartialEq, Eq)]
pub struct FilePath(Arc<Path>);

impl FilePath {
    fn bytes(&self) -> &[u8] {
        self.0.as_os_str().as_bytes()
    }
}

impl From<&Path> for FilePath {
    fn from(path: &Path) -> FilePath {
        FilePath(path.into())
    }
}

impl Deref for FilePath {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Hash for FilePath {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bytes().hash(state);
    }
}

impl Ord for FilePath {
    fn cmp(&self, other: &FilePath) -> Ordering {
        let ours = self.bytes();
        let theirs = other.bytes();
        // The separator sorts before every other byte.
        let rank = |byte: &u8| if *byte == b'/' { 0 } else { *byte };
        match ours.iter().zip(theirs).find(|(a, b)| a != b) {
            Some((a, b)) => rank(a).cmp(&rank(b)),
            None => ours.len().cmp(&theirs.len()),
        }
    }
}

impl PartialOrd for FilePath {
    fn partial_cmp(&self, other: &FilePath) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Debug for FilePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Formats a path with control characters and invalid UTF-8 escaped.
pub fn display_path(path: &Path) -> String {
    let mut out = String::new();
    for chunk in path.as_os_str().as_bytes().utf8_chunks() {
        for c in chunk.valid().chars() {
            if c.is_control() { out.extend(c.escape_default()) } else { out.push(c) }
        }
        for byte in chunk.invalid() {
            out.push_str(&format!("\\x{byte:02x}"));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_sort_by_component() {
        let texts = ["", "a", "a/b", "a/b.yaml", "a/b/c", "a-b", "a-b/c", "a.yaml", "a0", "ab/c", "b", "\u{e9}/x"];
        for one in texts.map(Path::new) {
            for other in texts.map(Path::new) {
                let ours = FilePath::from(one).cmp(&FilePath::from(other));
                assert_eq!(ours, one.cmp(other), "{one:?} and {other:?}");
            }
        }
    }

    #[test]
    fn control_characters_and_invalid_utf8_are_escaped() {
        assert_eq!(
            display_path(Path::new(std::ffi::OsStr::from_bytes(b"a\xff\n\x1bb.yaml"))),
            "a\\xff\\n\\u{1b}b.yaml"
        );
    }
}
