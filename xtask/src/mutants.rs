//! Planted bugs: patches in `e2e/mutants` that the tests must catch.
//!
//! Above its diff, a patch has one or more lines `Caught-by: FILTER`. For each, a matching test of `e2e/tests/sim` must
//! pass without the patch and fail with it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::command::{self, cargo, program_at_root};
use crate::repository;
use crate::test::discovery::{self, Test};
use crate::test::runner::{Outcome, Runner};

const TIMEOUT: Duration = Duration::from_mins(15);

/// Returns whether `path`, relative to the repository root, is a planted bug.
pub(crate) fn is_patch(path: &Path) -> bool {
    path.starts_with("e2e/mutants") && path.extension().is_some_and(|extension| extension == "patch")
}

/// Checks that a patch still applies, without changing any file.
pub(crate) fn check(patch: &Path) -> Result<()> {
    filters(patch)?;
    command::output(git_apply(repository::root(), patch, &["--check"])).map(drop)
}

fn git_apply(tree: &Path, patch: &Path, flags: &[&str]) -> Command {
    let mut git = program_at_root("git", ["apply"]);
    git.current_dir(tree).args(flags).arg(repository::root().join(patch));
    git
}

fn filters(patch: &Path) -> Result<Vec<String>> {
    let text = fs::read_to_string(repository::root().join(patch))?;
    let filters: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("Caught-by: ")).map(String::from).collect();
    ensure!(!filters.is_empty(), "{} has no `Caught-by:` line", patch.display());
    Ok(filters)
}

/// Copies the working tree, so that an interrupted run cannot leave a planted bug in it or in its binaries.
fn copy_tree() -> Result<PathBuf> {
    let tree = repository::target().join("mutants/tree");
    if tree.exists() {
        fs::remove_dir_all(&tree)?;
    }
    for file in repository::files()? {
        fs::create_dir_all(tree.join(&file).with_file_name(""))?;
        fs::copy(repository::root().join(&file), tree.join(&file))?;
    }
    // Otherwise `git apply` resolves paths against the enclosing repository.
    command::output(program_at_root("git", ["init".as_ref(), tree.as_os_str()]))?;
    Ok(tree)
}

fn build(tree: &Path) -> Result<Vec<Test>> {
    let mut build = cargo(["build", "--package", "e2e", "--test", "sim"]);
    build.current_dir(tree).env("CARGO_TARGET_DIR", tree.with_file_name("target"));
    let mut tests = discovery::list(build)?;

    // The name selects the directory of the logs, which must not replace those of the real `sim`.
    for test in &mut tests {
        test.binary = "mutants".to_owned();
    }
    Ok(tests)
}

/// Returns whether a test fails by itself. A timeout does not count, because a slow machine causes that too.
fn fails(test: &Test) -> bool {
    let start = Instant::now();
    let outcome = Runner { jobs: 1, timeout: TIMEOUT, env: &[("SIM_SEEDS", "100")] }.run_one(test);
    matches!(outcome, Ok(Outcome::Failed(_))) && start.elapsed() < TIMEOUT
}

/// Tests the patches whose file name contains one of `names`, or all of them.
pub(crate) fn run(names: &[String]) -> Result<()> {
    let is_selected = |path: &Path| names.is_empty() || names.iter().any(|name| path.to_string_lossy().contains(name));
    let patches: Vec<_> = repository::files()?.into_iter().filter(|path| is_patch(path) && is_selected(path)).collect();
    ensure!(!patches.is_empty(), "no patch in e2e/mutants matches {names:?}");
    let filters = patches.iter().map(|patch| filters(patch)).collect::<Result<Vec<_>>>()?;
    let tree = copy_tree()?;
    let mut tests = build(&tree)?;
    tests.retain(|test| test.matches(&filters.concat()));
    // Unoptimized, 100 seeds that pass take many minutes. The `sim` job runs them without a patch.
    Runner { jobs: 2, timeout: TIMEOUT, env: &[] }.run(&tests)?;

    let mut survivors = Vec::new();
    for (patch, filters) in patches.iter().zip(filters) {
        command::output(git_apply(&tree, patch, &[]))?;
        // A patch that applies may no longer compile. No test catches it then, and the other patches still run.
        let tests = build(&tree).inspect_err(|error| eprintln!("{}: {error:#}", patch.display())).unwrap_or_default();
        for filter in filters {
            let mut matching = tests.iter().filter(|test| test.matches(&[&filter]));
            match matching.find(|test| fails(test)) {
                Some(test) => eprintln!("{}: caught by {test}", patch.display()),
                None => {
                    eprintln!("{}: NOT CAUGHT by {filter}", patch.display());
                    survivors.push(patch);
                }
            }
        }
        command::output(git_apply(&tree, patch, &["--reverse"]))?;
    }
    ensure!(survivors.is_empty(), "planted bugs were not caught: {survivors:?}");
    eprintln!("{} planted bugs, all caught", patches.len());
    Ok(())
}
