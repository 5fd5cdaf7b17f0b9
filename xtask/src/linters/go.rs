//! Runs golangci-lint, which checks whole packages, and keeps what it reports about the selected files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::command::{self, program_at_root};
use crate::repository;

/// Built from source, because the linter must be compiled with the release of Go that it checks.
const LINTER: &str = "github.com/golangci/golangci-lint/v2/cmd/golangci-lint";
const VERSION: &str = "v2.16.0";

/// The limits are lifted, because the issues of exempt files would count against them.
const ARGUMENTS: [&str; 8] = [
    "run",
    "--no-config",
    "--allow-parallel-runners",
    "--issues-exit-code=0",
    "--max-issues-per-linter=0",
    "--max-same-issues=0",
    "--show-stats=false",
    "--output.json.path=stdout",
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    issues: Vec<Issue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Issue {
    from_linter: String,
    text: String,
    pos: Position,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Position {
    /// Relative to the package.
    filename: PathBuf,
    line: usize,
}

pub(super) fn lint(files: &[PathBuf]) -> Result<()> {
    let packages: BTreeSet<&Path> = files.iter().filter_map(|file| file.parent()).collect();

    let mut count = 0;
    for package in packages {
        for Issue { from_linter, text, pos } in issues(package)? {
            let file = package.join(pos.filename);
            // No linter runs on a package that does not compile, whichever file is at fault.
            if files.contains(&file) || from_linter == "typecheck" {
                eprintln!("{}:{}: {text} ({from_linter})", file.display(), pos.line);
                count += 1;
            }
        }
    }

    ensure!(count == 0, "golangci-lint found {count} problems");
    Ok(())
}

/// Builds the linter once into the user's cache, which the workflows keep, unlike the build cache of Go.
fn linter() -> Result<PathBuf> {
    let go_version = command::output(program_at_root("go", ["env", "GOVERSION"]))?;
    let dir = repository::cache().join(format!("tools/golangci-lint-{VERSION}-{}", go_version.trim()));
    let binary = dir.join("golangci-lint");

    if !binary.is_file() {
        let mut install = program_at_root("go", ["install", &format!("{LINTER}@{VERSION}")]);
        install.env("GOBIN", dir);
        command::succeed(install)?;
    }
    Ok(binary)
}

fn issues(package: &Path) -> Result<Vec<Issue>> {
    let mut lint = program_at_root(linter()?, ARGUMENTS);
    lint.arg(".").current_dir(repository::root().join(package));

    let json = command::output(lint)?;
    let output: Output = serde_json::from_str(&json).context("failed to parse the output of golangci-lint")?;
    Ok(output.issues)
}
