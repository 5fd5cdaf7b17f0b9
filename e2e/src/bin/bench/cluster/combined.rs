//! `bench combined` measures push lag in a large cluster during endpoint churn and a leader failover.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use e2e::http_client::{get, unix_json};
use e2e::replicas::agents::AgentGroup;
use e2e::replicas::controller::{Replica, ReplicaConfig, advertised_ip};
use e2e::replicas::environment::Environment;
use e2e::replicas::workload::{self, Workload, concurrently};
use e2e::replicas::{CONTROLLERS, HTTP};
use e2e::swarm::progress::{Lags, Progress};
use e2e::swarm::usage::{self, Cpu};
use e2e::traffic::{Plan, Target, Traffic};
use parking_lot::Mutex;
use testkit::until;

use super::latency::LIMIT;
use super::{STILL, TIMES};
use crate::plot::{Plot, Series};
use crate::stats::{Samples, millis, ms};

/// The time that one point of the plot covers.
const WINDOW: Duration = Duration::from_millis(250);

/// All routes are in one namespace, which needs more than the default budget. The listeners replace the ports on the
/// controllers' command line.
const FLEET: &str = "
{apiVersion: scalws.io/v1alpha1, kind: ProxyFleet, metadata: {name: default, namespace: scalws},
 spec: {workload: {kind: Deployment, name: proxies},
        listeners: [{name: http, port: 8088, protocol: HTTP}, {name: https, port: 8443, protocol: HTTPS}],
        settings: {tenancy: {budget: {namespaceBytes: 536870912}}}}}
";

#[derive(Args)]
#[command(after_help = "\
Runs a real API server, three controllers with the chart's election settings, simulated agents, and one real proxy under
traffic. The leader is killed halfway. Lag is the time from the start of an API write to an agent's acknowledgement, with
one sample per change and agent.

To keep the setup short, Ingresses share Services, and the agents start with a copy of the first agent's configuration, like
pods that reconnect. The benchmark does not wait for Events: the leader writes them at its default rate meanwhile. The fleet
has no address, so no Ingress status is written. Requires root and `cargo xtask cluster build`.")]
pub(crate) struct Options {
    /// Ingresses, each with its own host [default: 20000]
    #[arg(long)]
    routes: Option<u64>,
    /// Services, each with an EndpointSlice of five endpoints [default: a quarter of --routes]
    #[arg(long)]
    services: Option<u64>,
    /// Simulated agents [default: 1000]
    #[arg(long)]
    agents: Option<usize>,
    /// Agents that decode member updates themselves. The others look up each update's verified result in a shared cache
    #[arg(long, default_value_t = 10)]
    decoding_agents: usize,
    /// Endpoint changes per second [default: 100]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Seconds before the leader is killed, and after it [default: 30]
    #[arg(long)]
    seconds: Option<u32>,
    /// Default to small sizes and a few seconds
    #[arg(long)]
    short: bool,
    /// Write the plot to this directory
    #[arg(long)]
    plots: Option<PathBuf>,
}

impl Options {
    fn size<T>(&self, given: Option<T>, short: T, full: T) -> T {
        given.unwrap_or(if self.short { short } else { full })
    }
}

/// When the leader was killed, and when all agents were connected to its successor.
struct Failover {
    killed: Instant,
    recovered: Instant,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let (routes, agents) = (options.size(options.routes, 100, 20_000), options.size(options.agents, 10, 1_000));
    let (rate, seconds) = (options.size(options.rate, 20, 100), options.size(options.seconds, 3, 30));
    let services = options.services.unwrap_or(routes / 4).max(1);
    usage::raise_descriptors();
    let began = Instant::now();
    let report = |step: &str| println!("{:.0} s: {step} (load {})", began.elapsed().as_secs_f64(), usage::load());
    let environment = &Environment::start("bench combined", agents + 1, TIMES)?.context("failed to start a cluster")?;
    environment.plane.define_fleets()?;
    environment.plane.apply(FLEET)?;
    let runtime = &environment.runtime;
    let workload = runtime.block_on(Workload::create(environment.client.clone(), services, 5, STILL))?;
    report(&format!("created {services} Services"));
    runtime.block_on(workload.add_ingresses(services..routes))?;
    report(&format!("created {routes} Ingresses"));

    let mut replicas = start_replicas(environment)?;
    report("the controllers are ready");
    let _echo = environment.start_echo("still", STILL)?;
    let proxy = environment.start_proxy(CONTROLLERS)?;
    let responds = || Ok(runtime.block_on(get(HTTP, workload::STILL, "/")).is_ok_and(|reply| reply.status == 200));
    until(LIMIT, "the proxy responds", responds).with_context(|| proxy.logs())?;
    // Real agents have a subscriber. Without one, every span of `h2` is also offered to the `log` crate.
    tracing::subscriber::set_global_default(tracing::subscriber::NoSubscriber::new())?;
    // On their own thread, the agents delay neither the API writes nor the controllers' relays to the API server.
    let swarm = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .max_io_events_per_tick(push::grpc::IO_EVENTS_PER_TICK)
        .enable_all()
        .build()?;
    let (tokens, sets) = (&environment.tokens[..agents], usize::try_from(services)? + 1);
    let (ca_file, decoding) = (&environment.ca_file, options.decoding_agents);
    let group = AgentGroup::start_current(swarm.handle(), CONTROLLERS, ca_file, tokens, sets, decoding, LIMIT)?;
    report(&format!("{agents} agents are current"));

    let progress = &Arc::clone(group.progress());
    progress.measure_staleness(1, services);
    progress.keep_lags();
    let traffic = Traffic::start(Plan {
        per_second: 50,
        ..Plan::of(vec![Target::http(HTTP, workload::STILL, &["team/still"])])
    })?;
    let changes = u64::from(2 * seconds * rate);
    let (own_cpu, churn_began) = (Cpu::of(std::process::id()), Instant::now());
    let (failover, writes) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| runtime.block_on(churn(&workload, progress, services, rate, changes)));
        let failover = fail_over(environment, &mut replicas, &group, Duration::from_secs(seconds.into()));
        anyhow::Ok((failover?, writer.join().map_err(|_| anyhow!("the writer panicked"))??))
    })?;
    let own_cores = Cpu::of(std::process::id()).since(&own_cpu).div_duration_f64(churn_began.elapsed());
    let complete = || Ok(progress.staleness_samples() >= changes * agents as u64);
    until(LIMIT, "every agent acknowledges every change", complete).with_context(|| progress.describe())?;
    progress.check_updates()?;
    let traffic = traffic.stop()?;
    let counts = progress.counts();
    let lags = progress.take_lags();
    ensure!(counts.back == 0, "an agent went back to an older version");
    let roots = group.stop();
    let root = |path| {
        let response = runtime.block_on(unix_json(&proxy.volume().join("admin.sock"), path))?;
        anyhow::Ok(response["root"].as_str().context("no root")?.parse()?)
    };
    until(LIMIT, "all agents have the digests of the real proxy", || {
        let of_proxy = Some((root("/v1/config")?, root("/v1/upstreams")?));
        Ok(roots.iter().all(|of_agent| *of_agent == of_proxy))
    })?;

    print_lags(&lags, &failover);
    let span = lags.last().zip(lags.first()).map(|(last, first)| last.written - first.written).unwrap_or_default();
    println!("\n| quantity | measured |\n| --- | --- |");
    println!("| changes per second | {:.0} |", changes as f64 / span.as_secs_f64());
    println!(
        "| API write p50 ms | {} |\n| API write p99 ms | {} |",
        millis(writes.median()),
        millis(writes.percentile(0.99))
    );
    println!("| from the kill until all agents are connected, ms | {} |", millis(failover.recovered - failover.killed));
    println!("| cores of the simulated agents and the writer | {own_cores:.2} |");
    println!("| agents that listed their member sets | {} |", counts.set_listings);
    println!("| streams that ended | {} |\n| configuration transfers | {} |", counts.ends, counts.transfers);
    println!(
        "| requests | {} |\n| failed requests | {} |",
        traffic.responses() + traffic.failed.len(),
        traffic.failed.len()
    );
    for (name, mib) in ["scalwsd", "its agent", "their volume"].into_iter().zip(proxy.memory()?) {
        println!("| {name}, MiB | {mib:.0} |");
    }
    if let Some(dir) = &options.plots {
        plot(&lags, &failover, format!("Push lag: {routes} routes, {agents} agents, {rate} changes per second"), dir)?;
    }
    report("done");
    Ok(())
}

fn start_replicas(environment: &Environment) -> Result<Vec<Replica>> {
    let start = |number| {
        // Followers probe the leader on this port, as in the chart.
        let more =
            vec![format!("--metrics-listen={}:9445", advertised_ip(number)), "--agents-per-address=16384".to_owned()];
        let config = ReplicaConfig { more, relay_agents: false, ..environment.config.clone() };
        Replica::start(environment.runtime.handle(), number, &config)
    };
    let replicas = (1..=CONTROLLERS).map(start).collect::<Result<Vec<_>>>()?;
    for replica in &replicas {
        until(LIMIT, "the controller is ready", || Ok(environment.runtime.block_on(replica.is_ready())))
            .with_context(|| replica.logs())?;
    }
    Ok(replicas)
}

/// Changes one endpoint of each Service in turn, and returns the latencies of the API writes.
async fn churn(workload: &Workload, progress: &Progress, services: u64, rate: u32, changes: u64) -> Result<Samples> {
    let (began, writes) = (tokio::time::Instant::now(), Mutex::new(Samples::default()));
    concurrently(1..changes + 1, async |serial| {
        // sleep: paces the changes.
        tokio::time::sleep_until(began + Duration::from_secs(serial) / rate).await;
        let sent = Instant::now();
        progress.written();
        workload.move_endpoint(serial % services, serial).await?;
        writes.lock().add(sent.elapsed());
        Ok(())
    })
    .await?;
    Ok(writes.into_inner())
}

/// Kills the leader after `period`, and prints the usage of the controllers in that period and the next.
fn fail_over(
    environment: &Environment,
    replicas: &mut Vec<Replica>,
    group: &AgentGroup,
    period: Duration,
) -> Result<Failover> {
    let progress = group.progress();
    let find_leader = |replicas: &[Replica]| {
        let leads = |replica: &Replica| environment.runtime.block_on(replica.leads_in(progress.epoch()));
        replicas.iter().position(leads).context("no controller leads in the agents' epoch")
    };
    let sample =
        |replicas: &[Replica]| replicas.iter().map(|it| Ok(Cpu::of(it.process()?))).collect::<Result<Vec<_>>>();
    let print = |phase: &str, replicas: &[Replica], earlier: &[Cpu], since: Instant| {
        // sleep: the measurement interval.
        std::thread::sleep(period.saturating_sub(since.elapsed()));
        let leader = find_leader(replicas)?;
        for (role, at) in [("leader", leader), ("follower", (leader + 1) % replicas.len())] {
            let pid = replicas[at].process()?;
            let cores = Cpu::of(pid).since(&earlier[at]).as_secs_f64() / since.elapsed().as_secs_f64();
            let memory = usage::memory(pid)?;
            println!("| {role} {phase} | {cores:.2} | {} | {} |", memory.resident / 1024, memory.peak / 1024);
        }
        anyhow::Ok(leader)
    };
    println!("\n| controller | cores | RSS MiB | peak MiB |\n| --- | --- | --- | --- |");
    let leader = print("before the kill", replicas, &sample(replicas)?, Instant::now())?;
    let (epoch, killed) = (progress.epoch(), Instant::now());
    drop(replicas.remove(leader));
    let cpu = sample(replicas)?;
    until(LIMIT, "all agents are connected to the new leader", || Ok(progress.served(epoch + 1) >= group.len()))
        .with_context(|| progress.describe())?;
    let recovered = Instant::now();
    print("after the kill", replicas, &cpu, killed)?;
    Ok(Failover { killed, recovered })
}

fn samples<'a>(changes: impl IntoIterator<Item = &'a Lags>) -> Samples {
    changes.into_iter().flat_map(|change| change.lags.iter().copied()).collect()
}

fn print_lags(changes: &[Lags], failover: &Failover) {
    // A change that was in flight at the kill belongs to the failover.
    let phase = |change: &Lags| match change.written + change.lags.iter().copied().max().unwrap_or_default() {
        acknowledged if acknowledged < failover.killed => "before",
        _ if change.written < failover.recovered => "during",
        _ => "after",
    };
    println!("\n| failover | changes | lag p50 ms | p99 ms | max ms |\n| --- | --- | --- | --- | --- |");
    for name in ["before", "during", "after"] {
        let changes: Vec<_> = changes.iter().filter(|change| phase(change) == name).collect();
        let (count, lags) = (changes.len(), samples(changes));
        println!("| {name} | {count} | {} |", [0.5, 0.99, 1.0].map(|share| millis(lags.percentile(share))).join(" | "));
    }
}

fn plot(changes: &[Lags], failover: &Failover, title: String, dir: &Path) -> Result<()> {
    let began = changes.first().context("no change was made")?.written;
    let window = |change: &Lags| (change.written - began).as_millis() / WINDOW.as_millis();
    let windows: Vec<_> = changes.chunk_by(|one, next| window(one) == window(next)).collect();
    let series = [("p50", 0.5), ("p99", 0.99)].map(|(name, share)| {
        let point = |changes: &&[Lags]| {
            ((window(&changes[0]) as f64 + 0.5) * WINDOW.as_secs_f64(), ms(samples(*changes).percentile(share)))
        };
        Series::measured(name, windows.iter().map(point).collect())
    });
    let events = [(failover.killed, "leader killed"), (failover.recovered, "all agents connected")];
    let (x, y) = ("time of the API write, s".to_owned(), "ms until the acknowledgement".to_owned());
    let plot = Plot { title, x, y, series: series.to_vec() };
    plot.write_timeline(dir, "combined", &events.map(|(at, name)| ((at - began).as_secs_f64(), name)))
}
