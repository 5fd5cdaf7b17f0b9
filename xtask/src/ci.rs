//! `cargo xtask ci`: the lints, the default test tier, the cluster tier and the conformance suite.

use anyhow::Result;
use clap::Args;

use crate::steps::{self, Step};
use crate::{clippy, conformance, deny, docs, fmt, test, tidy};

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
        ("conformance", &|| conformance::run(&conformance::Options::default())),
        ("clippy", &clippy),
    ];
    steps::run(steps, options.fail_fast)
}
