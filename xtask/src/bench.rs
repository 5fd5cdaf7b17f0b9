//! `cargo xtask bench`: the measurements of docs/performance.md.

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::command::{self, cargo};
use crate::{binaries, repository};

/// The available benchmarks.
#[derive(Clone, Copy, ValueEnum)]
enum Benchmark {
    /// CPU time, latency and connection memory of the proxy, compared with nginx, HAProxy, Caddy and Traefik
    Proxy,
    /// Latency of one namespace and peak memory while another overloads the proxy, compared with nginx
    Overload,
    /// WebSockets, event streams, slow downloads and slow uploads that fit a memory limit, compared with nginx
    Capacity,
    /// Delay of changes, CPU time, memory and throughput, compared with Envoy Gateway and Traefik
    Peers,
    /// Cost of pushing one change to many agents through a real controller
    Push,
    /// Time until the last of 1, 10 and 100 real proxies serves, after they start and after a change
    Replicas,
    /// Cost and delay of the traffic views: instructions per request, `tail`, `why` and push lag with watchers
    Views,
    /// Memory, idle CPU usage and the time of a cold start
    Footprint,
    /// Startup time, memory, API requests and push lag against a real API server
    Cluster,
    /// Push lag over time with a real API server, 20,000 routes, 1,000 agents, endpoint churn and a failover
    Combined,
    /// Recovery times and failed requests after faults, with the charts on three nodes
    Outage,
    /// Instructions, allocations and CPU time of a single change, stage by stage
    Counts,
    /// CPU time of a request in the proxy, with each policy and with none
    Policy,
}

#[derive(Args)]
#[command(after_help = "Examples:
  cargo xtask bench proxy --short          checks the setup in seconds
  cargo xtask bench push --parts churn     one part of a benchmark
  cargo xtask bench push -- --help         the options of a benchmark

The first run builds the binaries with the `dist` profile, which takes about an hour on two cores.")]
pub(crate) struct Options {
    benchmark: Benchmark,
    /// Arguments passed to the benchmark
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let name = match options.benchmark {
        Benchmark::Proxy => "proxy",
        Benchmark::Overload => "overload",
        Benchmark::Capacity => "capacity",
        Benchmark::Peers => "peers",
        Benchmark::Push => "push",
        Benchmark::Replicas => "replicas",
        Benchmark::Views => "views",
        Benchmark::Footprint => "footprint",
        Benchmark::Cluster => "cluster",
        Benchmark::Combined => "combined",
        Benchmark::Outage => "outage",
        Benchmark::Counts => "counts",
        Benchmark::Policy => return run_policy(&options.args),
    };
    // Only the shipped binaries are worth the build time of the `dist` profile.
    let mut bench = cargo(["run", "--release", "-p", "e2e", "--bin", "bench"]);
    if !matches!(options.benchmark, Benchmark::Counts) {
        let shipped = binaries::build(binaries::Profile::Dist)?;
        if matches!(options.benchmark, Benchmark::Outage) {
            command::succeed(cargo(["build", "--release", "-p", "e2e", "--bin", "echo-server"]))?;
            std::fs::copy(repository::target().join("release/echo-server"), shipped.join("echo-server"))?;
        }
        bench.env("SCALWS_BIN_DIR", shipped);
    }
    if matches!(options.benchmark, Benchmark::Counts) {
        bench.args(["--features", "count-allocations"]);
    }
    bench.args(["--", name]).args(&options.args);
    command::succeed(bench)
}

/// Runs the bench target of `scalwsd`.
fn run_policy(args: &[String]) -> Result<()> {
    let mut bench = cargo(["bench", "-p", "scalwsd", "--bench", "policy", "--"]);
    bench.args(args);
    command::succeed(bench)
}
