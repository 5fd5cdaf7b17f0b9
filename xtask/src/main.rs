//! Development tasks, run as `cargo xtask <command>`.

mod bench;
mod binaries;
mod cases;
mod ci;
mod cluster;
mod command;
mod conformance;
mod deny;
mod docs;
mod fuzz;
mod helm_values;
mod linters;
mod log_events;
mod markdown;
mod mutants;
mod nightly;
mod peer;
mod python;
mod release;
mod repository;
mod site;
mod slowest_tests;
mod steps;
mod test;
mod tidy;
mod tools;
mod up;
mod upgrade;
mod version;

use std::process::ExitCode;

use anyhow::Result;
use clap::{CommandFactory, Parser, Subcommand};

use crate::command::cargo;

/// Development tasks for this repository
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", disable_help_subcommand = true)]
struct Cli {
    #[command(subcommand)]
    verb: Option<Verb>,
}

#[derive(Subcommand)]
enum Verb {
    /// Build and serve a directory of manifests (default: examples/shop)
    Up(up::Options),
    /// Run the default test tier, or the cluster tier with --cluster
    Test(test::Options),
    /// Run the black-box cases in e2e/cases, each in its own network namespace
    Cases(cases::Options),
    /// Build, start, stop or enter a real Kubernetes cluster on this machine
    Cluster(cluster::Options),
    /// Run the Gateway API conformance suite against the chart on a real cluster
    Conformance(conformance::Options),
    /// Check crate layers, module cycles, file headers and sizes, terms, links, versions and planted bugs
    Tidy,
    /// Check the licenses and sources of dependencies, and banned crates
    Deny(deny::Options),
    /// Format every crate
    Fmt {
        /// Change nothing, fail if something is not formatted
        #[arg(long)]
        check: bool,
    },
    /// Run clippy over everything, warnings are errors
    Clippy,
    /// Regenerate the generated reference pages
    Docs {
        /// Change nothing, and fail if a generated page or a CRD is out of date
        #[arg(long)]
        check: bool,
    },
    /// Build the documentation site in target/site, and check its links
    Site,
    /// Fuzz the decoders and the router
    Fuzz(fuzz::Options),
    /// Run a benchmark on binaries that are built as they are shipped
    Bench(bench::Options),
    /// Install a peer or the HTTP/3 load generator for a benchmark, and print its path
    #[command(hide = true)]
    Peer { peer: peer::Peer },
    /// Run the long checks: all seeds, full model check, soak, upgrade, release, planted bugs, counts and fuzzing
    Nightly(nightly::Options),
    /// Build the programs, and collect the files that the Dockerfile copies into the images
    ImageContext(release::context::Options),
    /// Build the images, charts, manifests, CLI, SBOM and checksums of this version
    Release(release::Options),
    /// Push the images and charts of a release to its registry, and sign them and the checksums
    Publish(release::publish::Options),
    /// Run everything that must pass before a change lands
    Ci(ci::Options),
}

fn run(verb: Verb) -> Result<()> {
    match verb {
        Verb::Up(options) => up::run(&options),
        Verb::Test(options) => test::run(&options),
        Verb::Cases(options) => cases::run(&options),
        Verb::Cluster(options) => cluster::run(&options),
        Verb::Conformance(options) => conformance::run(&options),
        Verb::Tidy => tidy::run(),
        Verb::Deny(options) => deny::run(&options),
        Verb::Fmt { check } => fmt(check),
        Verb::Clippy => clippy(),
        Verb::Docs { check } => docs::run(check),
        Verb::Site => site::run(),
        Verb::Fuzz(options) => fuzz::run(&options),
        Verb::Bench(options) => bench::run(&options),
        Verb::Peer { peer } => peer::run(peer),
        Verb::Nightly(options) => nightly::run(&options),
        Verb::ImageContext(options) => release::context::run(&options),
        Verb::Release(options) => release::run(&options),
        Verb::Publish(options) => release::publish::run(&options),
        Verb::Ci(options) => ci::run(&options),
    }
}

/// Formats, or checks the format of, every crate.
fn fmt(check: bool) -> Result<()> {
    let mut command = cargo(["fmt", "--all"]);
    if check {
        command.arg("--check");
    }
    command::succeed(command)
}

/// Clippy over every target of every crate.
fn clippy() -> Result<()> {
    command::succeed(cargo(["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]))
}

fn main() -> ExitCode {
    let Some(verb) = Cli::parse().verb else {
        let help = Cli::command().render_help().ansi().to_string();
        eprintln!("{}", help.trim_end());
        return ExitCode::SUCCESS;
    };
    match run(verb) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
