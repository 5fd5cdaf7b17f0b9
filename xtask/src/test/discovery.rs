//! Builds the test binaries, lists their tests and assigns each test to a tier.

use std::fmt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::command::{self, cargo};

/// The command that runs a test.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Tier {
    /// `cargo xtask test`.
    Default,
    /// `cargo xtask test --cluster`: the tests in `e2e/tests/cluster`.
    Cluster,
    /// Only `cargo xtask nightly`: the tests in any module named `nightly`.
    Nightly,
}

/// One `#[test]` function.
#[derive(Clone, Default)]
pub(crate) struct Test {
    /// The crate and test target, such as `e2e/process`.
    pub(crate) binary: String,
    /// The module path and function name.
    pub(crate) name: String,
    pub(super) executable: PathBuf,
    /// The crate's directory, which is the test's working directory.
    pub(super) directory: PathBuf,
}

impl Test {
    pub(crate) fn tier(&self) -> Tier {
        match self.binary.as_str() {
            _ if self.is_in_module("nightly") => Tier::Nightly,
            "e2e/cluster" => Tier::Cluster,
            _ => Tier::Default,
        }
    }

    pub(crate) fn is_in_module(&self, module: &str) -> bool {
        self.name.split("::").any(|segment| segment == module)
    }

    /// Returns whether the full name contains one of `filters`, or there are none.
    pub(crate) fn matches(&self, filters: &[impl AsRef<str>]) -> bool {
        filters.is_empty() || filters.iter().any(|filter| self.to_string().contains(filter.as_ref()))
    }
}

impl fmt::Display for Test {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.binary, self.name)
    }
}

/// Builds the binaries and tests of the whole workspace and returns the tests of all tiers.
pub(crate) fn workspace_tests() -> Result<Vec<Test>> {
    list(cargo(["build", "--workspace", "--bins", "--tests"]))
}

/// Runs a `cargo build` command and returns the tests that it built.
pub(crate) fn list(mut build: Command) -> Result<Vec<Test>> {
    eprintln!("$ {}", command::show(&build));
    build.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit());
    let mut tests = Vec::new();
    for line in command::output(build)?.lines() {
        let message: Value = serde_json::from_str(line).context("failed to parse a message from cargo")?;
        if message["profile"]["test"] != true {
            continue;
        }
        let Some(executable) = message["executable"].as_str() else { continue };
        let directory = PathBuf::from(message["manifest_path"].as_str().unwrap_or_default()).with_file_name("");
        let target = &message["target"];
        let target = if target["kind"][0] == "lib" { "lib" } else { target["name"].as_str().unwrap_or_default() };
        let binary = format!("{}/{target}", directory.file_name().unwrap_or_default().display());
        let template = Test { binary, name: String::new(), executable: executable.into(), directory };
        let listing = command::output(command::program_at_root(executable, ["--list", "--format=terse"]))?;
        let names = listing.lines().filter_map(|line| line.strip_suffix(": test"));
        tests.extend(names.map(|name| Test { name: name.to_owned(), ..template.clone() }));
    }
    // End-to-end tests take longest, so they start first.
    tests.sort_by_cached_key(|test| (!test.binary.starts_with("e2e/"), test.to_string()));
    Ok(tests)
}

#[cfg(test)]
mod tests {
    use super::{Test, Tier};

    #[test]
    fn the_tier_follows_from_binary_and_module() {
        let tier =
            |binary: &str, name: &str| Test { binary: binary.into(), name: name.into(), ..Test::default() }.tier();
        assert_eq!(tier("controller/it", "cluster::nightly_jobs_run"), Tier::Default);
        assert_eq!(tier("e2e/cluster", "install::upgrade"), Tier::Cluster);
        assert_eq!(tier("e2e/cluster", "faults::nightly::soak"), Tier::Nightly);
    }
}
