//! `bench cluster` measures startup, memory, API load and write-to-ACK latency against a real API server.

mod addresses;
mod attempts;
mod cold_start;
pub(crate) mod combined;
mod cpu_limit;
mod failover;
mod gateway;
mod latency;
mod listener_sets;
mod load;
mod plain;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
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

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Input {
    Ingress,
    Gateway,
    ListenerSets,
    ColdStart,
    Addresses,
}

#[derive(Args)]
pub(crate) struct Options {
    /// Measure only this input [default: ingress and gateway, each in its own cluster]
    #[arg(long)]
    only: Option<Input>,
    /// HTTPRoutes, each with a Service and an EndpointSlice
    #[arg(long, default_value_t = 5_000)]
    http_routes: u64,
    /// With `--only listener-sets`: ListenerSets on the large Gateway, each with a certificate
    #[arg(long, default_value_t = 2_500)]
    listener_sets: u64,
    /// With `--only listener-sets`: HTTPRoutes per ListenerSet
    #[arg(long, default_value_t = 16)]
    routes_per_set: u64,
    /// With `--only cold-start`: Ingresses, and as many HTTPRoutes
    #[arg(long, default_value_t = 5_000)]
    cold_routes: u64,
    /// With `--only cold-start`: starts per API and set of binaries
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// HTTPRoutes that are created in one burst, and edits under traffic
    #[arg(long, default_value_t = 1_000)]
    burst: u64,
    /// Requests per second during the edits
    #[arg(long, default_value_t = 500)]
    rate: u32,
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

impl Options {
    pub(crate) fn is_cold_start(&self) -> bool {
        self.only == Some(Input::ColdStart)
    }
}

pub(crate) fn run(options: &mut Options, baseline: Option<&Path>) -> Result<()> {
    if options.short {
        (options.routes, options.secrets, options.agents, options.changes, options.seconds) = (20, 5, 3, 5, 2);
        (options.http_routes, options.burst, options.rate) = (20, 20, 50);
        (options.listener_sets, options.routes_per_set) = (20, 10);
        (options.cold_routes, options.rounds) = (20, 1);
    }
    println!("load {}, {} processors", usage::load(), usage::processors());
    for (input, measure) in [(Input::Ingress, ingresses as fn(&Options) -> _), (Input::Gateway, gateway::run)] {
        if options.only.is_none_or(|only| only == input) {
            // The thread stays in the network namespace of its cluster.
            let result = std::thread::scope(|scope| scope.spawn(|| measure(options)).join());
            result.map_err(|_| anyhow!("the benchmark panicked"))??;
        }
    }
    if options.only == Some(Input::ListenerSets) {
        listener_sets::run(options)?;
    }
    if options.only == Some(Input::Addresses) {
        addresses::run(options)?;
    }
    if options.is_cold_start() {
        cold_start::run(options, baseline)?;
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
