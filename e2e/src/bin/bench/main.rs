//! This binary takes the measurements in docs/performance.md; `cargo xtask bench` runs it.
#![allow(clippy::print_stdout, reason = "a bench prints its table")]

mod cluster;
mod counts;
mod fleet;
mod footprint;
mod handshake;
mod outage;
mod plot;
mod push;
mod route;
mod stats;
mod translation;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(about = "Measures the running system and its parts", arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    /// Measure the time from a manifest change to the first request that sees it
    Route(route::Options),
    /// Measure the incremental translation of one change
    Translate(translation::Options),
    /// Measure pushing one change, by number of agents and routes
    Push(push::Options),
    /// Measure a reconnect storm, a cold start and a proxy restart
    Fleet(fleet::Options),
    /// Measure memory and idle CPU usage
    Footprint(footprint::Options),
    /// Measure startup, API load and write-to-ACK latency against a real API server
    Cluster(cluster::Options),
    /// Measure recovery times and failed requests after faults, with the charts on three nodes
    Outage(outage::Options),
    /// Count the instructions, allocations and CPU time of one change per stage
    Counts(counts::Options),
    /// Run the workload that `counts` profiles
    #[command(hide = true, name = counts::VERB)]
    Single(counts::Single),
    /// Run the baseline server for `push`
    #[command(hide = true, name = push::naive::VERB)]
    Naive {
        /// The manifest directory
        manifests: std::path::PathBuf,
        ca_dir: std::path::PathBuf,
        enroll: std::net::SocketAddr,
        push: std::net::SocketAddr,
    },
}

fn main() -> anyhow::Result<()> {
    match Cli::parse().what {
        What::Route(options) => route::run(&options),
        What::Translate(options) => translation::run(&options),
        What::Push(mut options) => push::run(&mut options),
        What::Fleet(mut options) => fleet::run(&mut options),
        What::Footprint(mut options) => footprint::run(&mut options),
        What::Cluster(mut options) => cluster::run(&mut options),
        What::Outage(options) => outage::run(&options),
        What::Counts(mut options) => counts::run(&mut options),
        What::Single(options) => counts::single(&options),
        What::Naive { manifests, ca_dir, enroll, push } => {
            e2e::swarm::naive::serve(&manifests, &ca_dir, [enroll, push])
        }
    }
}
