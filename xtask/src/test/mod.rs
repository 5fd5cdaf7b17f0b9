//! `cargo xtask test`: builds the workspace and runs one tier of its tests.

pub(crate) mod discovery;
pub(crate) mod runner;

use std::time::Duration;

use anyhow::Result;
use clap::Args;

use self::discovery::Tier;
use self::runner::Runner;
use crate::{cases, cluster};

#[derive(Args, Default)]
#[command(after_help = "Examples:
  cargo xtask test                      needs only Rust, a C compiler and curl
  cargo xtask test translate/ retry     the tests of one crate, and those with `retry` in their name
  cargo xtask test --cluster failover   needs root and the tools listed in CONTRIBUTING.md

The output of each test is kept in target/test-logs.
Exit codes: 0 passed, 1 a test failed or none matched, 2 invalid arguments.")]
pub(crate) struct Options {
    /// Run the cluster tier instead: real API server, containers, charts, browser, nginx and the cases
    #[arg(long)]
    pub(crate) cluster: bool,
    /// Number of tests to run at once [default: twice the number of CPUs]
    #[arg(long, short)]
    pub(crate) jobs: Option<usize>,
    /// Run only tests whose name (`crate/binary module::test`) contains one of these strings
    pub(crate) filter: Vec<String>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let tier = if options.cluster { Tier::Cluster } else { Tier::Default };
    let mut tests = discovery::workspace_tests()?;
    tests.retain(|test| test.tier() == tier && test.matches(&options.filter));
    if options.cluster {
        cluster::build_for_tests()?;
    }
    // Many tests wait for another process, so one test per CPU would leave the machine idle.
    let jobs = options.jobs.unwrap_or_else(|| 2 * std::thread::available_parallelism().map_or(1, usize::from));
    let cases =
        if options.cluster && options.filter.is_empty() { cases::run(&cases::Options::expected()) } else { Ok(()) };
    // The backtrace of an error would push its message out of the end of the log.
    Runner { jobs, timeout: Duration::from_mins(15), env: &[("RUST_LIB_BACKTRACE", "0")] }.run(&tests)?;
    cases
}
