//! This module installs the programs that the benchmarks need besides ScalWS, through `cargo xtask peer`.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};

/// Returns the path of the program.
pub(crate) fn peer(name: &str) -> Result<PathBuf> {
    let output = Command::new(e2e::cluster::xtask()?).args(["peer", name]).stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "failed to install {name}");
    Ok(String::from_utf8(output.stdout)?.lines().last().unwrap_or_default().into())
}
