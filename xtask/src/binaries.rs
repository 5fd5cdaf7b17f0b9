//! Builds the four shipped binaries.

use std::path::PathBuf;

use anyhow::Result;

use crate::command::{self, cargo};
use crate::repository;

/// The names of the shipped binaries.
pub(crate) const NAMES: [&str; 4] = ["scalwsctl", "scalwsd", "scalws-controller", "scalws-agent"];

/// A Cargo profile in the workspace manifest.
#[derive(Clone, Copy)]
pub(crate) enum Profile {
    /// What the tests use. The binaries have test hooks.
    Dev,
    /// Optimized, for local use.
    Release,
    /// Fully optimized, for images and benchmarks.
    Dist,
}

/// Builds the binaries and returns their directory.
pub(crate) fn build(profile: Profile) -> Result<PathBuf> {
    let (flag, directory) = match profile {
        // `--workspace` selects the same features as the tests do, so nothing is compiled twice.
        Profile::Dev => ("--workspace", "debug"),
        Profile::Release => ("--release", "release"),
        Profile::Dist => ("--profile=dist", "dist"),
    };
    command::succeed(cargo(["build", flag].into_iter().chain(NAMES.iter().flat_map(|name| ["--bin", name]))))?;
    Ok(repository::target().join(directory))
}
