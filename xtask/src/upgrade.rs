//! Builds the earlier commit that the nightly upgrade test starts from.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::command::{self, cargo, program_at_root};
use crate::repository;

/// The commit to upgrade from while there is no earlier release. It is the first whose proxy has the flags and probes that
/// the chart uses, which an upgrade in two steps needs.
const BEFORE_FIRST_RELEASE: &str = "ba60ff221d4506edec6d4811dd29a6d1e9695d6e";

/// Unpacks and builds `revision`, by default the last release before `HEAD`. Returns the root of its tree, whose debug
/// binaries are in `target/debug`.
pub(crate) fn build(revision: Option<&str>) -> Result<PathBuf> {
    let git = |arguments: &[&str]| command::output(program_at_root("git", arguments)).map(|out| out.trim().to_owned());
    let last_release = git(&["describe", "--tags", "--abbrev=0", "--match=v[0-9]*", "HEAD^"]).ok();
    let revision = revision.or(last_release.as_deref()).unwrap_or(BEFORE_FIRST_RELEASE);
    let commit = git(&["rev-parse", "--verify", &format!("{revision}^{{commit}}")])
        .with_context(|| format!("{revision} is not a commit of this clone; it needs the full history and the tags"))?;
    eprintln!("upgrading from {}", git(&["describe", "--tags", "--always", &commit])?);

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
