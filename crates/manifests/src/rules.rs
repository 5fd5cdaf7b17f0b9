//! Decides which directory entries are read, by name, size and symlink target.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use crate::{MAX_FILE_BYTES, ManifestError};

/// The classification of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// A directory to descend into.
    Directory,
    /// A manifest by name. It may still be a pipe or a broken symlink.
    File,
    /// A file or directory whose name starts with a dot.
    Hidden,
    /// Any other file.
    Other,
}

/// Classifies an entry. `is_directory` must be false for a symlink to a directory.
pub(crate) fn entry(name: &OsStr, is_directory: bool) -> Entry {
    match is_directory {
        _ if is_hidden(name) => Entry::Hidden,
        true => Entry::Directory,
        false if is_manifest(Path::new(name)) => Entry::File,
        false => Entry::Other,
    }
}

/// Returns whether a name starts with a dot. Editors, version control and mounted volumes use such names.
pub(crate) fn is_hidden(name: &OsStr) -> bool {
    name.as_bytes().starts_with(b".")
}

/// Returns whether reading `root` includes the files of `directory`. Both paths must be canonical.
pub fn is_scanned(root: &Path, directory: &Path) -> bool {
    directory.strip_prefix(root).is_ok_and(|inside| !inside.iter().any(is_hidden))
}

/// Returns whether the file name is that of a manifest.
pub(crate) fn is_manifest(path: &Path) -> bool {
    let Some(name) = path.file_name() else { return false };
    let extension = path.extension().map(OsStrExt::as_bytes);
    !is_hidden(name) && matches!(extension, Some(b"yaml" | b"yml" | b"json"))
}

/// Returns whether a symlink to `target` may be followed. Both paths must be canonical. Hidden components are allowed,
/// because mounted volumes link through them.
pub(crate) fn is_inside(root: &Path, target: &Path) -> bool {
    target.starts_with(root)
}

/// Rejects a size above [`MAX_FILE_BYTES`].
pub(crate) fn check_size(bytes: u64) -> Result<(), Unreadable> {
    if bytes > MAX_FILE_BYTES as u64 { Err(Unreadable::TooLong(ManifestError::TooLong { bytes })) } else { Ok(()) }
}

/// The reason an existing file or directory cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    /// A symlink whose target is outside the root.
    #[error("the symlink points outside the manifest directory; replace it with a copy of the file")]
    SymlinkEscapes,
    /// A symlink that cannot be resolved, with the OS error.
    #[error("broken symlink: {0}")]
    BrokenSymlink(String),
    /// A pipe, a device, or a symlink to a directory.
    #[error("not a regular file")]
    NotRegular,
    /// Longer than [`MAX_FILE_BYTES`].
    #[error(transparent)]
    TooLong(ManifestError),
    /// Any other OS error.
    #[error("failed to read the file: {0}")]
    File(String),
    /// A directory that cannot be listed, with the OS error.
    #[error("failed to list the directory: {0}")]
    Directory(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_classified_by_name_and_type() {
        for (name, is_directory, wanted) in [
            ("a.yaml", false, Entry::File),
            ("a.yml", false, Entry::File),
            ("a.json", false, Entry::File),
            ("a", true, Entry::Directory),
            ("a.yaml", true, Entry::Directory),
            (".git", true, Entry::Hidden),
            ("..data", true, Entry::Hidden),
            (".a.yaml", false, Entry::Hidden),
            (".yaml", false, Entry::Hidden),
            ("yaml", false, Entry::Other),
            ("a.YAML", false, Entry::Other),
            ("a.yaml~", false, Entry::Other),
            ("a.yaml.part", false, Entry::Other),
            ("README.md", false, Entry::Other),
        ] {
            assert_eq!(entry(OsStr::new(name), is_directory), wanted, "{name}");
        }
    }

    #[test]
    fn symlinks_are_followed_only_inside_the_root() {
        let inside = |target: &str| is_inside(Path::new("/a/m"), Path::new(target));
        assert!(inside("/a/m/..data/x.yaml") && inside("/a/m"));
        assert!(!inside("/a/mm/x.yaml") && !inside("/a") && !inside("/dev/zero"));
    }
}
