//! These functions find the fixtures of the releases, and add files to them without replacing any.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// The environment variable that names the release to record.
pub const RECORD: &str = "RECORD_RELEASE";

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures")
}

/// Returns the directory of each release, oldest first.
pub fn releases() -> Result<Vec<PathBuf>> {
    let mut releases = Vec::new();
    for entry in fs::read_dir(fixtures())? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() {
            continue;
        }
        let name = entry.file_name().to_string_lossy().into_owned();
        let numbers: Result<Vec<u32>, _> = name.split('.').map(str::parse).collect();
        releases.push((numbers.with_context(|| format!("{name} is not a version"))?, entry.path()));
    }
    ensure!(!releases.is_empty(), "there is no fixture");

    releases.sort();
    Ok(releases.into_iter().map(|(_, path)| path).collect())
}

/// If [`RECORD`] names a release, calls `record` with an empty directory and adds its files to that release.
pub fn record_if_requested(record: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let Ok(version) = std::env::var(RECORD) else { return Ok(()) };
    let staging = tempfile::tempdir()?;
    record(staging.path())?;
    copy_new(staging.path(), &fixtures().join(version))
}

/// Returns the relative paths of all regular files below a directory, in order.
pub fn list(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let entry = entry?;
        let name = PathBuf::from(entry.file_name());
        if entry.file_type()?.is_dir() {
            files.extend(list(&entry.path())?.iter().map(|inner| name.join(inner)));
        } else if entry.file_type()?.is_file() {
            files.push(name);
        }
    }
    files.sort();
    Ok(files)
}

/// Copies all files below a directory. Copies none if one of them exists.
pub fn copy_new(from: &Path, to: &Path) -> Result<()> {
    let files = list(from)?;
    for file in &files {
        ensure!(!to.join(file).exists(), "{} exists, and is never replaced", to.join(file).display());
    }
    files.iter().try_for_each(|file| copy_file(&from.join(file), &to.join(file)))
}

pub(super) fn copy_file(from: &Path, to: &Path) -> Result<()> {
    write_new(to, &fs::read(from).with_context(|| from.display().to_string())?)
}

/// Creates a file and its directories. They are private, because the programs refuse keys that others can read.
pub(super) fn write_new(path: &Path, contents: &[u8]) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path.parent().context("a file without a directory")?)?;
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    Ok(file.with_context(|| path.display().to_string())?.write_all(contents)?)
}
