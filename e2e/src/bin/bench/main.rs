//! This binary takes the measurements in docs/performance.md; `cargo xtask bench` runs it.
#![allow(clippy::print_stdout, reason = "a bench prints its table")]

mod baseline;
mod cluster;
mod counts;
mod footprint;
mod install;
mod outage;
mod peers;
mod plot;
mod proxy;
mod push;
mod replicas;
mod stats;
mod views;

use std::path::PathBuf;

use anyhow::bail;
use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(about = "Measures the running system and its parts", arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    what: What,
    /// Compare with the release binaries of another commit in this directory. `proxy`, `overload`, `capacity` and
    /// `views` also accept the path of a scalwsd
    #[arg(long, global = true, value_name = "DIR")]
    baseline: Option<PathBuf>,
    /// How often --baseline runs the whole benchmark with each set of binaries, in turn; use it with `--rounds 1`
    #[arg(long, global = true, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    pairs: u16,
    /// Ignore --baseline, because this is one of its runs
    #[arg(long, global = true, hide = true)]
    measure_only: bool,
}

#[derive(Subcommand)]
enum What {
    /// Compare the cost of requests and idle connections with nginx and HAProxy, and over HTTP/3 with Caddy and Traefik
    Proxy(proxy::Options),
    /// Measure one namespace's latency while another overloads the proxy, compared with nginx
    Overload(proxy::overload::Options),
    /// Count the WebSockets, event streams, downloads and uploads that fit a memory limit, compared with nginx
    Capacity(proxy::capacity::Options),
    /// Compare changes, CPU time, memory and throughput with Envoy Gateway and Traefik
    Peers(peers::Options),
    /// Measure pushing one change, by number of agents and routes
    Push(push::Options),
    /// Measure how soon 1, 10 and 100 real proxies serve after they start, and after a change
    Replicas(replicas::Options),
    /// Measure the cost and the delay of `scalwsctl why` and `tail`
    Views(views::Options),
    /// Measure memory, idle CPU usage and the time of a cold start
    Footprint(footprint::Options),
    /// Measure startup, API load and write-to-ACK latency against a real API server
    Cluster(cluster::Options),
    /// Measure push lag with a real API server, many routes and agents, endpoint churn and a failover
    Combined(cluster::combined::Options),
    /// Measure recovery times and failed requests after faults, with the charts on three nodes
    Outage(outage::Options),
    /// Count the instructions, allocations and CPU time of one change per stage
    Counts(counts::Options),
    /// Run the workload that `counts` profiles
    #[command(hide = true, name = counts::VERB)]
    Single(counts::Single),
}

fn main() -> anyhow::Result<()> {
    let Cli { what, baseline, pairs, measure_only } = Cli::parse();
    let baseline = baseline.filter(|_| !measure_only).map(std::path::absolute).transpose()?;
    if let Some(path) = baseline.as_ref().filter(|path| !path.is_file() && !path.join("scalwsd").is_file()) {
        bail!(
            "--baseline: {} has no binaries; build them with `cargo build --profile dist` at that commit",
            path.display()
        );
    }
    match (&what, &baseline) {
        // These alternate between the binaries themselves.
        (What::Proxy(_) | What::Overload(_) | What::Capacity(_) | What::Views(_), _) | (_, None) => {}
        (What::Counts(_), _) => {
            bail!("--baseline does not apply: this benchmark starts no binary")
        }
        (_, Some(dir)) => return baseline::compare(dir, pairs),
    }
    match what {
        What::Proxy(mut options) => proxy::run(&mut options, baseline.as_deref()),
        What::Overload(mut options) => proxy::overload::run(&mut options, baseline.as_deref()),
        What::Capacity(options) => proxy::capacity::run(&options, baseline.as_deref()),
        What::Peers(mut options) => peers::run(&mut options),
        What::Push(mut options) => push::run(&mut options),
        What::Replicas(mut options) => replicas::run(&mut options),
        What::Views(mut options) => views::run(&mut options, baseline.as_deref()),
        What::Footprint(mut options) => footprint::run(&mut options),
        What::Cluster(mut options) => cluster::run(&mut options),
        What::Combined(options) => cluster::combined::run(&options),
        What::Outage(options) => outage::run(&options),
        What::Counts(mut options) => counts::run(&mut options),
        What::Single(options) => counts::single(&options),
    }
}
