//! `bench footprint` measures the memory of the controller, agent and proxy, a cold start, and idle CPU usage.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use e2e::process;
use e2e::swarm::manifest_set::{Api, ManifestSet};
use e2e::swarm::usage::{self, Cpu};

use crate::push::{LIMIT, System};
use crate::stats::{Samples, median};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The controller and its cold start, by number of routes
    Controller,
    /// Each connected agent
    Agents,
    /// A real proxy and its agent by number of routes
    Proxy,
    /// CPU usage when idle and at a low change rate
    Idle,
}

#[derive(Args)]
pub(crate) struct Options {
    /// Measurements to run
    #[arg(long, value_enum, value_delimiter = ',', default_value = "controller,agents,proxy,idle")]
    parts: Vec<Part>,
    /// The kind of the routes
    #[arg(long, value_enum, default_value = "ingress")]
    api: Api,
    /// Numbers of routes of the controller's part
    #[arg(long, value_delimiter = ',', default_value = "1000,5000,50000")]
    routes: Vec<usize>,
    /// Numbers of connected agents
    #[arg(long, value_delimiter = ',', default_value = "1000,5000")]
    agents: Vec<usize>,
    /// Numbers of routes of the proxy's part
    #[arg(long, value_delimiter = ',', default_value = "5000,10000,50000")]
    proxy: Vec<usize>,
    /// Routes of the idle part
    #[arg(long, default_value_t = 5_000)]
    idle: usize,
    /// Seconds per CPU measurement; each round takes two
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Rounds
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Run for a few seconds with small sizes
    #[arg(long)]
    short: bool,
}

pub(crate) fn run(options: &mut Options) -> Result<()> {
    if options.short {
        (options.routes, options.agents, options.proxy, options.idle) = (vec![50], vec![20], vec![50], 50);
        (options.seconds, options.rounds) = (1, 1);
    }
    usage::raise_descriptors();
    println!("load {}, {} processors", usage::load(), usage::processors());
    for part in options.parts.clone() {
        match part {
            Part::Controller => controller(options)?,
            Part::Agents => agents(options)?,
            Part::Proxy => proxy(options)?,
            Part::Idle => idle(options)?,
        }
    }
    println!("load {}", usage::load());
    Ok(())
}

/// The time for buffers to be freed and the status to be written.
const REST: Duration = Duration::from_secs(2);

fn rest() {
    // sleep: lets memory usage settle.
    std::thread::sleep(REST);
}

fn controller(options: &Options) -> Result<()> {
    println!(
        "\n| routes | endpoints | controller RSS MiB | peak MiB | after 300 changes MiB | agent current after s |\n| --- | --- | --- | --- | --- | --- |"
    );
    for routes in &options.routes {
        let mut cold_start = Samples::default();
        let (mut resident, mut peak, mut later) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..options.rounds {
            let mut system = System::start_with(options.api, *routes, false, 1, false)?;
            let current = system.swarm.progress().reached_at().context("no agent connected")?;
            cold_start.add(current.saturating_duration_since(system.controller.began()));

            rest();
            let memory = system.controller.memory()?;
            resident.push(memory.resident);
            peak.push(memory.peak);
            system.mixed(300)?;
            rest();
            later.push(system.controller.memory()?.resident);
        }
        let mib = |values: &[u64]| median(values).div_ceil(1024);
        let seconds = cold_start.median().as_secs_f64();
        println!(
            "| {routes} | {} | {} | {} | {} | {seconds:.2} |",
            2 * routes,
            mib(&resident),
            mib(&peak),
            mib(&later)
        );
    }
    Ok(())
}

fn agents(options: &Options) -> Result<()> {
    println!("\n| agents | controller RSS MiB | KiB per agent |\n| --- | --- | --- |");
    for agents in &options.agents {
        let (mut resident, mut each) = (Vec::new(), Vec::new());
        for _ in 0..options.rounds {
            let mut system = System::start_with(options.api, 100, false, 1, false)?;
            rest();
            let before = system.controller.memory()?.resident;
            system.swarm.grow(&system.supervisor, agents + 1)?;
            system.swarm.settled(1, 100, LIMIT)?;
            rest();
            let after = system.controller.memory()?.resident;
            resident.push(after);
            each.push(after.saturating_sub(before) / *agents as u64);
        }
        println!("| {agents} | {} | {} |", median(&resident).div_ceil(1024), median(&each));
    }
    Ok(())
}

/// Starts `scalwsctl up` with one proxy and generated routes, and waits until they are live.
fn start_up(api: Api, dir: &Path, routes: usize) -> Result<process::Up> {
    let workload = ManifestSet::write_with(api, &dir.join("manifests"), routes, false)?;
    let options = process::Options { replicas: 1, more: Vec::new(), ..process::Options::default() };
    let up = process::Up::start(workload.dir(), &dir.join("state"), &options)?;
    let output = up.wait_output("180s")?;
    ensure!(output.status.success(), "{}", process::stderr(&output));
    Ok(up)
}

fn proxy(options: &Options) -> Result<()> {
    println!(
        "\n| routes | scalwsd RSS MiB | peak | agent RSS MiB | peak | both MiB | controller RSS MiB |\n| --- | --- | --- | --- | --- | --- | --- |"
    );
    for routes in &options.proxy {
        let mut columns = [const { Vec::new() }; 5];
        for _ in 0..options.rounds {
            let dir = tempfile::tempdir()?;
            let up = start_up(options.api, dir.path(), *routes)?;
            rest();
            let memory = |program: &str| {
                let pid = up.find(program, "")?.pid;
                usage::memory(u32::try_from(pid)?)
            };
            let (scalwsd, agent, controller) =
                (memory("scalwsd")?, memory("scalws-agent")?, memory("scalws-controller")?);
            let figures = [scalwsd.resident, scalwsd.peak, agent.resident, agent.peak, controller.resident];
            columns.iter_mut().zip(figures).for_each(|(column, figure)| column.push(figure.div_ceil(1024)));
            up.stop()?;
        }
        let [scalwsd, scalwsd_peak, agent, agent_peak, controller] = columns.map(|column| median(&column));
        println!(
            "| {routes} | {scalwsd} | {scalwsd_peak} | {agent} | {agent_peak} | {} | {controller} |",
            scalwsd + agent
        );
    }
    Ok(())
}

/// The low change rate per second. Every third change is a route change.
const STEADY: f64 = 1.5;

fn idle(options: &Options) -> Result<()> {
    let mut system = System::start_with(options.api, options.idle, false, 1, false)?;
    rest();
    let (mut still, mut steady) = (Vec::new(), Vec::new());
    let look = Duration::from_secs(options.seconds);
    for _ in 0..options.rounds {
        let (cpu, began) = (system.controller.cpu(), Instant::now());
        // sleep: the measurement interval.
        std::thread::sleep(look);
        still.push(micro_cores(&cpu, system.controller.pid(), began));
        let (cpu, began) = (system.controller.cpu(), Instant::now());
        while began.elapsed() < look {
            system.mixed(1)?;
            // sleep: paces the changes.
            std::thread::sleep(Duration::from_secs_f64(1.0 / STEADY));
        }
        steady.push(micro_cores(&cpu, system.controller.pid(), began));
    }
    println!("\n| routes | idle cores | cores at {STEADY} changes/s |\n| --- | --- | --- |");
    let cores = |values: &[u64]| median(values) as f64 / 1e6;
    println!("| {} | {:.4} | {:.4} |", options.idle, cores(&still), cores(&steady));
    Ok(())
}

/// Returns the CPU usage since an earlier sample, in millionths of a core.
fn micro_cores(before: &Cpu, pid: u32, began: Instant) -> u64 {
    let share = Cpu::of(pid).since(before).as_secs_f64() / began.elapsed().as_secs_f64();
    (share * 1e6) as u64
}
