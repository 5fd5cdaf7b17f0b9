//! `cargo xtask fuzz`: coverage-guided random input for a bounded time, with stable Rust and libFuzzer.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use clap::Args;

use crate::command::{self, cargo};
use crate::repository;

/// The seed inputs, in one directory per target.
const SEEDS: &str = "e2e/fuzz/seeds";
/// A single input that takes longer than this many seconds is a finding.
const INPUT_SECONDS_MAX: u64 = 5;
/// A target that takes more memory than this is a finding.
const MEMORY_MIB_MAX: u64 = 1024;
/// How many lines of the log are shown after a failure.
const LOG_LINES: usize = 40;

#[derive(Args)]
pub(crate) struct Options {
    /// One target; none means all
    target: Option<String>,
    /// Seconds for each target
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Targets at the same time
    #[arg(long, default_value_t = 2)]
    jobs: usize,
}

impl Default for Options {
    fn default() -> Options {
        Options { target: None, seconds: 60, jobs: 2 }
    }
}

/// Names of all targets, sorted.
fn targets() -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(repository::root().join(SEEDS)).context(SEEDS)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

fn build() -> Result<PathBuf> {
    let mut build = cargo(["build", "-p", "fuzz", "--features", "libfuzzer"]);
    build.env("RUSTC_WORKSPACE_WRAPPER", repository::root().join("e2e/fuzz/instrument.sh"));
    command::succeed(build).context("building the fuzz targets (they need a C++ compiler)")?;
    Ok(repository::target().join("debug/scalws-fuzz"))
}

/// Runs one target and returns libFuzzer's summary line.
fn run_one(binary: &Path, name: &str, seconds: u64) -> Result<String> {
    let folder = repository::target().join("fuzz");
    let corpus = folder.join("corpus").join(name);
    std::fs::create_dir_all(&corpus).with_context(|| format!("creating {}", corpus.display()))?;
    let log = folder.join(format!("{name}.log"));
    let output = File::create(&log).with_context(|| format!("creating {}", log.display()))?;
    let mut fuzzer = Command::new(binary);
    fuzzer.env("SCALWS_FUZZ_TARGET", name).current_dir(&folder);
    fuzzer.arg(format!("-max_total_time={seconds}")).arg(format!("-timeout={INPUT_SECONDS_MAX}"));
    fuzzer.arg(format!("-rss_limit_mb={MEMORY_MIB_MAX}")).arg(format!("-artifact_prefix={}/{name}-", folder.display()));
    fuzzer.arg(&corpus).arg(repository::root().join(SEEDS).join(name));
    fuzzer.stdout(output.try_clone().context("the log")?).stderr(output);
    let status = fuzzer.status().with_context(|| format!("starting {}", binary.display()))?;
    let text = String::from_utf8_lossy(&std::fs::read(&log).context("reading the log")?).into_owned();
    if !status.success() {
        let lines: Vec<&str> = text.lines().collect();
        let end = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
        let keep = format!("keep the input as a test: copy it to {SEEDS}/{name}/ under a descriptive name");
        bail!("{name} failed ({status}):\n{end}\n{keep}; the whole log is {}", log.display());
    }
    Ok(text.lines().rfind(|line| line.starts_with("Done ")).unwrap_or("no summary").to_owned())
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let mut names = targets()?;
    if let Some(wanted) = &options.target {
        if !names.contains(wanted) {
            bail!("there is no target {wanted}; there are {}", names.join(", "));
        }
        names.retain(|name| name == wanted);
    }
    let binary = build()?;
    let failures = command::parallel(options.jobs, &names, |name| {
        let result = run_one(&binary, name, options.seconds);
        match &result {
            Ok(summary) => eprintln!("fuzz {name}: {summary}"),
            Err(error) => eprintln!("fuzz {name}: FAILED\n{error:#}"),
        }
        result.is_err().then(|| name.clone())
    });
    let failures: Vec<_> = failures.into_iter().flatten().collect();
    if !failures.is_empty() {
        bail!("fuzz targets failed: {}", failures.join(", "));
    }
    Ok(())
}
