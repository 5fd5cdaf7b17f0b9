//! Runs each test in its own process, several at a time and without retries.
//!
//! `cargo test` runs one binary after another, so their waits add up. cargo-nextest would do this job, but a machine
//! with only Rust would have to compile it first.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::discovery::Test;
use crate::{command, repository, slowest_tests};

/// Settings of a test run.
pub(crate) struct Runner<'a> {
    /// Number of tests to run at once. A test in a module named `serial` always runs alone.
    pub(crate) jobs: usize,
    /// A test that takes longer is killed and fails.
    pub(crate) timeout: Duration,
    /// Environment variables for every test.
    pub(crate) env: &'a [(&'a str, &'a str)],
}

/// The result of one test.
#[derive(Debug, PartialEq)]
pub(crate) enum Outcome {
    Passed,
    /// The machine lacks something that the test needs. Holds the reason.
    NotRun(String),
    /// Holds the test's output.
    Failed(String),
}

impl Outcome {
    fn new(success: bool, output: String, in_ci: bool) -> Outcome {
        match output.lines().find_map(|line| line.strip_prefix("not run: ")) {
            None if success => Outcome::Passed,
            Some(reason) if success && !in_ci => Outcome::NotRun(reason.to_owned()),
            _ => Outcome::Failed(output),
        }
    }
}

/// Returns the first lines of the innermost error or last panic, which a truncated CI log would otherwise lose.
fn root_cause(output: &str) -> String {
    let start = ["\nCaused by:", "\nError: ", " panicked at ", "\ntimed out after "].map(|marker| output.rfind(marker));
    let cause = start.into_iter().flatten().max().map_or("", |at| output[at..].trim_start());
    cause.split_inclusive('\n').take(12).collect::<String>().trim_end().to_owned() + "\n"
}

impl Runner<'_> {
    /// Runs `tests`, printing a line for each and then a summary. Returns the number of tests that could not run.
    ///
    /// # Errors
    /// Fails if there is no test or a test fails. In CI, a test that could not run counts as failed.
    pub(crate) fn run(&self, tests: &[Test]) -> Result<usize> {
        ensure!(!tests.is_empty(), "no test in this tier matches the filter");
        let start = Instant::now();
        let finished = AtomicUsize::new(0);
        let run = |test: &&Test| {
            let start = Instant::now();
            let outcome = self.run_one(test).unwrap_or_else(|error| Outcome::Failed(format!("{error:#}")));
            slowest_tests::record(test.to_string(), start.elapsed());
            let label = match outcome {
                Outcome::Passed => "ok",
                Outcome::NotRun(_) => "NOT RUN",
                Outcome::Failed(_) => "FAILED",
            };
            let line = format!("{label:<7} {:>6.1} s  {test}", start.elapsed().as_secs_f64());
            eprintln!("[{:>4}/{}] {line}", finished.fetch_add(1, Ordering::Relaxed) + 1, tests.len());
            (line, outcome)
        };
        let (serial, parallel): (Vec<_>, Vec<_>) = tests.iter().partition(|test| test.is_in_module("serial"));
        let mut results = command::parallel(self.jobs, &parallel, run);
        results.extend(serial.iter().map(run));

        let mut passed = 0;
        let mut failed = String::new();
        let mut skipped = String::new();
        let mut causes = String::new();
        for (line, outcome) in results {
            match outcome {
                Outcome::Passed => passed += 1,
                Outcome::NotRun(reason) => skipped += &format!("{line}: {reason}\n"),
                Outcome::Failed(output) => {
                    eprintln!("\n---- {line}\n{output}");
                    causes += &format!("\n{line}\n{}", root_cause(&output));
                    failed += &format!("{line}\n");
                }
            }
        }
        eprintln!("\n{skipped}{failed}finished in {} s", start.elapsed().as_secs());
        eprintln!("{passed} passed, {} failed, {} skipped", failed.lines().count(), skipped.lines().count());
        // The error is printed last, also by `cargo xtask ci`.
        ensure!(failed.is_empty(), "some tests failed\n{causes}");
        Ok(skipped.lines().count())
    }

    /// Runs one test and keeps its output in `target/test-logs`.
    pub(crate) fn run_one(&self, test: &Test) -> Result<Outcome> {
        let directory = repository::target().join("test-logs").join(&test.binary);
        fs::create_dir_all(&directory)?;
        // A pipe would stay open for as long as any process that the test leaked.
        let path = directory.join(format!("{}.log", test.name));
        let log = File::create(&path).with_context(|| format!("failed to create {}", path.display()))?;
        let mut command = Command::new(&test.executable);
        command.args(["--exact", &test.name, "--nocapture", "--quiet"]).envs(self.env.iter().copied());
        command.current_dir(&test.directory).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let mut child = command.spawn().context("failed to start the test")?;
        let status = command::wait_timeout(&mut child, self.timeout)?;
        let mut output = String::from_utf8_lossy(&fs::read(&path)?).into_owned();
        if status.is_none() {
            child.kill().and_then(|()| child.wait())?;
            output += &format!("\ntimed out after {:?}", self.timeout);
        }
        Ok(Outcome::new(status.is_some_and(|status| status.success()), output, repository::in_ci()))
    }
}

#[cfg(test)]
mod tests {
    use super::{Outcome, root_cause};

    #[test]
    fn the_root_cause_omits_earlier_output_and_outer_context() {
        assert_eq!(root_cause("step 1\nError: refused\n"), "Error: refused\n");
        assert_eq!(root_cause("step 1\nError: pod logs\n\nCaused by:\n    refused\n"), "Caused by:\n    refused\n");
        assert_eq!(root_cause("step 1\nthread 'a' panicked at a.rs:1:\nleft\n"), "panicked at a.rs:1:\nleft\n");
    }

    #[test]
    fn a_test_that_could_not_run_never_passes_and_fails_in_ci() {
        let output = || "running 1 test\nnot run: needs root\n".to_owned();
        assert_eq!(Outcome::new(true, output(), false), Outcome::NotRun("needs root".into()));
        assert_eq!(Outcome::new(true, output(), true), Outcome::Failed(output()));
        assert_eq!(Outcome::new(false, output(), false), Outcome::Failed(output()));
        assert_eq!(Outcome::new(true, String::new(), true), Outcome::Passed);
    }
}
