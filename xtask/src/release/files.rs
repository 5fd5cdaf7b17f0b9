//! File operations whose errors name the path, and reproducible tar archives.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::command::{self, program_at_root};

/// Replaces `directory` with an empty one and returns it.
pub(super) fn recreate(directory: PathBuf) -> Result<PathBuf> {
    if directory.exists() {
        fs::remove_dir_all(&directory).with_context(|| format!("failed to delete {}", directory.display()))?;
    }
    fs::create_dir_all(&directory).with_context(|| format!("failed to create {}", directory.display()))?;
    Ok(directory)
}

/// Creates `directory` if it is missing, and returns its absolute path. Fails if it has any entry.
pub(super) fn require_empty(directory: &Path) -> Result<PathBuf> {
    fs::create_dir_all(directory).with_context(|| format!("failed to create {}", directory.display()))?;
    ensure!(list(directory)?.is_empty(), "{} is not empty; choose a new directory", directory.display());
    Ok(directory.canonicalize()?)
}

/// Returns the entries of a directory, sorted.
pub(super) fn list(directory: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory).with_context(|| format!("failed to list {}", directory.display()))?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// Copies a file with its mode, following symbolic links and creating parent directories.
pub(super) fn copy(from: &Path, to: &Path) -> Result<()> {
    let copied = fs::create_dir_all(to.with_file_name("")).and_then(|()| fs::copy(from, to));
    copied.map(drop).with_context(|| format!("failed to copy {} to {}", from.display(), to.display()))
}

/// Writes a file, creating parent directories.
pub(super) fn write(path: &Path, text: &str) -> Result<()> {
    let written = fs::create_dir_all(path.with_file_name("")).and_then(|()| fs::write(path, text));
    written.with_context(|| format!("failed to write {}", path.display()))
}

/// Archives `members` of `directory` with a fixed order, owner, mode and Unix `time`. A `.gz` archive is compressed.
pub(super) fn tar(directory: &Path, members: &[&str], time: u64, archive: &Path) -> Result<()> {
    let mut tar = program_at_root("tar", ["--create", "--auto-compress", "--format=gnu", "--sort=name"]);
    tar.args(["--owner=0", "--group=0", "--numeric-owner", "--mode=u=rwX,go=rX", &format!("--mtime=@{time}")]);
    tar.arg("--file").arg(archive).arg("--directory").arg(directory).args(members);
    command::output(tar).map(drop)
}
