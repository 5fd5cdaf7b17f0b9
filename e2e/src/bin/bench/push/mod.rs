//! `bench push` measures the cost of one change by number of agents and routes.

mod churn;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use e2e::swarm::Swarm;
use e2e::swarm::controller::{Controller, Supervisor};
use e2e::swarm::manifest_set::{Api, Change, ManifestSet};
use e2e::swarm::progress::Mark;
use e2e::swarm::usage;
use tempfile::TempDir;

use crate::stats::{Samples, median, millis, per};

pub(crate) const LIMIT: Duration = Duration::from_secs(120);

/// The parts of this bench.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// An endpoint change and a route change, by number of agents
    Agents,
    /// The same by number of routes, with the controller's CPU time
    Routes,
    /// Member changes at a fixed rate
    Churn,
}

#[derive(Args)]
pub(crate) struct Options {
    /// What is measured
    #[arg(long, value_enum, value_delimiter = ',', default_value = "agents,routes,churn")]
    parts: Vec<Part>,
    /// Numbers of agents
    #[arg(long, value_delimiter = ',', default_value = "1,10,100,1000,5000")]
    agents: Vec<usize>,
    /// Number of routes in the agents part
    #[arg(long, default_value_t = 100)]
    workload: usize,
    /// Numbers of routes
    #[arg(long, value_delimiter = ',', default_value = "100,5000,10000,50000")]
    routes: Vec<usize>,
    /// Number of routes in the single-host workload
    #[arg(long, default_value_t = 10_000)]
    one_host: usize,
    /// Interleaved rounds
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Changes of each kind in a round
    #[arg(long, default_value_t = 40)]
    changes: usize,
    #[command(flatten)]
    churn: churn::Options,
    /// Run for a few seconds with small sizes
    #[arg(long)]
    short: bool,
    #[command(flatten)]
    swarm: SwarmOptions,
}

#[derive(Args, Clone, Copy)]
pub(crate) struct SwarmOptions {
    /// Pin the controller to CPU 0 and the agents to CPU 1
    #[arg(long)]
    pin: bool,
    /// Agents that decode member updates themselves. The others look up each update's verified result in a shared cache
    #[arg(long, default_value_t = 10)]
    decoding_agents: usize,
}

pub(crate) fn run(options: &mut Options) -> Result<()> {
    if options.short {
        options.agents = vec![1, 10, 50];
        options.routes = vec![20, 100];
        (options.one_host, options.workload, options.rounds, options.changes) = (50, 20, 2, 5);
        options.churn.shorten();
    }
    let descriptors = usage::raise_descriptors();
    println!("load {}, {} processors, {descriptors} descriptors", usage::load(), usage::processors());
    println!(
        "All agents run on one thread. Up to {} decode member updates as a real agent does. The others check sequence \
         numbers and send ACKs, but look up the verified result of each update in a shared cache.",
        options.swarm.decoding_agents
    );
    // Real agents have a subscriber. Without one, every span of `h2` is also offered to the `log` crate.
    tracing::subscriber::set_global_default(tracing::subscriber::NoSubscriber::new())?;
    for part in options.parts.clone() {
        match part {
            Part::Agents => agents(options)?,
            Part::Routes => routes(options)?,
            Part::Churn => churn::run(&options.churn, options.swarm)?,
        }
    }
    println!("load {}", usage::load());
    Ok(())
}

/// A controller with its manifests and agents.
pub(crate) struct System {
    workload: ManifestSet,
    pub(crate) swarm: Swarm,
    pub(crate) controller: Controller,
    pub(crate) supervisor: Arc<Supervisor>,
    serial: u64,
    dir: TempDir,
}

#[derive(Default)]
struct Cost {
    /// Every change.
    latency: Samples,
    /// Bytes per agent, down and up, of every change.
    down: Vec<u64>,
    up: Vec<u64>,
    /// Controller CPU per change, the mean of each round.
    cpu: Samples,
    /// The same for the swarm.
    swarm_cpu: Samples,
}

impl System {
    /// Starts it and waits until every agent is current.
    pub(crate) fn start(routes: usize, one_host: bool, agents: usize, swarm: SwarmOptions) -> Result<System> {
        System::launch(Api::Ingress, routes, one_host, agents, swarm)
    }

    /// Like [`System::start`], for either API and with agents that all decode member updates.
    pub(crate) fn start_with(api: Api, routes: usize, one_host: bool, agents: usize, pin: bool) -> Result<System> {
        System::launch(api, routes, one_host, agents, SwarmOptions { pin, decoding_agents: usize::MAX })
    }

    fn launch(api: Api, routes: usize, one_host: bool, agents: usize, swarm: SwarmOptions) -> Result<System> {
        let SwarmOptions { pin, decoding_agents } = swarm;
        let dir = tempfile::tempdir()?;
        let workload = ManifestSet::write_with(api, &dir.path().join("manifests"), routes, one_host)?;
        let supervisor = Supervisor::new(&dir.path().join("log"))?;
        let controller =
            supervisor.start(workload.dir(), &dir.path().join("state"), pin.then_some(0)).context("controller")?;
        let mut swarm = Swarm::new(pin.then_some(1))?.with_decoding_agents(decoding_agents);
        swarm.grow(&supervisor, agents)?;
        swarm.settled(1, routes, LIMIT)?;
        Ok(System { workload, swarm, controller, supervisor, serial: 0, dir })
    }

    /// Makes one change and waits for the last acknowledgement.
    fn change(&mut self, cost: &mut Cost, mark: Mark, change: Change) -> Result<()> {
        let (progress, agents) = (Arc::clone(self.swarm.progress()), self.swarm.len());
        progress.expect(mark);
        let before = self.swarm.meter().read();
        let began = Instant::now();
        change.make()?;
        let last = progress.wait_passed(agents, LIMIT);
        let last =
            last.with_context(|| format!("{mark:?} did not reach all {agents} agents: {}", progress.describe()))?;
        let after = self.swarm.meter().read();
        progress.check_updates()?;
        cost.latency.add(last.saturating_duration_since(began));
        cost.down.push((after.down - before.down) / agents as u64);
        cost.up.push((after.up - before.up) / agents as u64);
        Ok(())
    }

    /// Picks the route for the next change.
    fn spread(&mut self) -> usize {
        self.serial += 1;
        usize::try_from(self.serial).unwrap_or(0).wrapping_mul(7_919) % self.workload.routes()
    }

    /// Makes sequential changes, of which every third is a route change.
    pub(crate) fn mixed(&mut self, changes: usize) -> Result<()> {
        let mut cost = Cost::default();
        for _ in 0..changes {
            if (self.serial + 1).is_multiple_of(3) {
                self.route_changes(&mut cost, 1)?;
            } else {
                self.endpoints(&mut cost, 1)?;
            }
        }
        Ok(())
    }

    /// Makes sequential endpoint changes for `duration`, and returns the time until the last ACK of each.
    pub(crate) fn lag_during(&mut self, duration: Duration) -> Result<Samples> {
        let mut cost = Cost::default();
        let began = Instant::now();
        while began.elapsed() < duration {
            self.endpoints(&mut cost, 1)?;
        }
        Ok(cost.latency)
    }

    /// Returns the socket of the controller's status API.
    pub(crate) fn socket(&self) -> PathBuf {
        self.dir.path().join("state/c.sock")
    }

    fn endpoints(&mut self, cost: &mut Cost, changes: usize) -> Result<()> {
        let (cpu, swarm_cpu) = (self.controller.cpu(), self.swarm.cpu());
        for _ in 0..changes {
            let number = self.spread();
            let change = self.workload.move_endpoint(number, self.serial)?;
            self.change(cost, Mark::Serial(self.serial), change)?;
        }
        cost.cpu.add(per(self.controller.cpu().since(&cpu), changes));
        cost.swarm_cpu.add(per(self.swarm.cpu().since(&swarm_cpu), changes));
        Ok(())
    }

    fn route_changes(&mut self, cost: &mut Cost, changes: usize) -> Result<()> {
        let (cpu, swarm_cpu) = (self.controller.cpu(), self.swarm.cpu());
        for _ in 0..changes {
            let number = self.spread();
            let above = self.swarm.progress().generation();
            let change = self.workload.change_route(number, self.serial)?;
            self.change(cost, Mark::Above(above), change)?;
        }
        cost.cpu.add(per(self.controller.cpu().since(&cpu), changes));
        cost.swarm_cpu.add(per(self.swarm.cpu().since(&swarm_cpu), changes));
        Ok(())
    }
}

fn agents(options: &Options) -> Result<()> {
    let mut systems = Vec::new();
    for count in &options.agents {
        systems.push((
            System::start(options.workload, false, *count, options.swarm)?,
            Cost::default(),
            Cost::default(),
        ));
        println!("{count} agents are connected (load {})", usage::load());
    }
    for round in 0..options.rounds {
        for (system, endpoint, route) in &mut systems {
            system.endpoints(endpoint, options.changes)?;
            system.route_changes(route, options.changes)?;
        }
        println!("round {} of {} done (load {})", round + 1, options.rounds, usage::load());
    }
    println!(
        "\n| agents | change | p50 ms | p90 ms | p99 ms | bytes down | bytes up | controller CPU us per change | per agent | CPU us in each agent |\n| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |"
    );
    for (system, endpoint, route) in &systems {
        let count = system.swarm.len();
        for (kind, cost) in [("endpoint", endpoint), ("route", route)] {
            let [p50, p90, p99] = [0.5, 0.9, 0.99].map(|share| cost.latency.percentile(share));
            let cpu = cost.cpu.median();
            println!(
                "| {count} | {kind} | {} | {} | {} | {} | {} | {:.0} | {:.1} | {:.1} |",
                millis(p50),
                millis(p90),
                millis(p99),
                median(&cost.down),
                median(&cost.up),
                cpu.as_secs_f64() * 1e6,
                per(cpu, count).as_secs_f64() * 1e6,
                per(cost.swarm_cpu.median(), count).as_secs_f64() * 1e6
            );
        }
    }
    Ok(())
}

fn routes(options: &Options) -> Result<()> {
    let mut systems = Vec::new();
    let workloads = options.routes.iter().map(|routes| (*routes, false)).chain([(options.one_host, true)]);
    for (routes, one_host) in workloads {
        let system = System::start(routes, one_host, 1, options.swarm)?;
        systems.push((one_host, system, Cost::default(), Cost::default()));
        println!("{routes} routes are live (load {})", usage::load());
    }
    for round in 0..options.rounds {
        for (_, system, endpoint, route) in &mut systems {
            system.endpoints(endpoint, options.changes)?;
            system.route_changes(route, options.changes)?;
        }
        println!("round {} of {} done (load {})", round + 1, options.rounds, usage::load());
    }
    println!(
        "\n| routes | change | bytes down | bytes up | controller CPU us per change | p50 ms | p99 ms |\n| --- | --- | --- | --- | --- | --- | --- |"
    );
    for (one_host, system, endpoint, route) in &systems {
        let name = format!("{}{}", system.workload.routes(), if *one_host { " on one host" } else { "" });
        for (kind, cost) in [("endpoint", endpoint), ("route", route)] {
            let used = cost.cpu.median().as_secs_f64() * 1e6;
            let [p50, p99] = [0.5, 0.99].map(|share| millis(cost.latency.percentile(share)));
            println!("| {name} | {kind} | {} | {} | {used:.0} | {p50} | {p99} |", median(&cost.down), median(&cost.up));
        }
    }
    Ok(())
}
