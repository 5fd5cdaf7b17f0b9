//! This module finds and runs the third-party clients.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::process::{ChildGuard, tail};
use testkit::not_run;

/// Only a client that hangs reaches this.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Finds a program that `cargo xtask test --cluster` installs at `path` below `target`, or reports `what` as not run.
pub(super) fn find(what: &str, path: &str) -> Option<PathBuf> {
    let this = std::env::current_exe().unwrap_or_default();
    let found = this.ancestors().map(|dir| dir.join(path)).find(|path| path.is_file());
    if found.is_none() {
        not_run(what, &format!("target/{path} is missing; `cargo xtask test --cluster` installs it"));
    }
    found
}

/// Returns a command that ignores the user's configuration, including proxy variables.
pub(super) fn isolated(program: &Path, home: &Path) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command.env("HOME", home).current_dir(home);
    command
}

/// Runs a command and returns its stdout and stderr. A nonzero exit code is an error.
pub(super) fn run(command: &mut Command) -> Result<(String, String)> {
    let dir = tempfile::tempdir()?;
    let (stdout, stderr) = (dir.path().join("stdout"), dir.path().join("stderr"));
    command.stdout(File::create(&stdout)?).stderr(File::create(&stderr)?);
    let output = || format!("{}\n{}", tail(&stdout, 80), tail(&stderr, 80));
    let status = ChildGuard::spawn(command)?.wait(TIMEOUT).with_context(output)?;
    ensure!(status.success(), "{}: {status}\n{}", command.get_program().display(), output());
    Ok((fs::read_to_string(stdout)?, fs::read_to_string(stderr)?))
}
