//! The fixtures of a release are never edited, so each release has a pinned digest.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use e2e::stored_formats::files::{list, releases};
use proxy_api::Digest;

/// Add a line for a new release. Never change one: if a test fails on a fixture, the code has to change.
const PINNED: [(&str, &str); 2] = [
    ("0.1.0", "a8d379210b60862389fd413a8f4a86a5a0f79804cbf2ae1cf02398cf7108e6fa"),
    ("0.2.0", "1eedc6c8c92cacaac1af406501ab4075eb4557ee62caefc87460b11e5d3fd65e"),
];

/// Returns a digest of the names and contents of all files of a release.
fn digest(release: &Path) -> Result<String> {
    let mut lines = String::new();
    for file in list(release)? {
        lines += &format!("{} {}\n", Digest::of(&fs::read(release.join(&file))?), file.display());
    }
    Ok(Digest::of(lines.as_bytes()).to_string())
}

#[test]
fn no_file_of_a_release_is_changed_added_or_removed() -> Result<()> {
    let mut found = Vec::new();
    for release in releases()? {
        found.push((release.file_name().unwrap_or_default().display().to_string(), digest(&release)?));
    }

    let pinned = PINNED.map(|(release, digest)| (release.to_owned(), digest.to_owned()));
    ensure!(found == pinned, "the fixtures have the digests {found:#?}; restore them from Git, or pin a new release");
    Ok(())
}
