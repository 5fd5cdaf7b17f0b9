//! This module records what a release stores, and checks that another release opens all of it. See
//! `e2e/fixtures/README.md`.
//!
//! Both directions run the binaries that [`crate::process::program`] finds, so the same code serves every release.

mod ca_secret;
mod controller;
mod fake_cluster;
pub mod files;
mod join_token;
mod json;
mod rate_limits;
mod sandbox;
mod snippets;
mod startup;
mod up_files;
mod volume;

use std::path::Path;

use anyhow::{Context, Result};

use files::RECORD;

const WHAT_TO_DO: &str = "Keep reading what the release wrote, and make the new form an addition. Never edit a fixture";

/// Stores that are recorded and opened together. Both functions take the directory of a release.
#[derive(Clone, Copy, Debug)]
pub struct Format {
    /// Makes the programs write the stores, and saves them.
    pub record: fn(&Path) -> Result<()>,
    /// Gives the saved stores to the programs, and fails if they lose or ignore anything.
    pub open: fn(&Path) -> Result<()>,
}

/// The CA Secret at each stage of a rotation.
pub const CA_SECRET: Format = Format { record: ca_secret::record, open: ca_secret::open };
/// What a controller stores in Kubernetes objects.
pub const CLUSTER: Format = Format { record: controller::record_cluster, open: controller::open_cluster };
/// What a controller without an API server stores in files.
pub const DIRECTORY: Format = Format { record: controller::record_directory, open: controller::open_directory };
/// A CA directory and a join token.
pub const JOIN_TOKEN: Format = Format { record: join_token::record, open: join_token::open };
/// The counters of fleet-wide rate limits. Opening them needs Redis or Valkey.
pub const RATE_LIMITS: Format = Format { record: rate_limits::record, open: rate_limits::open };
/// The annotation `scalws.io/replaces-snippets`.
pub const SNIPPETS: Format = Format { record: snippets::record, open: snippets::open };
/// The files with which `scalwsd` marks its start and its termination.
pub const STARTUP: Format = Format { record: startup::record, open: startup::open };
/// The files through which `scalwsctl up` describes itself.
pub const UP_FILES: Format = Format { record: up_files::record, open: up_files::open };
/// The journals and keys of a proxy.
pub const VOLUME: Format = Format { record: volume::record, open: volume::open };

impl Format {
    /// Opens the fixture of every release. If [`RECORD`] names a release, first records its fixture.
    pub fn open_all_releases(self) -> Result<()> {
        files::record_if_requested(self.record).context(RECORD)?;

        for release in files::releases()? {
            (self.open)(&release).with_context(|| format!("{}: {WHAT_TO_DO}", release.display()))?;
        }
        Ok(())
    }
}
