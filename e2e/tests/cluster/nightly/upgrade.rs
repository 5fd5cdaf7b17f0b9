//! After a rollback, the previous release must open, whole, what this build has stored.

use std::path::PathBuf;

use anyhow::{Context, Result};
use e2e::process::with_programs;
use e2e::stored_formats::{
    CA_SECRET, CLUSTER, DIRECTORY, Format, JOIN_TOKEN, RATE_LIMITS, SNIPPETS, STARTUP, UP_FILES, VOLUME,
};
use testkit::not_run;

/// The variable that names the tree of the previous release, with its binaries in `target/debug`.
const PREVIOUS: &str = "SCALWS_UPGRADE_FROM";

fn ensure_previous_release_opens(format: Format) -> Result<()> {
    let Some(tree) = std::env::var_os(PREVIOUS) else {
        not_run("a rollback of the stored data", "it needs the previous release; run `cargo xtask nightly upgrade`");
        return Ok(());
    };
    let stored = tempfile::tempdir()?;
    (format.record)(stored.path()).context("this build failed to store its data")?;

    let programs = PathBuf::from(tree).join("target/debug");
    with_programs(Some(&programs), || (format.open)(stored.path()))
}

#[test]
fn the_previous_release_resumes_from_the_objects_of_this_build() -> Result<()> {
    ensure_previous_release_opens(CLUSTER)
}

#[test]
fn the_previous_release_resumes_from_the_files_of_this_build() -> Result<()> {
    ensure_previous_release_opens(DIRECTORY)
}

#[test]
fn the_previous_release_continues_a_ca_rotation_of_this_build() -> Result<()> {
    ensure_previous_release_opens(CA_SECRET)
}

#[test]
fn the_previous_release_accepts_a_join_token_of_this_build() -> Result<()> {
    ensure_previous_release_opens(JOIN_TOKEN)
}

#[test]
fn the_previous_release_keeps_the_rate_limit_counters_of_this_build() -> Result<()> {
    ensure_previous_release_opens(RATE_LIMITS)
}

#[test]
fn the_previous_release_accepts_the_replaced_snippets_of_this_build() -> Result<()> {
    ensure_previous_release_opens(SNIPPETS)
}

#[test]
fn the_previous_release_loads_the_volume_of_this_build() -> Result<()> {
    ensure_previous_release_opens(VOLUME)
}

#[test]
fn the_previous_release_reads_the_startup_files_of_this_build() -> Result<()> {
    ensure_previous_release_opens(STARTUP)
}

#[test]
fn the_previous_release_reads_the_state_directory_of_this_build() -> Result<()> {
    ensure_previous_release_opens(UP_FILES)
}
