//! Builds the previous release, which the nightly upgrade test starts from.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::command::{self, cargo, program_at_root};
use crate::repository;

/// The commit of 0.2.0. It changes only when a new version begins, and never to get past a failure of the test.
const PREVIOUS_RELEASE: &str = "f9b0b99692c4e9d9ce058100cfc6d235b053b872";

/// Unpacks and builds `revision`, by default the previous release. Returns the root of its tree, whose debug binaries
/// are in `target/debug`.
pub(crate) fn build(revision: Option<&str>) -> Result<PathBuf> {
    let git = |arguments: &[&str]| command::output(program_at_root("git", arguments)).map(|out| out.trim().to_owned());
    let revision = revision.unwrap_or(PREVIOUS_RELEASE);
    let commit = git(&["rev-parse", "--verify", &format!("{revision}^{{commit}}")])
        .with_context(|| format!("{revision} is not a commit of this clone; it needs the full history"))?;
    eprintln!("upgrading from {commit}");

    let tree = repository::target().join("upgrade").join(&commit);
    fs::create_dir_all(&tree)?;
    let archive = tree.with_extension("tar");
    git(&["archive", &format!("--output={}", archive.display()), &commit])?;
    let mut unpack = program_at_root("tar", ["--extract", "--file"]);
    unpack.arg(archive).current_dir(&tree);
    command::output(unpack)?;
    let mut build = cargo(["build", "--locked", "--bins", "--target-dir=target"]);
    build.current_dir(&tree);
    command::succeed(build)?;
    Ok(tree)
}
