//! Runs the commands of the changelog and of the upgrade guide, as they are written.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use e2e::cluster::built;
use e2e::cluster::release::charts;
use e2e::markdown::{commands, section};

use super::{Fixture, VERSION};

fn read(page: &str) -> Result<String> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page);
    fs::read_to_string(file).with_context(|| page.to_owned())
}

/// Returns the `sh` blocks of a section of the upgrade guide, which must have `N`.
pub(super) fn guide<const N: usize>(heading: &str) -> Result<[String; N]> {
    let blocks = commands(section(&read("docs/guides/upgrade.md")?, heading)?);
    let count = blocks.len();
    blocks.try_into().ok().with_context(|| format!("the section {heading:?} has {count} blocks of commands, not {N}"))
}

/// Returns the `sh` blocks of this version's upgrade steps.
pub(super) fn upgrade_steps() -> Result<Vec<String>> {
    let changelog = read("CHANGELOG.md")?;
    let mut subsections = section(&changelog, VERSION)?.split("\n### ");
    let steps = subsections.find(|text| text.starts_with("Upgrade steps\n")).context("no upgrade steps")?;
    Ok(commands(steps))
}

/// Runs `script` with the `scalwsctl` in the directory `programs`, and this tree's charts in place of the published
/// ones. This thread must be in the cluster's network namespace.
pub(super) fn run(fixture: &Fixture, programs: &Path, script: &str) -> Result<()> {
    let script = script.replace("VERSION", VERSION).replace("oci://REGISTRY/charts/", &format!("'{}'", charts("")));
    let mut path = vec![programs.to_owned(), built("current/bin").context("no cluster binaries")?];
    path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));

    let home = tempfile::tempdir()?;
    let mut bash = Command::new("bash");
    bash.args(["-euxo", "pipefail", "-c", &script]).current_dir(&home).stdin(Stdio::null());
    bash.env_clear().env("HOME", home.path()).env("PATH", std::env::join_paths(path)?);
    let status = bash.env("KUBECONFIG", fixture.release.plane.kubeconfig()).status()?;
    ensure!(status.success(), "{status}:\n{script}\n{}", fixture.release.logs());
    Ok(())
}
