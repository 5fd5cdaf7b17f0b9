//! Reads the files that the paths on the command line name.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use manifests::{FileBytes, Unreadable};

use super::layout::normalize;

/// The name that standard input has in a report.
pub(super) const STDIN: &str = "/dev/stdin";
/// Bounds the memory for an endless stream. The rendered manifests of a cluster can exceed the limit for one file.
const MAX_STREAM_BYTES: u64 = 256 * 1024 * 1024;
/// The extensions that template engines add to the name of a YAML file.
const TEMPLATE_EXTENSIONS: [&str; 7] = ["envsubst", "gotmpl", "j2", "jinja", "template", "tmpl", "tpl"];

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

    // A symlink to a directory is not followed, so it could hide an Ingress.
    let is_unread_link = |entry: &Path| entry.is_symlink() && entry.is_dir() && !is_included(entry, roots);
    let found = manifests::read_files(path, |entry| may_become_a_manifest(entry) || is_unread_link(entry))?;

    let mut files = Vec::new();
    for (file, mut bytes) in found {
        let file = path.join(&*file);
        if is_unread_link(&file) {
            let why = "it is a symlink, which is not followed; add its target to the input";
            bytes = Err(Unreadable::Directory(why.to_owned()));
        }
        files.push((normalize(&file), bytes));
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

/// Returns whether a file has a name like `ingress.yaml.j2` or `ingress.YAML`, which the controller would not read.
fn may_become_a_manifest(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let rendered = match name.rsplit_once('.') {
        Some((stem, extension)) if TEMPLATE_EXTENSIONS.contains(&extension) => stem,
        _ => &name,
    };
    rendered.ends_with(".yaml") || rendered.ends_with(".yml") || has_upper_case_extension(path)
}

/// Returns whether a file has a name like `ingress.YAML`. In a directory, kubectl and the controller skip such a file.
pub(super) fn has_upper_case_extension(path: &Path) -> bool {
    let Some(extension) = path.extension() else { return false };
    ["yaml", "yml", "json"].iter().any(|known| extension != *known && extension.eq_ignore_ascii_case(known))
}

/// Returns whether reading the canonical `roots` includes the target of `link`.
fn is_included(link: &Path, roots: &[PathBuf]) -> bool {
    link.canonicalize().is_ok_and(|target| roots.iter().any(|root| manifests::is_scanned(root, &target)))
}
