//! Builds the four shipped binaries.

use std::path::PathBuf;

use anyhow::Result;
use clap::ValueEnum;

use crate::command::{self, cargo};
use crate::repository;

/// The names of the shipped binaries.
pub(crate) const NAMES: [&str; 4] = ["scalwsctl", "scalwsd", "scalws-controller", "scalws-agent"];

/// A Cargo profile in the workspace manifest.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Profile {
    /// What the tests use. The binaries have test hooks.
    Dev,
    /// Optimized, for local use.
    Release,
    /// Fully optimized, for images and benchmarks.
    Dist,
}

impl Profile {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Profile::Dev => "dev",
            Profile::Release => "release",
            Profile::Dist => "dist",
        }
    }

    /// Returns the name of its directory in `target`.
    pub(crate) fn directory(self) -> &'static str {
        if matches!(self, Profile::Dev) { "debug" } else { self.name() }
    }
}

/// Builds the binaries and returns their directory.
pub(crate) fn build(profile: Profile) -> Result<PathBuf> {
    let mut build = cargo(["build", "--profile", profile.name()]);
    build.args(NAMES.iter().flat_map(|name| ["--bin", name]));
    if matches!(profile, Profile::Dev) {
        // This selects the same features as the tests do, so nothing is compiled twice.
        build.arg("--workspace");
    }
    command::succeed(build)?;
    Ok(repository::target().join(profile.directory()))
}
