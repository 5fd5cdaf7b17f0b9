//! Finds the fixtures of the releases in `e2e/fixtures`.

use std::path::{Path, PathBuf};

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures")
}

/// Returns the directory with the fixtures of a release, such as `0.1.0`.
pub fn release(version: &str) -> PathBuf {
    fixtures().join(version)
}

/// Returns the directory with the fixtures of the newest release that has any.
///
/// # Panics
/// Panics if there is none.
pub fn previous_release() -> PathBuf {
    let numbers = |name: &str| name.split('.').map(|number| number.parse().ok()).collect::<Option<Vec<u32>>>();
    let entries = std::fs::read_dir(fixtures()).expect("e2e/fixtures is a directory").flatten();
    let versions = entries.filter_map(|entry| Some((numbers(entry.file_name().to_str()?)?, entry.path())));
    versions.max().expect("a release has fixtures").1
}
