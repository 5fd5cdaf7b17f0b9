//! Appends to, truncates and atomically replaces a journal file.
//!
//! The volume is memory-backed and does not survive a reboot, so there is no fsync.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use super::lines::Lines;

/// The single writer of a journal file. Concurrent readers are allowed.
#[derive(Debug)]
pub struct JournalFile {
    path: PathBuf,
    file: File,
    len: u64,
}

impl JournalFile {
    /// Opens or creates the file with mode 0600, and removes a leftover temporary file.
    ///
    /// # Errors
    /// Returns I/O errors.
    pub fn open(path: &Path) -> io::Result<JournalFile> {
        match fs::remove_file(JournalFile::temp_path(path)) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            _ => {}
        }
        let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)?;
        let len = file.metadata()?.len();
        Ok(JournalFile { path: path.to_owned(), file, len })
    }

    /// Returns the path of the temporary file used to replace `path`.
    pub fn temp_path(path: &Path) -> PathBuf {
        let mut temp_path = path.to_owned().into_os_string();
        temp_path.push(".new");
        temp_path.into()
    }

    /// Returns the size in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether the file is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Appends complete lines.
    ///
    /// # Errors
    /// Fails if the volume is full, for example. The caller must then truncate the partial write.
    pub fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        self.file.seek(SeekFrom::Start(self.len))?;
        self.file.write_all(lines)?;
        self.len += lines.len() as u64;
        Ok(())
    }

    /// Like [`JournalFile::append`], for lines that are encoded while they are written.
    ///
    /// # Errors
    /// As for [`JournalFile::append`].
    pub fn append_lines(&mut self, lines: &Lines) -> io::Result<()> {
        self.file.seek(SeekFrom::Start(self.len))?;
        lines.write_to(&mut self.file)?;
        self.len += lines.len() as u64;
        Ok(())
    }

    /// Truncates the file to `len` bytes.
    ///
    /// # Errors
    /// Returns I/O errors.
    pub fn truncate(&mut self, len: u64) -> io::Result<()> {
        self.file.set_len(len)?;
        self.len = len;
        Ok(())
    }

    /// Prepares to replace the file with `content`. Do not append until [`JournalFile::adopt`] returns.
    pub fn compaction(&self, content: Lines) -> Compaction {
        Compaction { path: self.path.clone(), content }
    }

    /// Replaces the file with a compacted one. Returns the old file, which can be slow to close.
    ///
    /// # Errors
    /// Fails if the rename fails, keeping the old file.
    pub fn adopt(&mut self, compacted: Compacted) -> io::Result<File> {
        fs::rename(JournalFile::temp_path(&self.path), &self.path)?;
        self.len = compacted.len;
        Ok(std::mem::replace(&mut self.file, compacted.file))
    }

    /// Atomically replaces the content.
    ///
    /// # Errors
    /// Returns I/O errors, keeping the old file.
    pub fn replace(&mut self, content: &Lines) -> io::Result<()> {
        let written = write_temp(&self.path, content)?;
        self.adopt(written).map(drop)
    }
}

/// A pending compaction. Its cost grows with the journal, so run it on a blocking thread.
#[derive(Debug)]
pub struct Compaction {
    path: PathBuf,
    content: Lines,
}

/// A compacted journal in a temporary file.
#[derive(Debug)]
pub struct Compacted {
    file: File,
    len: u64,
}

impl Compaction {
    /// Writes the compacted journal to a temporary file.
    ///
    /// # Errors
    /// Fails if the volume is full, for example. No temporary file remains.
    pub fn run(self) -> io::Result<Compacted> {
        write_temp(&self.path, &self.content)
    }
}

impl Compacted {
    /// Returns the size in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether the file is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

/// Writes the temporary file for `path`, removing it on failure.
fn write_temp(path: &Path, content: &Lines) -> io::Result<Compacted> {
    let len = content.len() as u64;
    let temp_path = JournalFile::temp_path(path);
    let written =
        OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(&temp_path).and_then(|mut file| {
            reserve(&file, len)?;
            content.write_to(&mut file)?;
            Ok(Compacted { file, len })
        });
    if written.is_err() {
        // Report the original error. The next start removes any leftover file.
        let _ignored = fs::remove_file(&temp_path);
    }
    written
}

/// Allocates all space up front, so that a failing compaction does not briefly fill the volume for other writers.
fn reserve(file: &File, len: u64) -> io::Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len) {
        // Without fallocate support, the writes report a full volume.
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) | Ok(()) => Ok(()),
        Err(e) => Err(e.into()),
    }
}
