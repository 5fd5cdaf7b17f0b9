//! Detects that another process has changed a file or directory, without reading it.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Inode, size and modification time, or `None` if the path does not exist.
type Stamp = Option<(u64, u64, i64, i64)>;

/// Compares the metadata of a path with what this process left behind.
#[derive(Debug)]
pub(super) struct TamperCheck {
    path: PathBuf,
    expected: Stamp,
    tampered: bool,
}

impl TamperCheck {
    pub(super) fn new(path: PathBuf) -> TamperCheck {
        TamperCheck { expected: stamp(&path).ok().flatten(), path, tampered: false }
    }

    /// Returns whether a change was seen since the last [`TamperCheck::reset`]. Call this before each write too,
    /// because the write would hide the change.
    pub(super) fn is_tampered(&mut self) -> bool {
        self.tampered |= stamp(&self.path).is_ok_and(|stamp| stamp != self.expected);
        self.tampered
    }

    /// Records damage that was found by reading.
    pub(super) fn set_tampered(&mut self) {
        self.tampered = true;
    }

    /// Records a write by this process.
    pub(super) fn record_write(&mut self) {
        self.expected = stamp(&self.path).unwrap_or(self.expected);
    }

    /// Records that the whole content was replaced or verified.
    pub(super) fn reset(&mut self) {
        self.record_write();
        self.tampered = false;
    }
}

fn stamp(path: &Path) -> io::Result<Stamp> {
    match path.metadata() {
        Ok(data) => Ok(Some((data.ino(), data.len(), data.mtime(), data.mtime_nsec()))),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}
