//! `cargo xtask deny`: checks the dependencies with cargo-deny.

use anyhow::Result;
use clap::Args;

use crate::command::{self, cargo, program_at_root};
use crate::tools;

#[derive(Args, Default)]
pub(crate) struct Options {
    /// Check for RustSec advisories and yanked versions instead, which downloads the advisory database
    #[arg(long)]
    advisories: bool,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let mut deny = program_at_root(tools::CARGO_DENY.find()?, ["--locked"]);
    if options.advisories {
        deny.args(["check", "advisories"]);
    } else {
        // Offline, cargo-deny needs the manifests of every dependency, those of other systems included.
        command::succeed(cargo(["fetch", "--locked"]))?;
        deny.args(["--offline", "check", "--hide-inclusion-graph", "licenses", "bans", "sources"]);
    }
    command::succeed(deny)
}
