//! `bench fleet` measures a reconnect storm, a cold start and a proxy restart.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::{Args, ValueEnum};
use e2e::http_client::Connection;
use e2e::process;
use e2e::swarm::controller::Supervisor;
use e2e::swarm::manifest_set::{Api, ManifestSet};
use e2e::swarm::{Swarm, usage};
use rustix::process::Signal;

use crate::handshake;
use crate::plot::{Plot, Series};
use crate::push::{LIMIT, System};
use crate::stats::{Samples, millis, ms, per, point};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The controller is killed with all agents connected
    Storm,
    /// Time from controller start until every agent is current
    Cold,
    /// The agent and proxy are killed and replay their journal
    Replay,
}

#[derive(Args)]
pub(crate) struct Options {
    /// Measurements to run
    #[arg(long, value_enum, value_delimiter = ',', default_value = "storm,cold,replay")]
    parts: Vec<Part>,
    /// The kind of the routes
    #[arg(long, value_enum, default_value = "ingress")]
    api: Api,
    /// Numbers of agents that lose their controller
    #[arg(long, value_delimiter = ',', default_value = "1000,5000")]
    agents: Vec<usize>,
    /// Number of routes in the storm
    #[arg(long, default_value_t = 100)]
    workload: usize,
    /// Numbers of routes of a cold start
    #[arg(long, value_delimiter = ',', default_value = "1000,10000,50000")]
    cold: Vec<usize>,
    /// Agents of a cold start
    #[arg(long, default_value_t = 2)]
    cold_agents: usize,
    /// Numbers of routes of the replay
    #[arg(long, value_delimiter = ',', default_value = "50000")]
    replay: Vec<usize>,
    /// Interleaved rounds
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Run for a few seconds with small sizes
    #[arg(long)]
    short: bool,
    /// Write plots to this directory
    #[arg(long)]
    plots: Option<PathBuf>,
}

pub(crate) fn run(options: &mut Options) -> Result<()> {
    if options.short {
        (options.agents, options.workload, options.cold, options.replay) = (vec![20], 20, vec![50], vec![50]);
        options.rounds = 1;
    }
    usage::raise_descriptors();
    println!("load {}, {} processors", usage::load(), usage::processors());
    for part in options.parts.clone() {
        match part {
            Part::Storm => storm(options)?,
            Part::Cold => cold(options)?,
            Part::Replay => replay(options)?,
        }
    }
    println!("load {}", usage::load());
    Ok(())
}

#[derive(Default)]
struct Storm {
    agents: usize,
    listening: Samples,
    all: Samples,
    cpu: Samples,
    payload: u64,
    messages: u64,
    transfers: u64,
}

fn storm(options: &Options) -> Result<()> {
    let mut systems = Vec::new();
    for agents in &options.agents {
        let system = System::start_with(options.api, options.workload, false, *agents, false)?;
        let storm = Storm { agents: *agents, ..Storm::default() };
        systems.push((Some(system), storm, 1));
        println!("{agents} agents are connected (load {})", usage::load());
    }
    let floor = handshake::floor(&Supervisor::new(Path::new("/dev/null"))?.enrollment.ca, 300)?;
    for round in 0..options.rounds {
        for (slot, storm, epoch) in &mut systems {
            let Some(System { workload, swarm, controller, supervisor, serial, dir }) = slot.take() else {
                bail!("missing system")
            };
            *epoch += 1;
            let alone = alone(&workload)?;
            let before = swarm.progress().counts();
            controller.kill();
            let controller = supervisor.start(workload.dir(), &dir.path().join("state"), None)?;
            let listening = controller.began().elapsed();
            swarm.settled(*epoch, workload.routes(), LIMIT)?;
            let cpu = usage::total_cpu(controller.pid())?.saturating_sub(alone);
            let all = swarm.progress().reached_at().context("no agent reconnected")?;
            storm.listening.add(listening);
            storm.all.add(all.saturating_duration_since(controller.began()));
            storm.cpu.add(per(cpu, storm.agents));
            let after = swarm.progress().counts();
            storm.payload += after.payload - before.payload;
            storm.messages += after.members - before.members;
            storm.transfers += after.transfers - before.transfers;
            *slot = Some(System { workload, swarm, controller, supervisor, serial, dir });
        }
        println!("round {} of {} done (load {})", round + 1, options.rounds, usage::load());
    }
    println!(
        "\n| agents | controller listens after ms | all current after ms | handshake floor ms | times the floor | controller CPU us per agent | handshake CPU us (server, client) | configuration bytes | transfers | member messages |\n| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |"
    );
    let (mut took, mut floors) = (Vec::new(), Vec::new());
    for (_, storm, _) in &systems {
        let least = floor.time(storm.agents, usage::processors());
        let all = storm.all.median();
        took.push(point(storm.agents, ms(all)));
        floors.push(point(storm.agents, ms(least)));
        println!(
            "| {} | {} | {} | {} | {:.2} | {:.0} | {:.0}, {:.0} | {} | {} | {} |",
            storm.agents,
            millis(storm.listening.median()),
            millis(all),
            millis(least),
            all.as_secs_f64() / least.as_secs_f64(),
            storm.cpu.median().as_secs_f64() * 1e6,
            floor.server.as_secs_f64() * 1e6,
            floor.client.as_secs_f64() * 1e6,
            storm.payload,
            storm.transfers,
            storm.messages
        );
    }
    if let Some(dir) = &options.plots {
        let series = vec![Series::measured("all current", took), Series::measured("handshakes alone", floors)];
        let title = "After a controller crash".to_owned();
        Plot { title, x: "agents".to_owned(), y: "ms".to_owned(), series }.write(dir, "fleet-storm")?;
    }
    Ok(())
}

/// Returns the CPU time that a controller needs to start without agents.
fn alone(workload: &ManifestSet) -> Result<Duration> {
    let dir = tempfile::tempdir()?;
    let supervisor = Supervisor::new(&dir.path().join("log"))?;
    let controller = supervisor.start(workload.dir(), &dir.path().join("state"), None)?;
    let mut seen = usage::total_cpu(controller.pid())?;
    loop {
        // sleep: waits for a quiet period.
        std::thread::sleep(Duration::from_millis(300));
        let now = usage::total_cpu(controller.pid())?;
        if now == seen {
            return Ok(now);
        }
        seen = now;
    }
}

fn cold(options: &Options) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut workloads = Vec::new();
    for size in &options.cold {
        let workload = ManifestSet::write_with(options.api, &dir.path().join(size.to_string()), *size, false)?;
        workloads.push((workload, Samples::default(), Samples::default(), Vec::new()));
    }
    for round in 0..options.rounds {
        for (workload, took, cpu, peak) in &mut workloads {
            let state = tempfile::tempdir()?;
            let supervisor = Supervisor::new(&state.path().join("log"))?;
            let controller = supervisor.start(workload.dir(), &state.path().join("state"), None)?;
            let mut swarm = Swarm::new(None)?;
            swarm.grow(&supervisor, options.cold_agents)?;
            swarm.settled(1, workload.routes(), LIMIT)?;
            let all = swarm.progress().reached_at().context("no agent connected")?;
            took.add(all.saturating_duration_since(controller.began()));
            cpu.add(usage::total_cpu(controller.pid())?);
            peak.push(controller.memory()?.peak);
        }
        println!("cold start: round {} of {} done (load {})", round + 1, options.rounds, usage::load());
    }
    println!(
        "\n| {} | agents | every agent current after s | controller CPU s | controller peak MiB |\n| --- | --- | --- | --- | --- |",
        options.api.plural()
    );
    let mut points = Vec::new();
    for (workload, took, cpu, peak) in &workloads {
        let all = took.median();
        points.push(point(workload.routes(), all.as_secs_f64()));
        println!(
            "| {} | {} | {:.2} | {:.2} | {} |",
            workload.routes(),
            options.cold_agents,
            all.as_secs_f64(),
            cpu.median().as_secs_f64(),
            crate::stats::median(peak) / 1024
        );
    }
    if let Some(dir) = &options.plots {
        let aims = [(5_000, 0.8), (50_000, 4.0)].map(|(size, s)| point(size, s)).to_vec();
        let series = vec![Series::measured("every agent current", points), Series::aim("target", aims)];
        let title = "From the start of a controller until every agent is current".to_owned();
        Plot { title, x: options.api.plural().to_owned(), y: "s".to_owned(), series }.write(dir, "fleet-cold")?;
    }
    Ok(())
}

/// A route whose Service has no endpoints, so the proxy responds without a backend.
const PROBE: &str = "apiVersion: v1\nkind: Service\nmetadata: {name: probe}\nspec:\n  ports:\n  - {port: 80, targetPort: 8080}\n---\napiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {name: probe}\nspec:\n  ingressClassName: nginx\n  rules:\n  - host: probe.example.com\n    http:\n      paths:\n      - path: /\n        pathType: Prefix\n        backend: {service: {name: probe, port: {number: 80}}}\n";
const PROBE_HOST: &str = "probe.example.com";
/// What an agent logs once a controller serves it.
const SERVED: &str = "connected to the leader";

/// Starts `up` with one proxy, generated routes and the probe route, and waits until it is live.
pub(crate) fn up(api: Api, dir: &Path, routes: usize) -> Result<process::Up> {
    let workload = ManifestSet::write_with(api, &dir.join("manifests"), routes, false)?;
    std::fs::write(workload.dir().join("probe.yaml"), PROBE)?;
    let options = process::Options { replicas: 1, more: Vec::new(), ..process::Options::default() };
    let up = process::Up::start(workload.dir(), &dir.join("state"), &options)?;
    let output = up.wait_output("180s")?;
    if !output.status.success() {
        bail!("{}", process::stderr(&output));
    }
    Ok(up)
}

fn replay(options: &Options) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    println!(
        "\n| {} | first correct response after s | agent served again after s |\n| --- | --- | --- |",
        options.api.plural()
    );
    for size in &options.replay {
        let dir = tempfile::tempdir()?;
        let up = up(options.api, dir.path(), *size)?;
        let (mut responses, mut agents) = (Samples::default(), Samples::default());
        let right = runtime.block_on(response(&up))?;
        for _ in 0..options.rounds {
            let served = up.logs().matches(SERVED).count();
            let began = Instant::now();
            for program in ["scalwsd", "scalws-agent"] {
                process::send(up.find(program, "")?.pid, Signal::KILL)?;
            }
            testkit::until(LIMIT, "the proxy responds as before", || {
                // Connections to the killed process fail.
                Ok(runtime.block_on(response(&up)).is_ok_and(|now| now == right))
            })?;
            responses.add(began.elapsed());
            testkit::until(LIMIT, "the agent is served again", || Ok(up.logs().matches(SERVED).count() > served))?;
            agents.add(began.elapsed());
            // sleep: outlasts the supervisor's crash loop backoff.
            std::thread::sleep(Duration::from_secs(2));
        }
        println!("| {size} | {:.2} | {:.2} |", responses.median().as_secs_f64(), agents.median().as_secs_f64());
        up.stop()?;
    }
    Ok(())
}

/// Returns the status codes for a known and an unknown host.
async fn response(up: &process::Up) -> Result<[u16; 2]> {
    let mut connection = Connection::open(up.file().http).await?;
    let known = connection.get(PROBE_HOST, "/").await?.status.as_u16();
    let unknown = connection.get("nobody.example.com", "/").await?.status.as_u16();
    if known == unknown {
        bail!("the probe host gets the same status as an unknown host");
    }
    Ok([known, unknown])
}
