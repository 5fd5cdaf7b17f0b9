//! `bench overload` measures what one namespace notices while another gets more requests than the proxy can serve.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use e2e::process::program;
use e2e::swarm::usage::{self, Cpu};
use e2e::traffic::{Plan, Target, Traffic};

use super::generators::{self, Counts};
use super::servers::{self, Backend, LOAD_CPU, MIB, PLAIN_HOST, Proxy, Server, Setup};
use crate::stats::{median_of, ms};

/// With these processes beside it, a proxy gets a tenth of its CPU.
const COMPETITORS: usize = 9;
/// Requests per second of the quiet namespace.
const QUIET_RATE: u32 = 40;
/// The flood has 128 streams on each, which is the limit of both proxies.
const CONNECTIONS: u32 = 64;

const COLUMNS: [&str; 8] =
    ["offered/s", "2xx/s", "5xx/s", "cores", "peak MiB", "quiet: failed", "quiet: p50 ms", "quiet: p99 ms"];

#[derive(Args)]
#[command(after_help = "\
Each proxy shares CPU 0 with nine busy processes, so that one other CPU can offer ten times its capacity. Its capacity is the rate
at which it serves 64 concurrent HTTP/2 requests. h2load then offers a multiple of that to one namespace, with at most 8,192 requests
in flight. Meanwhile another namespace gets 40 requests per second, half of them on new connections, with a timeout of 5 s.
Failed requests are not part of the latencies. All clients have the same address. Each measurement starts a new proxy.

Requires the Debian packages nginx-light, libnginx-mod-http-echo and nghttp2-client.")]
pub(crate) struct Options {
    /// Multiples of the capacity to offer
    #[arg(long, value_delimiter = ',', default_values_t = [0, 1, 2, 10])]
    loads: Vec<u32>,
    /// Interleaved rounds; each figure is their median
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Seconds per proxy, load and round
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// Run one round of one second
    #[arg(long)]
    short: bool,
}

/// `baseline` is another `scalwsd`, or its directory.
pub(crate) fn run(options: &mut Options, baseline: Option<&Path>) -> Result<()> {
    if options.short {
        options.rounds = 1;
        options.seconds = 1;
    }
    ensure!(usage::processors() >= 2, "this benchmark needs two CPUs");
    let mut proxies = vec![("nginx", Proxy::Nginx), ("scalwsd", Proxy::scalwsd(&program("scalwsd")?)?)];
    if let Some(path) = baseline {
        proxies.push(("baseline", Proxy::scalwsd(path)?));
    }
    usage::raise_descriptors();
    usage::bind_this_thread(Some(LOAD_CPU.parse()?));
    let _competitors = servers::compete_with_proxies(COMPETITORS)?;
    let backend = Backend::start()?;
    let setup = Setup { backend: backend.ports, hosts: 1, access_log: false, limit: None };

    let mut capacities = Vec::new();
    for (name, proxy) in &proxies {
        let counts = generators::flood(&Server::start(proxy, &setup)?, &["-c8", "-m8"], options.seconds)?;
        ensure!(counts.succeeded > 0 && counts.refused == 0, "{name} does not serve 64 concurrent requests");
        capacities.push(counts.succeeded / options.seconds);
    }

    println!("| load | proxy | {} |\n|{}", COLUMNS.join(" | "), " --- |".repeat(COLUMNS.len() + 2));
    for load in &options.loads {
        let mut rounds = vec![Vec::new(); proxies.len()];
        for round in 1..=options.rounds {
            for (index, (name, proxy)) in proxies.iter().enumerate() {
                let server = Server::start(proxy, &setup).context(*name)?;
                let figures = measure(&server, load * capacities[index], options.seconds).context(*name)?;
                eprintln!("{load} times, round {round}, {name}: {figures:.1?}");
                rounds[index].push(figures);
            }
        }
        for ((name, _), rounds) in proxies.iter().zip(rounds) {
            let cell = |column: usize| super::cell(median_of(rounds.iter().map(|figures| figures[column])));
            println!("| {load} | {name} | {} |", (0..COLUMNS.len()).map(cell).collect::<Vec<_>>().join(" | "));
        }
    }
    Ok(())
}

/// Offers `rate` requests per second, and returns the [`COLUMNS`].
fn measure(server: &Server, rate: u32, seconds: u32) -> Result<[f64; COLUMNS.len()]> {
    let target = Target { path: "/service".to_owned(), ..Target::http(server.http, PLAIN_HOST, &["apps/web"]) };
    let quiet =
        Traffic::start(Plan { per_second: QUIET_RATE, limit: Duration::from_secs(5), ..Plan::of(vec![target]) })?;
    let cpu = Cpu::of(server.pid);
    let counts = if rate == 0 {
        quiet.wait_completed(QUIET_RATE * seconds)?;
        Counts::default()
    } else {
        let per_connection = format!("--rps={}", f64::from(rate) / f64::from(CONNECTIONS));
        generators::flood(server, &[&format!("-c{CONNECTIONS}"), "-m128", &per_connection], seconds)?
    };
    let cpu = Cpu::of(server.pid).since(&cpu);
    let report = quiet.stop()?;
    let seconds = f64::from(seconds);
    Ok([
        f64::from(rate),
        f64::from(counts.succeeded) / seconds,
        f64::from(counts.refused) / seconds,
        cpu.as_secs_f64() / seconds,
        usage::memory(server.pid)?.peak as f64 * 1024.0 / MIB as f64,
        report.failed.len() as f64,
        ms(report.percentile(0.5)),
        ms(report.percentile(0.99)),
    ])
}
