//! `bench capacity` measures how many long-lived connections a proxy holds within a memory limit.

mod application;
mod clients;

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use e2e::process::program;
use e2e::swarm::usage;
use e2e::traffic::{Plan, Target, Traffic};
use tokio::runtime::Runtime;

use self::clients::{Clients, Load};
use super::memory_limit::MemoryLimit;
use super::servers::{BackendPorts, LOAD_CPU, PLAIN_HOST, Proxy, Server, Setup};
use crate::stats::median_of;

/// Each step adds this part of the clients so far, which is the resolution of a capacity.
const STEP_DIVISOR: usize = 25;
/// How long a step lasts after its clients have connected.
const STEP: Duration = Duration::from_millis(200);
/// How long the clients stay at twice the capacity.
const HOLD: Duration = Duration::from_secs(3);

const CAPACITY_COLUMNS: [&str; 7] =
    ["scalwsd", "nginx in half the limit", "ratio", "nginx", "ratio at equal limits", "KiB each", "charged / used"];
const OVERLOAD_COLUMNS: [&str; 5] = ["refused", "ended", "peak / limit", "killed", "other namespace: failed"];

#[derive(Args)]
#[command(after_help = "\
Each proxy runs in its own cgroup, so this needs root. Clients are added in steps of 4 % until one fails, the proxy is killed, or its
anonymous memory, kernel objects and socket buffers exceed the limit. Its capacity is the step before. scalwsd gives half of its limit
to traffic, so nginx also runs with half. nginx has the buffer sizes of ingress-nginx.

scalwsd then gets twice its capacity, while another namespace gets 40 requests per second, half of them on new connections.

Requires the Debian package nginx-light.")]
pub(crate) struct Options {
    /// Loads to measure [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    loads: Vec<Load>,
    /// The memory limit
    #[arg(long, default_value_t = 144)]
    limit_mib: u64,
    /// Interleaved rounds; each figure is their median, and each count of failures their maximum
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

/// What a proxy held before its first failure.
#[derive(Clone, Copy, Debug, Default)]
struct Capacity {
    clients: usize,
    /// The growth of the cgroup, in bytes.
    used: u64,
    /// The use of the budget in bytes, or 0 for nginx.
    charged: f64,
}

/// `baseline` is another `scalwsd`, or its directory. It is measured instead of the current one.
pub(crate) fn run(options: &Options, baseline: Option<&Path>) -> Result<()> {
    ensure!(usage::processors() >= 2, "this benchmark needs two CPUs");
    let scalwsd = Proxy::scalwsd(&baseline.map_or_else(|| program("scalwsd"), |path| Ok(path.to_owned()))?)?;
    let loads = if options.loads.is_empty() { Load::value_variants() } else { &options.loads };
    let limit = options.limit_mib << 20;
    usage::raise_descriptors();
    usage::bind_this_thread(Some(LOAD_CPU.parse()?));
    let runtime = Runtime::new()?;
    let _entered = runtime.enter();
    let port = application::start()?;
    let start = |proxy, load, limit| Trial::start(&runtime, port, proxy, load, limit);

    let (mut capacities, mut overloads) = (Vec::new(), Vec::new());
    for &load in loads {
        let (mut rounds, mut worst) = (Vec::new(), [0.0; OVERLOAD_COLUMNS.len()]);
        for round in 1..=options.rounds {
            let in_half = start(&Proxy::Nginx, load, limit / 2)?.fill().context("nginx")?.clients as f64;
            let in_whole = start(&Proxy::Nginx, load, limit)?.fill().context("nginx")?.clients as f64;
            let mut trial = start(&scalwsd, load, limit)?;
            let Capacity { clients, used, charged } = trial.fill().context("scalwsd")?;
            let overload = trial.overload(2 * clients)?;

            let (clients, used) = (clients as f64, used as f64);
            let each = used / clients / 1024.0;
            let figures = [clients, in_half, clients / in_half, in_whole, clients / in_whole, each, charged / used];
            eprintln!("{}, round {round}: {figures:.2?}, at twice the capacity {overload:.2?}", load.name());
            rounds.push(figures);
            worst = std::array::from_fn(|column| overload[column].max(worst[column]));
        }
        capacities.push(std::array::from_fn(|column| median_of(rounds.iter().map(|figures| figures[column]))));
        overloads.push(worst);
    }

    print_table(CAPACITY_COLUMNS, loads, &capacities);
    print_table(OVERLOAD_COLUMNS, loads, &overloads);
    Ok(())
}

fn print_table<const N: usize>(columns: [&str; N], loads: &[Load], rows: &[[f64; N]]) {
    println!("\n| load | {} |\n|{}", columns.join(" | "), " --- |".repeat(N + 1));
    for (load, row) in loads.iter().zip(rows) {
        let cells = row.map(|figure| if figure.fract() == 0.0 { figure.to_string() } else { super::cell(figure) });
        println!("| {} | {} |", load.name(), cells.join(" | "));
    }
}

/// One proxy with one load. The fields are in the order in which they must be dropped.
struct Trial<'a> {
    clients: Clients,
    server: Server,
    cgroup: MemoryLimit,
    limit: u64,
    runtime: &'a Runtime,
}

impl<'a> Trial<'a> {
    fn start(runtime: &'a Runtime, port: u16, proxy: &Proxy, load: Load, limit: u64) -> Result<Trial<'a>> {
        let cgroup = MemoryLimit::new(limit)?;
        let backend = BackendPorts { http: port, grpc: port };
        let server = Server::start(proxy, &Setup { backend, hosts: 1, access_log: false, limit: Some(&cgroup) })?;
        Ok(Trial { clients: Clients::new(&server, load)?, server, cgroup, limit, runtime })
    }

    /// Adds clients, and returns the memory in use once they have settled.
    fn step(&mut self) -> Result<u64> {
        for _ in 0..=self.clients.len() / STEP_DIVISOR {
            self.clients.add();
        }
        let opening = &self.clients.counts.opening;
        testkit::until(crate::push::LIMIT, "the clients connect", || anyhow::Ok(opening.load(Ordering::Relaxed) == 0))?;
        // sleep: lets the buffers fill.
        std::thread::sleep(STEP);
        self.cgroup.used()
    }

    /// Adds clients until the first failure.
    fn fill(&mut self) -> Result<Capacity> {
        let idle = self.cgroup.used()?;
        let mut capacity = Capacity::default();
        loop {
            let used = self.step()?;
            let counts = &self.clients.counts;
            let failed = counts.refused.load(Ordering::Relaxed) + counts.ended.load(Ordering::Relaxed);
            if failed > 0 || used > self.limit || self.cgroup.has_killed()? {
                ensure!(capacity.clients > 0, "the first client failed");
                return Ok(capacity);
            }
            let charged = self.runtime.block_on(self.server.budget_used())?;
            capacity = Capacity { clients: self.clients.len(), used: used.saturating_sub(idle), charged };
        }
    }

    /// Adds clients until there are `clients`, and returns the [`OVERLOAD_COLUMNS`].
    fn overload(&mut self, clients: usize) -> Result<[f64; OVERLOAD_COLUMNS.len()]> {
        let target =
            Target { path: "/service".to_owned(), ..Target::http(self.server.http, PLAIN_HOST, &["apps/web"]) };
        let other = Traffic::start(Plan { per_second: 40, limit: Duration::from_secs(5), ..Plan::of(vec![target]) })?;

        let mut peak = 0;
        while self.clients.len() < clients {
            peak = peak.max(self.step()?);
        }
        other.wait_completed(40 * HOLD.as_secs() as u32)?;
        peak = peak.max(self.cgroup.used()?);

        let counts = &self.clients.counts;
        Ok([
            counts.refused.load(Ordering::Relaxed) as f64,
            counts.ended.load(Ordering::Relaxed) as f64,
            peak as f64 / self.limit as f64,
            f64::from(u8::from(self.cgroup.has_killed()?)),
            other.stop()?.failed.len() as f64,
        ])
    }
}
