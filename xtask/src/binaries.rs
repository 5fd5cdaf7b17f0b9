//! Builds the four shipped binaries.

use std::path::PathBuf;

use anyhow::Result;

use crate::command::{self, cargo};
use crate::repository;

/// The names of the shipped binaries.
pub(crate) const NAMES: [&str; 4] = ["scalwsctl", "scalwsd", "scalws-controller", "scalws-agent"];

/// Builds the binaries, either as they are shipped or as the tests use them, and returns their directory.
pub(crate) fn build(release: bool) -> Result<PathBuf> {
    // `--workspace` selects the same features as the tests do, so nothing is compiled twice.
    let (flag, directory) = if release { ("--release", "release") } else { ("--workspace", "debug") };
    command::succeed(cargo(["build", flag].into_iter().chain(NAMES.iter().flat_map(|name| ["--bin", name]))))?;
    Ok(repository::target().join(directory))
}
