//! Walks a directory and reads its manifests, rejecting devices, pipes and symlinks that escape the root.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata, OpenOptions};
use std::hash::BuildHasher;
use std::io::{self, Read};
use std::num::NonZeroU64;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use foldhash::quality::FixedState;
use rustix::fs::OFlags;
use rustix::io::Errno;
use serde_json::Value;
use zeroize::Zeroizing;

use crate::MAX_FILE_BYTES;
use crate::documents::{documents, values};
use crate::index::{Content, Index};
use crate::path::FilePath;
use crate::rules::{Entry, Unreadable, check_size, entry, is_inside};

/// Reads every manifest below `root` once.
///
/// # Errors
/// Fails if `root` cannot be listed. Problems below it become findings.
pub fn read(root: &Path) -> io::Result<Index> {
    let Walk { files, unreadable, .. } = walk_root(root)?;
    let contents = files.iter().filter_map(|path| Some((path.to_path_buf(), parse_file(root, path)?.0)));
    let mut index = Index::default();
    index.replace_all(contents.collect(), unreadable);
    Ok(index)
}

/// The content of a file, which is zeroed on drop because it may contain keys.
pub type FileBytes = Result<Zeroizing<Vec<u8>>, Unreadable>;

/// Returns the files below `root` that [`read`] would parse, and the directories that cannot be listed.
///
/// `also_read` gets the path, joined to `root`, of every other file or symlink that is not hidden. Those that it accepts
/// are read under the same rules.
///
/// # Errors
/// Fails if `root` cannot be listed.
pub fn read_files(root: &Path, also_read: impl Fn(&Path) -> bool) -> io::Result<Vec<(FilePath, FileBytes)>> {
    let Walk { mut files, other_files, unreadable, .. } = walk_root(root)?;
    files.extend(other_files.into_iter().filter(|path| also_read(&root.join(&**path))));

    let mut out: Vec<_> = unreadable.into_iter().map(|(path, error)| (path.as_path().into(), Err(error))).collect();
    for path in files {
        match read_file(root, &path) {
            Ok((bytes, _)) => out.push((path, Ok(bytes))),
            Err(ReadError::Gone) => {}
            Err(ReadError::Unreadable(error)) => out.push((path, Err(error))),
        }
    }
    Ok(out)
}

/// Returns the undecoded objects of every kind below `root`, or an error message in their place, each with its path.
///
/// # Errors
/// Fails if `root` cannot be listed.
pub fn read_values(root: &Path) -> io::Result<Vec<(FilePath, Result<Value, String>)>> {
    let mut out = Vec::new();
    for (path, bytes) in read_files(root, |_| false)? {
        match bytes {
            Ok(bytes) => {
                out.extend(values(&bytes).into_iter().map(|value| (path.clone(), value.map_err(|e| e.to_string()))));
            }
            Err(error) => out.push((path, Err(error.to_string()))),
        }
    }
    Ok(out)
}

/// Returns the number of manifest files below `root` without reading them.
pub fn count_files(root: &Path) -> usize {
    walk_root(root).map_or(0, |walk| walk.files.len())
}

fn walk_root(root: &Path) -> io::Result<Walk> {
    fs::read_dir(root)?;
    Ok(walk(root, Path::new(""), |_| {}))
}

/// The content of a file, and [`Signature::digest`].
pub(crate) type Parsed = (Content, Option<NonZeroU64>);

/// Reads and parses one file. Returns `None` if it no longer exists.
///
/// The digest of its signature is present only if any later write is certain to change it.
pub(crate) fn parse_file(root: &Path, path: &Path) -> Option<Parsed> {
    match read_file(root, path) {
        Ok((bytes, signature)) => {
            let stable = if !signature.is_racy(SystemTime::now()) { signature.digest() } else { None };
            Some((Content::Documents(documents(&bytes)), stable))
        }
        Err(ReadError::Gone) => None,
        Err(ReadError::Unreadable(error)) => Some((Content::Unreadable(error), None)),
    }
}

/// File metadata that detects a change without reading the file.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Signature {
    /// Whether this is a regular file.
    plain: bool,
    device: u64,
    inode: u64,
    length: u64,
    modified_ns: i64,
    changed_ns: i64,
}

impl Signature {
    fn of(metadata: &Metadata) -> Signature {
        // Saturates in the year 2262.
        let ns = |seconds: i64, nanoseconds: i64| seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds);
        Signature {
            plain: metadata.is_file(),
            device: metadata.dev(),
            inode: metadata.ino(),
            length: metadata.len(),
            modified_ns: ns(metadata.mtime(), metadata.mtime_nsec()),
            changed_ns: ns(metadata.ctime(), metadata.ctime_nsec()),
        }
    }

    /// Reads the signature of a file, following symlinks.
    pub(crate) fn read(path: &Path) -> Option<Signature> {
        fs::metadata(path).ok().map(|metadata| Signature::of(&metadata))
    }

    /// Returns a hash that is kept in place of the signature.
    pub(crate) fn digest(&self) -> Option<NonZeroU64> {
        NonZeroU64::new(FixedState::default().hash_one(self))
    }

    /// Returns whether the file was just truncated, which is how an in-place write begins.
    pub(crate) fn is_being_written(&self, now: SystemTime) -> bool {
        // A future modification time means that the clock was set back.
        self.plain && self.length == 0 && (0..200_000_000).contains(&(unix_nanos(now) - self.modified_ns))
    }

    /// Returns whether the file changed so recently that another write could get the same coarse timestamps.
    fn is_racy(&self, read_at: SystemTime) -> bool {
        unix_nanos(read_at) - self.changed_ns < 2_000_000_000
    }
}

fn unix_nanos(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))
}

/// The result of walking a directory tree.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    /// Manifest files, by path relative to the root, sorted.
    pub(crate) files: Vec<FilePath>,
    /// Other files and symlinks that are not hidden, by path relative to the root.
    pub(crate) other_files: Vec<FilePath>,
    /// Directories, starting with the root.
    pub(crate) directories: Vec<PathBuf>,
    /// Directories that could not be listed.
    pub(crate) unreadable: BTreeMap<PathBuf, Unreadable>,
    /// Whether the starting directory is missing.
    pub(crate) missing: bool,
}

/// Returns whether `path` is a symlink or has several hard links.
pub(crate) fn is_link(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|m| m.file_type().is_symlink() || m.nlink() > 1)
}

/// Walks from `start`, relative to `root`, calling `on_directory` before listing each directory.
pub(crate) fn walk(root: &Path, start: &Path, mut on_directory: impl FnMut(&Path)) -> Walk {
    let mut walk = Walk::default();
    let mut waiting = vec![start.to_owned()];
    while let Some(directory) = waiting.pop() {
        on_directory(&directory);
        let entries = match fs::read_dir(root.join(&directory)) {
            Ok(entries) => entries,
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                walk.missing |= directory == start;
                continue;
            }
            Err(error) => {
                walk.unreadable.insert(directory, Unreadable::Directory(error.to_string()));
                continue;
            }
        };
        walk.directories.push(directory.clone());
        for found in entries {
            let found = match found {
                Ok(found) => found,
                Err(error) => {
                    walk.unreadable.insert(directory, Unreadable::Directory(error.to_string()));
                    break;
                }
            };
            let Ok(kind) = found.file_type() else { continue };
            let name = found.file_name();
            let path = directory.join(&name);
            match entry(&name, kind.is_dir()) {
                Entry::Directory => waiting.push(path),
                Entry::File => walk.files.push(path.as_path().into()),
                Entry::Hidden => {}
                Entry::Other => walk.other_files.push(path.as_path().into()),
            }
        }
    }
    walk.files.sort_unstable();
    walk
}

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error("file not found")]
    Gone,
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
}

/// Reads a regular file inside `root`. The buffer is zeroed on drop because it may contain keys.
fn read_file(root: &Path, path: &Path) -> Result<(Zeroizing<Vec<u8>>, Signature), ReadError> {
    let whole = root.join(path);
    let fail = |error: io::Error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => ReadError::Gone,
        _ => ReadError::Unreadable(Unreadable::File(error.to_string())),
    };
    // `NONBLOCK` keeps a pipe from blocking the thread. `NOFOLLOW` keeps any symlink from bypassing the check.
    let flags = (OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC).bits();
    let open = |path: &Path| OpenOptions::new().read(true).custom_flags(flags.cast_signed()).open(path);
    let file: File = match open(&whole) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::LOOP) => {
            let root = fs::canonicalize(root).map_err(fail)?;
            let target = fs::canonicalize(&whole).map_err(|error| Unreadable::BrokenSymlink(error.to_string()))?;
            if !is_inside(&root, &target) {
                return Err(Unreadable::SymlinkEscapes.into());
            }
            open(&target).map_err(fail)?
        }
        other => other.map_err(fail)?,
    };
    let metadata = file.metadata().map_err(fail)?;
    if !metadata.is_file() {
        return Err(Unreadable::NotRegular.into());
    }
    check_size(metadata.len())?;
    let capacity = usize::try_from(metadata.len()).unwrap_or(0) + 1;
    let mut bytes = Zeroizing::new(Vec::with_capacity(capacity));
    file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(fail)?;
    Ok((bytes, Signature::of(&metadata)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn only_a_recently_truncated_file_counts_as_being_written() {
        let now = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let emptied = |at: SystemTime| {
            let modified_ns = unix_nanos(at);
            let signature =
                Signature { plain: true, device: 1, inode: 1, length: 0, modified_ns, changed_ns: modified_ns };
            signature.is_being_written(now)
        };
        assert!(emptied(now) && emptied(now - Duration::from_millis(150)));
        assert!(!emptied(now - Duration::from_millis(250)));
        assert!(!emptied(now + Duration::from_secs(3_600)), "the clock was set back");
    }

    #[test]
    fn a_signature_is_racy_only_shortly_after_a_change() {
        let signature = Signature { plain: true, device: 1, inode: 1, length: 1, modified_ns: 0, changed_ns: 0 };
        assert!(signature.is_racy(UNIX_EPOCH) && !signature.is_racy(UNIX_EPOCH + Duration::from_secs(2)));
    }

    #[test]
    fn unsafe_files_are_rejected_with_their_reason() {
        let outer = tempfile::tempdir().unwrap();
        let root = outer.path().join("root");
        assert!(read(&root).is_err());
        fs::create_dir_all(root.join("sub")).unwrap();
        fs::write(outer.path().join("out.yaml"), "kind: A\n").unwrap();
        rustix::fs::mkfifoat(rustix::fs::CWD, root.join("pipe"), rustix::fs::Mode::RUSR).unwrap();
        File::create(root.join("long")).unwrap().set_len(1 << 40).unwrap();
        for (name, target) in [("a", "../out.yaml"), ("b", "/dev/zero"), ("c", "c"), ("d", "nowhere"), ("e", "sub")] {
            std::os::unix::fs::symlink(target, root.join(name)).unwrap();
        }
        let error = |name: &str| match parse_file(&root, Path::new(name)) {
            Some((Content::Unreadable(error), None)) => error,
            other => panic!("{name}: {other:?}"),
        };
        for name in ["pipe", "sub", "e", "/dev/zero"] {
            assert_eq!(error(name), Unreadable::NotRegular, "{name}");
        }
        assert_eq!((error("a"), error("b")), (Unreadable::SymlinkEscapes, Unreadable::SymlinkEscapes));
        assert!(matches!((error("c"), error("d")), (Unreadable::BrokenSymlink(_), Unreadable::BrokenSymlink(_))));
        assert_eq!(error("long"), Unreadable::TooLong(crate::ManifestError::TooLong { bytes: 1 << 40 }));
        assert!(parse_file(&root, Path::new("missing")).is_none());
    }
}
