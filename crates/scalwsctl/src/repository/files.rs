//! Reads the files that the paths on the command line name.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use manifests::{FileBytes, Unreadable};

use super::layout::normalize;

/// The name that standard input has in a report.
pub(super) const STDIN: &str = "/dev/stdin";
/// Bounds the memory for an endless stream. The rendered manifests of a cluster can exceed the limit for one file.
const MAX_STREAM_BYTES: u64 = 256 * 1024 * 1024;

/// Reads files and directories, and standard input for `-`. Each is read once.
pub(super) fn read(paths: &[PathBuf]) -> Result<BTreeMap<PathBuf, FileBytes>> {
    let roots = Vec::from_iter(paths.iter().filter_map(|path| path.canonicalize().ok()));
    let mut files = BTreeMap::new();
    for path in BTreeSet::from_iter(paths) {
        files.extend(read_path(path, &roots).with_context(|| format!("failed to read {}", path.display()))?);
    }
    Ok(files)
}

fn read_path(path: &Path, roots: &[PathBuf]) -> io::Result<Vec<(PathBuf, FileBytes)>> {
    if path == Path::new("-") {
        return Ok(vec![(STDIN.into(), Ok(read_stream(io::stdin())?.into()))]);
    }
    if !path.is_dir() {
        return Ok(vec![(normalize(path), Ok(read_stream(File::open(path)?)?.into()))]);
    }

    let mut files = Vec::new();
    for (file, bytes) in manifests::read_files(path)? {
        files.push((normalize(&path.join(&*file)), bytes));
    }
    for link in links_to_other_directories(path, roots) {
        let why = "it is a symlink, which is not followed; add its target to the input";
        files.push((normalize(&link), Err(Unreadable::Directory(why.to_owned()))));
    }
    Ok(files)
}

fn read_stream(stream: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream.take(MAX_STREAM_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_STREAM_BYTES {
        return Err(io::Error::other(format!("it has more than {MAX_STREAM_BYTES} bytes")));
    }
    Ok(bytes)
}

/// Returns the symlinks below `directory` to a directory that none of the canonical `roots` includes.
/// [`manifests::read_files`] skips them without an error, but it does report a directory that cannot be listed.
fn links_to_other_directories(directory: &Path, roots: &[PathBuf]) -> Vec<PathBuf> {
    let mut links = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if !manifests::is_scanned(directory, &path) || !path.is_dir() {
            continue;
        }
        if !path.is_symlink() {
            links.extend(links_to_other_directories(&path, roots));
            continue;
        }

        let Ok(target) = path.canonicalize() else { continue };
        if !roots.iter().any(|root| manifests::is_scanned(root, &target)) {
            links.push(path);
        }
    }
    links
}
