//! This build's programs must open, whole, what each release stored. The rate limit counters need a server, and so are
//! in the cluster tier.

use anyhow::Result;
use e2e::stored_formats::{CA_SECRET, CLUSTER, DIRECTORY, JOIN_TOKEN, SNIPPETS, STARTUP, UP_FILES, VOLUME};

#[test]
fn a_controller_resumes_from_the_objects_of_each_release() -> Result<()> {
    CLUSTER.open_all_releases()
}

#[test]
fn a_controller_resumes_from_the_files_of_each_release() -> Result<()> {
    DIRECTORY.open_all_releases()
}

#[test]
fn a_ca_rotation_of_each_release_continues_from_every_stage() -> Result<()> {
    CA_SECRET.open_all_releases()
}

#[test]
fn an_agent_enrolls_with_the_ca_directory_and_join_token_of_each_release() -> Result<()> {
    JOIN_TOKEN.open_all_releases()
}

#[test]
fn snippets_that_each_release_replaced_stay_replaced() -> Result<()> {
    SNIPPETS.open_all_releases()
}

#[test]
fn the_volume_of_each_release_still_loads() -> Result<()> {
    VOLUME.open_all_releases()
}

#[test]
fn a_proxy_reads_the_startup_files_of_each_release() -> Result<()> {
    STARTUP.open_all_releases()
}

#[test]
fn scalwsctl_reads_the_state_directory_of_each_release() -> Result<()> {
    UP_FILES.open_all_releases()
}
