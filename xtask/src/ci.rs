//! `cargo xtask ci`: the lints, the default test tier, the cluster tier and the conformance suite.

use anyhow::Result;
use clap::Args;

use crate::steps::{self, Step};
use crate::{clippy_command, command, conformance, deny, docs, fmt, repository, test, tidy};

#[derive(Args)]
pub(crate) struct Options {
    /// Stop at the first check that fails
    #[arg(long)]
    fail_fast: bool,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let steps: &[Step] = &[
        ("fmt", &|| fmt(true)),
        ("tidy", &tidy::run),
        ("deny", &deny::run),
        ("docs", &|| docs::run(true)),
        ("test", &|| test::run(&test::Options::default())),
        ("cluster", &|| test::run(&test::Options { cluster: true, ..test::Options::default() })),
        ("conformance and clippy", &conformance_and_clippy),
    ];
    steps::run(steps, options.fail_fast)
}

/// Runs both at once, because the suite mostly waits and its time limits are long.
fn conformance_and_clippy() -> Result<()> {
    let checks: [fn() -> Result<()>; 2] = [
        || conformance::run(&conformance::Options::default()),
        || {
            let mut clippy = clippy_command();
            // Cargo locks a target directory, and the suite's binaries are built in the default one.
            clippy.env("CARGO_TARGET_DIR", repository::target().join("clippy"));
            command::output(clippy).map(drop)
        },
    ];
    command::parallel(2, &checks, |check| check()).into_iter().collect()
}
