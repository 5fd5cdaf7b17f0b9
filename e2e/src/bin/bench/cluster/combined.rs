//! `bench combined` measures push lag in a large cluster during endpoint churn and a leader failover.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use e2e::http_client::{get, unix_json};
use e2e::replicas::agents::AgentGroup;
use e2e::replicas::environment::Environment;
use e2e::replicas::proxy::Proxy;
use e2e::replicas::workload::{self, Workload, concurrently};
use e2e::replicas::{CONTROLLERS, HTTP};
use e2e::swarm::progress::Lags;
use e2e::swarm::usage::{self, Cpu};
use e2e::traffic::{Plan, Target, Traffic};
use parking_lot::Mutex;
use testkit::until;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use super::attempts::AttemptCounter;
use super::failover::{Controllers, Failover};
use super::latency::LIMIT;
use super::{STILL, TIMES};
use crate::plot::{Plot, Series};
use crate::stats::{Samples, millis, ms};

/// The time that one point of the plot covers.
const WINDOW: Duration = Duration::from_millis(250);

/// All routes are in one namespace, which needs more than the default budget. The listeners replace the ports on the
/// controllers' command line.
pub(super) const FLEET: &str = "
{apiVersion: scalws.io/v1alpha1, kind: ProxyFleet, metadata: {name: default, namespace: scalws},
 spec: {workload: {kind: Deployment, name: proxies},
        listeners: [{name: http, port: 8088, protocol: HTTP}, {name: https, port: 8443, protocol: HTTPS}],
        settings: {tenancy: {budget: {namespaceBytes: 536870912}}}}}
";

#[derive(Args)]
#[command(after_help = "\
Runs a real API server, three controllers with the chart's election settings, simulated agents, and one real proxy under
traffic. The leader is killed without churn, which is the floor, then during API writes that change no endpoint, and
then during churn.
Lag is the time from the start of an API write to an agent's acknowledgement, with one sample per change and agent.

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
    /// Simulated agents of each case. `1000@0.25` also limits each controller to a quarter of a core [default: 1000]
    #[arg(long, value_delimiter = ',', value_parser = parse_case)]
    agents: Option<Vec<Case>>,
    /// Agents that decode member updates themselves. The others look up each update's verified result in a shared cache
    #[arg(long, default_value_t = 10)]
    decoding_agents: usize,
    /// Endpoint changes per second [default: 100]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Seconds before the leader is killed, and after the recovery [default: 30]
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

/// One measurement.
#[derive(Clone, Copy)]
struct Case {
    agents: usize,
    /// The CPU limit of each controller.
    cores: Option<f64>,
}

fn parse_case(text: &str) -> Result<Case> {
    match text.split_once('@') {
        Some((agents, cores)) => Ok(Case { agents: agents.parse()?, cores: Some(cores.parse()?) }),
        None => Ok(Case { agents: text.parse()?, cores: None }),
    }
}

/// The cluster that all cases share.
struct Fixture<'a> {
    environment: &'a Environment,
    controllers: Controllers<'a>,
    workload: Workload,
    proxy: Proxy,
    /// On their own thread, the agents delay neither the API writes nor the controllers' relays to the API server.
    swarm: Runtime,
    routes: u64,
    services: u64,
    next_serial: u64,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let routes = options.size(options.routes, 100, 20_000);
    let services = options.services.unwrap_or(routes / 4).max(1);
    let cases = options.agents.clone().unwrap_or(vec![Case { agents: options.size(None, 10, 1_000), cores: None }]);
    let agents = cases.iter().map(|case| case.agents).max().unwrap_or(0);

    // In a failover, each agent connects to both survivors. This process also runs the traffic and the API relays.
    let needed = 2 * agents as u64 + 1_000;
    let limit = usage::raise_descriptors();
    ensure!(limit >= needed, "{agents} agents need {needed} file descriptors; raise `ulimit -Hn`, which is {limit}");

    tracing::subscriber::set_global_default(AttemptCounter)?;
    let began = Instant::now();
    let report = |step: &str| println!("\n{:.0} s: {step} (load {})", began.elapsed().as_secs_f64(), usage::load());

    let environment = &Environment::start("bench combined", agents + 1, TIMES)?.context("failed to start a cluster")?;
    environment.plane.define_fleets()?;
    environment.plane.apply(FLEET)?;
    let runtime = &environment.runtime;
    let workload = runtime.block_on(Workload::create(environment.client.clone(), services, 5, STILL))?;
    runtime.block_on(workload.add_ingresses(services..routes))?;
    report(&format!("created {services} Services and {routes} Ingresses"));

    let swarm = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("swarm")
        .max_io_events_per_tick(push::grpc::IO_EVENTS_PER_TICK)
        .enable_all()
        .build()?;
    let agents_thread = swarm.block_on(swarm.spawn(async { rustix::thread::gettid() }))?;
    let controllers = Controllers::start(environment, agents_thread.as_raw_pid().cast_unsigned())?;
    let _echo = environment.start_echo("still", STILL)?;
    let proxy = environment.start_proxy(CONTROLLERS)?;
    let responds = || Ok(runtime.block_on(get(HTTP, workload::STILL, "/")).is_ok_and(|reply| reply.status == 200));
    until(LIMIT, "the proxy responds", responds).with_context(|| proxy.logs())?;

    let mut fixture = Fixture { environment, controllers, workload, proxy, swarm, routes, services, next_serial: 1 };
    for case in cases {
        let limit = case.cores.map(|cores| format!(", {cores} cores per controller")).unwrap_or_default();
        report(&format!("{} agents{limit}", case.agents));
        fixture.measure(options, case)?;
    }
    report("done");
    Ok(())
}

impl Fixture<'_> {
    fn measure(&mut self, options: &Options, Case { agents, cores }: Case) -> Result<()> {
        self.controllers.expect_agents(agents)?;
        let Environment { tokens, ca_file, .. } = self.environment;
        let sets = usize::try_from(self.services)? + 1;
        let (swarm, decoding) = (self.swarm.handle(), options.decoding_agents);
        let group = AgentGroup::start_current(swarm, CONTROLLERS, ca_file, &tokens[..agents], sets, decoding, LIMIT)?;
        let progress = Arc::clone(group.progress());

        self.controllers.restore(cores)?;
        let floor = self.controllers.fail_over(&group)?;
        self.controllers.restore(cores)?;
        let rate = options.size(options.rate, 20, 100);
        let control = self.fail_over_during_writes(&group, rate)?;
        self.controllers.restore(cores)?;

        let target = Target::http(HTTP, workload::STILL, &["team/still"]);
        let traffic = Traffic::start(Plan { per_second: 50, ..Plan::of(vec![target]) })?;
        let period = Duration::from_secs(options.size(options.seconds, 3, 30).into());
        let before = progress.counts();
        let (failover, lags) = self.fail_over_during_churn(&group, rate, period)?;
        let traffic = traffic.stop()?;
        if let Some((first, last)) = traffic.failed.first().zip(traffic.failed.last()) {
            eprintln!("the first failed request: {first:?}\nthe last: {last:?}");
        }
        let counts = progress.counts();
        ensure!(counts.back == 0, "an agent went back to an older version");
        self.check_digests(group)?;

        println!("| agents that listed their member sets | {} |", counts.set_listings - before.set_listings);
        println!("| streams that ended | {} |", counts.ends - before.ends);
        println!("| configuration transfers | {} |", counts.transfers);
        println!("| requests | {} |", traffic.responses() + traffic.failed.len());
        println!("| failed requests | {} |", traffic.failed.len());
        for (name, mib) in ["scalwsd", "its agent", "their volume"].into_iter().zip(self.proxy.memory()?) {
            println!("| {name}, MiB | {mib:.0} |");
        }

        // All are current once they have every change that was written before the last one connected.
        let missed = lags.iter().filter(|change| change.written < failover.connected);
        let current = missed.map(acknowledged).fold(failover.connected, Instant::max);
        println!("{}", Failover::HEADER);
        floor.print("floor, without churn", floor.connected);
        control.print("API writes that change no endpoint", control.connected);
        failover.print("with churn", current);
        print_lags(&lags, failover.killed..current);

        let Some(dir) = options.plots.as_ref().filter(|_| cores.is_none()) else { return Ok(()) };
        let title = format!("Push lag: {} routes, {agents} agents, {rate} changes per second", self.routes);
        plot(&lags, failover.killed..current, title, dir, &format!("failover-{agents}"))
    }

    /// Shows how much of the cost of churn is the API server's, which shares the machine.
    fn fail_over_during_writes(&mut self, group: &AgentGroup, rate: u32) -> Result<Failover> {
        let Fixture { environment, controllers, workload, services, next_serial, .. } = self;
        let stop = CancellationToken::new();
        let serials = (*next_serial..).take_while(|_| !stop.is_cancelled());
        let write = async |serial| workload.annotate_slice(serial % *services, serial).await;

        std::thread::scope(|scope| {
            let writer = scope.spawn(|| environment.runtime.block_on(write_at(rate, serials, write)));
            let failover = controllers.fail_over(group);
            stop.cancel();
            writer.join().map_err(|_| anyhow!("the writer panicked"))??;
            failover
        })
    }

    /// Changes endpoints from one `period` before a failover until one after it. Starts the table of quantities.
    fn fail_over_during_churn(
        &mut self,
        group: &AgentGroup,
        rate: u32,
        period: Duration,
    ) -> Result<(Failover, Vec<Lags>)> {
        let progress = group.progress();
        progress.measure_staleness(self.next_serial, self.services);
        progress.keep_lags();
        let own_cpu = Cpu::of(std::process::id());
        let began = Instant::now();
        let stop = CancellationToken::new();

        println!("\n| controller | cores | RSS MiB | peak MiB |\n| --- | --- | --- | --- |");
        let Fixture { environment, controllers, workload, services, next_serial, .. } = self;
        let serials = (*next_serial..).take_while(|_| !stop.is_cancelled());
        let write = async |serial| {
            progress.written();
            workload.move_endpoint(serial % *services, serial).await
        };
        let (failover, writes) = std::thread::scope(|scope| {
            let writer = scope.spawn(|| environment.runtime.block_on(write_at(rate, serials, write)));
            let stop = stop.clone().drop_guard();
            controllers.print_usage("before the kill", group, period)?;
            let failover = controllers.fail_over(group)?;
            controllers.print_usage("after recovery", group, period)?;
            drop(stop);
            anyhow::Ok((failover, writer.join().map_err(|_| anyhow!("the writer panicked"))??))
        })?;

        let own_cores = Cpu::of(std::process::id()).since(&own_cpu).div_duration_f64(began.elapsed());
        println!("\n| quantity | measured |\n| --- | --- |");
        println!("| changes per second | {:.0} |", writes.count() as f64 / began.elapsed().as_secs_f64());
        println!("| API write p50 ms | {} |", millis(writes.median()));
        println!("| API write p99 ms | {} |", millis(writes.percentile(0.99)));
        println!("| cores of the simulated agents and the writer | {own_cores:.2} |");

        *next_serial += writes.count() as u64;
        let complete = || Ok(progress.staleness_samples() >= (writes.count() * group.len()) as u64);
        until(LIMIT, "every agent acknowledges every change", complete).with_context(|| progress.describe())?;
        progress.check_updates()?;
        Ok((failover, progress.take_lags()))
    }

    fn check_digests(&self, group: AgentGroup) -> Result<()> {
        let roots = group.stop();
        let root = |path| {
            let response =
                self.environment.runtime.block_on(unix_json(&self.proxy.volume().join("admin.sock"), path))?;
            anyhow::Ok(response["root"].as_str().context("no root")?.parse()?)
        };
        until(LIMIT, "all agents have the digests of the real proxy", || {
            let of_proxy = Some((root("/v1/config")?, root("/v1/upstreams")?));
            Ok(roots.iter().all(|of_agent| *of_agent == of_proxy))
        })
    }
}

/// Calls `write` for `rate` serial numbers per second, and returns its latencies.
async fn write_at(
    rate: u32,
    serials: impl Iterator<Item = u64>,
    write: impl AsyncFn(u64) -> Result<()>,
) -> Result<Samples> {
    let (began, writes) = (tokio::time::Instant::now(), Mutex::new(Samples::default()));
    let mut serials = serials.peekable();
    let first = serials.peek().copied().unwrap_or(0);
    concurrently(serials, async |serial| {
        // sleep: paces the changes.
        tokio::time::sleep_until(began + Duration::from_secs(serial - first) / rate).await;
        let sent = Instant::now();
        write(serial).await?;
        writes.lock().add(sent.elapsed());
        Ok(())
    })
    .await?;
    Ok(writes.into_inner())
}

/// Returns when the last agent acknowledged a change.
fn acknowledged(change: &Lags) -> Instant {
    change.written + change.lags.iter().copied().max().unwrap_or_default()
}

fn samples<'a>(changes: impl IntoIterator<Item = &'a Lags>) -> Samples {
    changes.into_iter().flat_map(|change| change.lags.iter().copied()).collect()
}

fn print_lags(changes: &[Lags], failover: Range<Instant>) {
    // A change that was in flight at the kill belongs to the failover.
    let phase = |change: &Lags| match acknowledged(change) {
        acknowledged if acknowledged < failover.start => "before",
        _ if change.written < failover.end => "during",
        _ => "after",
    };
    println!("\n| failover | changes | lag p50 ms | p99 ms | max ms |\n| --- | --- | --- | --- | --- |");
    for name in ["before", "during", "after"] {
        let changes: Vec<_> = changes.iter().filter(|change| phase(change) == name).collect();
        let (count, lags) = (changes.len(), samples(changes));
        println!("| {name} | {count} | {} |", [0.5, 0.99, 1.0].map(|share| millis(lags.percentile(share))).join(" | "));
    }
}

fn plot(changes: &[Lags], failover: Range<Instant>, title: String, dir: &Path, file: &str) -> Result<()> {
    let began = changes.first().context("no change was made")?.written;
    let window = |change: &Lags| (change.written - began).as_millis() / WINDOW.as_millis();
    let windows: Vec<_> = changes.chunk_by(|one, next| window(one) == window(next)).collect();
    let series = [("p50", 0.5), ("p99", 0.99)].map(|(name, share)| {
        let point = |changes: &&[Lags]| {
            ((window(&changes[0]) as f64 + 0.5) * WINDOW.as_secs_f64(), ms(samples(*changes).percentile(share)))
        };
        Series::measured(name, windows.iter().map(point).collect())
    });
    let events = [(failover.start, "leader killed"), (failover.end, "all agents current")];
    let (x, y) = ("time of the API write, s".to_owned(), "ms until the acknowledgement".to_owned());
    let plot = Plot { title, x, y, series: series.to_vec() };
    plot.write_timeline(dir, file, &events.map(|(at, name)| ((at - began).as_secs_f64(), name)))
}
