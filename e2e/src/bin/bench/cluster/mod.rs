//! `bench cluster` measures startup, memory, API load and write-to-ACK latency against a real API server.

mod addresses;
mod attempts;
pub(crate) mod combined;
mod cpu_limit;
mod failover;
mod latency;
mod load;
mod plain;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use e2e::replicas::agents::AgentGroup;
use e2e::replicas::controller::Replica;
use e2e::replicas::environment::Environment;
use e2e::replicas::workload::Workload;
use e2e::swarm::usage;
use latency::{LIMIT, Table};
use load::Load;
use plain::What;
use testkit::until;

/// The lease duration, renew deadline and retry period of the chart.
const TIMES: [&str; 3] = ["15s", "10s", "2s"];
/// The backend of the route that never changes.
const STILL: &str = "198.51.100.20";

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    /// Startup, API load and write-to-ACK latency
    Ingress,
    /// The time until every Ingress has the address of its fleet
    Addresses,
}

#[derive(Args)]
pub(crate) struct Options {
    /// What is measured
    #[arg(long, value_enum, default_value = "ingress")]
    only: Part,
    /// Ingresses, each with a Service and an EndpointSlice
    #[arg(long, default_value_t = 10_000)]
    routes: u64,
    /// Endpoints per Service
    #[arg(long, default_value_t = 5)]
    endpoints: u64,
    /// Unreferenced Secrets
    #[arg(long, default_value_t = 1_000)]
    secrets: u64,
    /// Bytes per Secret
    #[arg(long, default_value_t = 20_000)]
    secret_bytes: usize,
    /// Controller replicas
    #[arg(long, default_value_t = 3)]
    replicas: u8,
    /// Largest number of agents
    #[arg(long, default_value_t = 50)]
    agents: usize,
    /// Changes of each kind
    #[arg(long, default_value_t = 300)]
    changes: u64,
    /// How long requests are counted while nothing changes, in seconds
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Run for a few seconds with small sizes
    #[arg(long)]
    short: bool,
}

pub(crate) fn run(options: &mut Options) -> Result<()> {
    if options.short {
        (options.routes, options.secrets, options.agents, options.changes, options.seconds) = (20, 5, 3, 5, 2);
    }
    println!("load {}, {} processors", usage::load(), usage::processors());
    match options.only {
        Part::Ingress => ingresses(options)?,
        Part::Addresses => addresses::run(options)?,
    }
    println!("load {}", usage::load());
    Ok(())
}

fn ingresses(options: &Options) -> Result<()> {
    let environment =
        Environment::start("bench cluster", options.agents, TIMES)?.context("failed to start a cluster")?;
    let client = environment.client.clone();
    let began = Instant::now();
    let workload = environment.runtime.block_on(Workload::create(client, options.routes, options.endpoints, STILL))?;
    environment.runtime.block_on(workload.add_secrets(options.secrets, options.secret_bytes))?;
    println!(
        "{} Ingresses with a Service and a slice each, {} endpoints, {} Secrets of {} bytes; written in {:.1} s",
        options.routes,
        options.routes * options.endpoints,
        options.secrets,
        options.secret_bytes,
        began.elapsed().as_secs_f64()
    );

    let replicas = replicas(options, &environment)?;
    let mut load = Vec::new();
    let mut agent_group = None;
    // A second round with one agent would repeat the same writes, which change nothing.
    for agents in BTreeSet::from([0, 1, options.agents]) {
        // An agent can have only one stream.
        drop(agent_group.take());
        let joined = AgentGroup::start(
            environment.runtime.handle(),
            options.replicas,
            &environment.ca_file,
            &environment.tokens[..agents],
        )?;
        served(&joined)?;
        load.push((agents, quiet(options, &environment)?));
        if agents == 1 {
            latencies(options, &environment, &workload, &joined)?;
        }
        agent_group = Some(joined);
    }
    println!("\n| agents | watches | requests per minute, by verb and resource |\n| --- | --- | --- |");
    for (agents, (watches, requests)) in load {
        println!("| {agents} | {watches} | {requests} |");
    }
    drop(agent_group);
    drop(replicas);
    Ok(())
}

/// Starts the controller replicas one at a time and measures each.
fn replicas(options: &Options, environment: &Environment) -> Result<Vec<Replica>> {
    println!(
        "\n| replica | until ready s | CPU s | RSS MiB (peak) | watches | requests until ready, by verb and resource |\n| --- | --- | --- | --- | --- | --- |"
    );
    let mut replicas = Vec::new();
    for number in 1..=options.replicas {
        let before = Load::read(environment)?;
        let began = Instant::now();
        let replica = Replica::start(environment.runtime.handle(), number, &environment.config)?;
        until(LIMIT, "the controller is ready", || Ok(environment.runtime.block_on(replica.is_ready())))
            .with_context(|| replica.logs())?;
        let ready = began.elapsed();
        let cpu = usage::total_cpu(replica.process()?)?;
        let memory = usage::memory(replica.process()?)?;
        let since = Load::read(environment)?.since(&before);
        println!(
            "| {number} | {:.2} | {:.2} | {} ({}) | {} | {} |",
            ready.as_secs_f64(),
            cpu.as_secs_f64(),
            memory.resident.div_ceil(1024),
            memory.peak.div_ceil(1024),
            since.watches(),
            since.requests(1.0)
        );
        replicas.push(replica);
    }
    Ok(replicas)
}

/// Waits until every agent is current.
fn served(agent_group: &AgentGroup) -> Result<()> {
    let progress = agent_group.progress();
    let all = progress.wait_current(1, usize::from(agent_group.len() > 0), agent_group.len(), LIMIT);
    all.then_some(()).with_context(|| format!("not all agents are current: {}", progress.describe()))
}

/// Returns the open watches and the idle request rate.
fn quiet(options: &Options, environment: &Environment) -> Result<(String, String)> {
    let before = Load::read(environment)?;
    // sleep: the measurement interval.
    std::thread::sleep(Duration::from_secs(options.seconds));
    let after = Load::read(environment)?;
    let minutes = options.seconds as f64 / 60.0;
    Ok((after.watches(), after.since(&before).requests(minutes)))
}

/// Measures the latency of the two kinds of change.
fn latencies(options: &Options, environment: &Environment, workload: &Workload, agent: &AgentGroup) -> Result<()> {
    let mut table = Table::start(environment, agent.progress(), options.replicas);
    let (serials, route) = (1..options.changes + 1, |serial| serial * 7_919 % options.routes);
    let endpoint = async |serial| workload.move_endpoint(route(serial), serial).await;
    table.measure("endpoint of a slice", What::Endpoints, serials.clone(), endpoint)?;
    let path = async |serial| workload.change_path(route(serial), serial).await;
    table.measure("path of an Ingress", What::Path, serials, path)
}
