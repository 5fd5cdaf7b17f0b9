//! `bench proxy` compares the CPU time, latency and connection memory of `scalwsd` with those of nginx and HAProxy.

pub(crate) mod capacity;
mod client;
pub(crate) mod generators;
mod http3;
mod memory_limit;
pub(crate) mod overload;
pub(crate) mod servers;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use client::Protocol;
use e2e::http_client::{self, Connection};
use e2e::process::program;
use e2e::swarm::usage::{self, Cpu};
use generators::{Run, Wrk};
use servers::{Backend, LOAD_CPU, MIB, PLAIN_HOST, Proxy, Server, Setup, TLS_HOST};
use tokio::runtime::Runtime;

use crate::plot::Bars;
use crate::stats::{median_of, ms};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Row {
    /// HTTP/1.1, paced
    Http1,
    /// HTTP/1.1 with TLS, paced
    Tls,
    /// HTTP/2 with TLS, paced
    Http2,
    /// HTTP/1.1 on 64 connections, saturated
    Saturated,
    /// HTTP/2 with TLS on 8 connections of 8 streams, saturated
    Multiplexed,
    /// HTTP/1.1 on 64 connections that each send 78 requests per second, at the same instants
    Bursts,
    /// The same with TLS
    TlsBursts,
    /// Like saturated, with the headers and cookie of a browser
    Browser,
    /// HTTP/2 with TLS on 16 connections of 4 streams, saturated, with those headers
    BrowserHttp2,
    /// Responses of 1 MiB on 8 connections, saturated
    Download,
    /// Requests of 1 MiB on 8 connections, saturated
    Upload,
    /// The same in chunks of 100 bytes
    SmallChunks,
    /// A full TLS handshake and one request per connection, 8 at a time
    Handshake,
    /// Unary gRPC with TLS, paced
    Grpc,
    /// Like http1, with an access log in a file
    AccessLog,
    /// Like saturated, requesting all of --hosts in turn
    Hosts,
    /// Memory of an idle HTTP/1.1 connection after one request
    Idle,
    /// The same with TLS
    IdleTls,
    /// HTTP/3 on 8 connections of 8 streams, saturated
    Http3,
    /// Responses of 16 MiB on 4 HTTP/3 connections, saturated
    Http3Download,
    /// Memory of an idle HTTP/3 connection after one request
    IdleHttp3,
}

#[derive(Args)]
#[command(after_help = "\
Each proxy runs on CPU 0, and the load and the backend on CPU 1. Where `cores` is well below 1 in a saturated row, CPU 1 is
the limit. scalwsd gets its configuration from Ingresses, through `scalwsctl up`.

A paced row sends one request every 1/RATE seconds, on 64 connections in turn. A request that cannot be sent in its interval
is skipped, so there are no bursts, and `requests/s` shows how many were sent. The other rows use wrk and h2load.

The benchmark fails unless all proxies forward the same header names, reuse their backend connections and complete every
request. TLS is version 1.3 with AES-128-GCM, X25519 and an ECDSA P-256 certificate, without resumption.

The HTTP/3 rows compare a standalone scalwsd with Caddy and Traefik instead. Their load comes from e2e/http3-load, and each
proxy sets its default headers.

Requires the Debian packages nginx-light, libnginx-mod-http-echo, haproxy, wrk and nghttp2-client. The HTTP/3 rows require
only the first two, Go and micromamba.")]
pub(crate) struct Options {
    /// Rows to measure [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    rows: Vec<Row>,
    /// Interleaved rounds; each figure and ratio is their median
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Seconds per proxy and round
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Requests per second of the paced rows
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,
    /// Hosts of the `hosts` row
    #[arg(long, default_value_t = 50_000)]
    hosts: usize,
    /// Connections of the idle rows
    #[arg(long, default_value_t = 2_000)]
    idle_connections: usize,
    /// The binary to measure [default: the one in $SCALWS_BIN_DIR, or next to this program]
    #[arg(long, value_name = "FILE")]
    scalwsd: Option<PathBuf>,
    /// Let idle CPUs halt. In a virtual machine, waking them can cost more than a request, and varies with the host's
    /// load
    #[arg(long)]
    let_cpus_halt: bool,
    /// Leave out HAProxy
    #[arg(long)]
    no_haproxy: bool,
    /// Run one round of one second with small sizes
    #[arg(long)]
    short: bool,
    /// Write plots to this directory
    #[arg(long)]
    plots: Option<PathBuf>,
}

/// The figures of one proxy in one round. Ratios compare the first, and in rows with requests also the last.
type Figures = Vec<f64>;

const REQUEST_COLUMNS: [&str; 8] =
    ["CPU us per request", "user", "system", "requests/s", "cores", "p99 ms", "CPU / nginx", "p99 / nginx"];
const IDLE_COLUMNS: [&str; 2] = ["KiB per idle connection", "memory / nginx"];

impl Row {
    fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    fn is_idle(self) -> bool {
        matches!(self, Row::Idle | Row::IdleTls)
    }

    fn is_http3(self) -> bool {
        matches!(self, Row::Http3 | Row::Http3Download | Row::IdleHttp3)
    }
}

/// `baseline` is another `scalwsd`, or its directory.
pub(crate) fn run(options: &mut Options, baseline: Option<&Path>) -> Result<()> {
    if options.short {
        (options.rounds, options.seconds, options.hosts, options.idle_connections) = (1, 1, 200, 200);
    }
    if options.rows.is_empty() {
        options.rows = Row::value_variants().to_vec();
    }
    ensure!(usage::processors() >= 2, "this benchmark needs two CPUs");
    let mut proxies = vec![("nginx", Proxy::Nginx)];
    proxies.extend((!options.no_haproxy).then_some(("HAProxy", Proxy::Haproxy)));
    proxies.push(("scalwsd", Proxy::scalwsd(&options.scalwsd.clone().map_or_else(|| program("scalwsd"), Ok)?)?));
    proxies.extend(baseline.map(Proxy::scalwsd).transpose()?.map(|proxy| ("baseline", proxy)));
    usage::raise_descriptors();
    usage::bind_this_thread(Some(LOAD_CPU.parse()?));
    let _awake = (!options.let_cpus_halt).then(servers::keep_cpus_awake).transpose()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let bench = Bench { options, proxies, backend: Backend::start()?, runtime };

    let (http3_rows, tcp_rows): (Vec<Row>, Vec<Row>) = options.rows.iter().partition(|row| row.is_http3());
    let mut results = Vec::new();
    for row in &tcp_rows {
        results.push((*row, summarize(&bench.measure(*row).with_context(|| format!("row {}", row.name()))?)));
    }
    let names: Vec<&str> = bench.proxies.iter().map(|(name, _)| *name).collect();
    for (idle, columns) in [(false, &REQUEST_COLUMNS[..]), (true, &IDLE_COLUMNS)] {
        let rows: Vec<_> = results.iter().filter(|(row, _)| row.is_idle() == idle).collect();
        if rows.is_empty() {
            continue;
        }
        println!("\n| row | proxy | {} |\n|{}", columns.join(" | "), " --- |".repeat(columns.len() + 2));
        for (row, proxies) in &rows {
            for (name, figures) in names.iter().zip(proxies) {
                let cells: Vec<_> = figures.iter().copied().map(cell).collect();
                println!("| {} | {name} | {} |", row.name(), cells.join(" | "));
            }
        }
        if !idle && let Some(dir) = &options.plots {
            let ratio = columns.iter().position(|name| name.ends_with("/ nginx")).unwrap_or(0);
            let groups = rows.iter().map(|(row, proxies)| (row.name(), proxies.iter().map(|it| it[ratio]).collect()));
            let title = format!("{}, relative to nginx; shorter is better", columns[0]);
            Bars { title, names: &names, groups: groups.collect() }.write(dir, "proxy-cpu")?;
        }
    }
    http3::run(&bench, &http3_rows)
}

/// Formats a figure with about three digits.
fn cell(figure: f64) -> String {
    format!("{figure:.*}", if figure < 10.0 { 2 } else { usize::from(figure < 1e3) })
}

/// Returns the medians of each proxy, followed by the medians of its ratios to nginx within a round.
fn summarize(rounds: &[Vec<Figures>]) -> Vec<Figures> {
    let columns = rounds[0][0].len();
    let summary = |proxy: usize| {
        let figures = (0..columns).map(|column| median_of(rounds.iter().map(|round| round[proxy][column])));
        let ratio = |column: usize| median_of(rounds.iter().map(|round| round[proxy][column] / round[0][column]));
        figures.chain(BTreeSet::from([0, columns - 1]).into_iter().map(ratio)).collect()
    };
    (0..rounds[0].len()).map(summary).collect()
}

struct Bench<'a> {
    options: &'a Options,
    proxies: Vec<(&'static str, Proxy)>,
    backend: Backend,
    runtime: Runtime,
}

impl Bench<'_> {
    /// Returns the figures by round and proxy.
    fn measure(&self, row: Row) -> Result<Vec<Vec<Figures>>> {
        let hosts = if row == Row::Hosts { self.options.hosts.max(1) } else { 1 };
        let setup = Setup { backend: self.backend.ports, hosts, access_log: row == Row::AccessLog, limit: None };
        let (mut servers, mut rounds) = (Vec::new(), Vec::new());
        for round in 0..usize::from(self.options.rounds) {
            // A process would reuse the memory of the previous round's connections.
            if round == 0 || row.is_idle() {
                servers = self.start(&setup)?;
            }
            let mut figures = vec![Figures::new(); servers.len()];
            let steal = Ticks::of_machine()?;
            for turn in 0..servers.len() {
                let at = (turn + round) % servers.len();
                let measured = match row {
                    Row::Idle => self.idle(&servers[at], Protocol::Plain),
                    Row::IdleTls => self.idle(&servers[at], Protocol::Tls),
                    _ => self.requests(row, &servers[at], hosts),
                };
                figures[at] = measured.context(self.proxies[at].0)?;
            }
            let each =
                self.proxies.iter().zip(&figures).map(|((name, _), figures)| format!("{name} {:.1}", figures[0]));
            let (each, steal) = (each.collect::<Vec<_>>().join(", "), 100.0 * Ticks::of_machine()?.share_since(steal));
            println!("{}, round {}: {each} (load {}, steal {steal:.0}%)", row.name(), round + 1, usage::load());
            rounds.push(figures);
        }
        let logged = servers.iter().all(|server| server.has_access_log() == setup.access_log);
        ensure!(logged, "the proxies differ in whether they write an access log");
        Ok(rounds)
    }

    /// Starts all proxies and checks that they send the same headers.
    fn start(&self, setup: &Setup<'_>) -> Result<Vec<Server>> {
        let (mut servers, mut of_nginx) = (Vec::new(), None);
        for (name, proxy) in &self.proxies {
            let server = Server::start(proxy, setup).context(*name)?;
            let headers = self.runtime.block_on(header_names(&server)).context(*name)?;
            let of_nginx = of_nginx.get_or_insert_with(|| headers.clone());
            ensure!(headers == *of_nginx, "{name} sends the headers {headers:?}, but nginx sends {of_nginx:?}");
            servers.push(server);
        }
        Ok(servers)
    }

    fn requests(&self, row: Row, server: &Server, hosts: usize) -> Result<Figures> {
        let (seconds, dir) = (self.options.seconds, tempfile::tempdir()?);
        let (interval, duration) = (Duration::from_secs(1) / self.options.rate, Duration::from_secs(seconds));
        let paced = |protocol| {
            let mut connections = client::connect(server, protocol, 64)?;
            client::pace(&mut connections, interval, duration / 20)?;
            self.observe(server.pid, || Ok(Run::of(&client::pace(&mut connections, interval, duration)?, duration)))
        };
        let wrk = |connections, path, upload| {
            let wrk = Wrk { connections, path, upload, chunk: if row == Row::SmallChunks { 100 } else { 0 } };
            if hosts > 1 {
                // The first request of a host pays for page faults and for its series of metrics.
                wrk.run(server.http, hosts, 1 + hosts as u64 / 10_000, dir.path())?;
            }
            self.observe(server.pid, || wrk.run(server.http, hosts, seconds, dir.path()))
        };
        let h2load = |tls, arguments: &[&str], per_second: u64| {
            self.observe(server.pid, || generators::h2load(server, tls, arguments, per_second * seconds, dir.path()))
        };
        let browser = generators::browser_headers();
        let browser: Vec<&str> = browser.iter().map(String::as_str).collect();
        match row {
            Row::Tls => paced(Protocol::Tls),
            Row::Http2 => paced(Protocol::Http2),
            Row::Grpc => paced(Protocol::Grpc),
            Row::Saturated | Row::Hosts => wrk(64, "/", 0),
            Row::Download => wrk(8, "/download", 0),
            Row::Upload | Row::SmallChunks => wrk(8, "/upload", MIB),
            Row::Multiplexed => h2load(true, &["-c8", "-m8"], 30_000),
            Row::Bursts | Row::TlsBursts => h2load(row == Row::TlsBursts, &["--h1", "-c64", "--rps=78"], 64 * 78),
            Row::Browser => h2load(false, &[&["--h1", "-c64"], &browser[..]].concat(), 20_000),
            Row::BrowserHttp2 => h2load(true, &[&["-c16", "-m4"], &browser[..]].concat(), 20_000),
            Row::Handshake => h2load(true, &["-c8", "--h1", "--header=Connection: close"], 1_000),
            Row::Http1 | Row::AccessLog | Row::Idle | Row::IdleTls => paced(Protocol::Plain),
            Row::Http3 | Row::Http3Download | Row::IdleHttp3 => bail!("this row does not use TCP"),
        }
    }

    /// Runs `load` and returns the first six [`REQUEST_COLUMNS`].
    fn observe(&self, pid: u32, load: impl FnOnce() -> Result<Run>) -> Result<Figures> {
        let accepted = self.backend_connections()?;
        let (cpu, ticks) = (Cpu::of(pid), Ticks::of_process(pid)?);
        let Run { requests, elapsed, p99 } = load()?;
        let (cpu, user) = (Cpu::of(pid).since(&cpu), Ticks::of_process(pid)?.share_since(ticks));
        let opened = self.backend_connections()? - accepted;
        ensure!(opened <= 128 + requests / 100, "{opened} backend connections for {requests} requests");
        let (each, elapsed) = (cpu.as_secs_f64() * 1e6 / requests as f64, elapsed.as_secs_f64());
        Ok(vec![
            each,
            each * user,
            each * (1.0 - user),
            requests as f64 / elapsed,
            cpu.as_secs_f64() / elapsed,
            ms(p99),
        ])
    }

    /// Returns the number of connections that the backend has accepted.
    fn backend_connections(&self) -> Result<usize> {
        let status = self.runtime.block_on(http_client::get(self.backend.ports.http, "backend", "/status"))?.body;
        let accepted = str::from_utf8(&status)?.lines().nth(2).and_then(|line| line.split_whitespace().next());
        Ok(accepted.context("no counters in the backend's status")?.parse()?)
    }

    /// Returns the growth of heap and stacks in KiB per connection. It excludes sockets, and slots allocated at
    /// startup.
    fn idle(&self, server: &Server, protocol: Protocol) -> Result<Figures> {
        let _warm_up = client::connect(server, protocol, 16)?;
        let before = usage::memory(server.pid)?.anonymous;
        let connections = client::connect(server, protocol, self.options.idle_connections)?;
        // sleep: lets the proxy release the buffers of idle connections.
        std::thread::sleep(Duration::from_secs(self.options.seconds));
        Ok(vec![usage::memory(server.pid)?.anonymous.saturating_sub(before) as f64 / connections.len() as f64])
    }
}

/// Returns the header names that the backend and the client receive, without and with TLS.
async fn header_names(server: &Server) -> Result<Vec<BTreeSet<String>>> {
    let plain = http_client::get(server.http, PLAIN_HOST, "/headers").await?;
    let mut tls = Connection::open_tls(server.https, TLS_HOST, &server.certificate.pem()).await?;
    let mut names = Vec::new();
    for response in [plain, tls.get(TLS_HOST, "/headers").await?] {
        ensure!(response.status == 200, "a request failed: {response:?}");
        let request = str::from_utf8(&response.body)?.lines().filter_map(|line| line.split_once(':'));
        names.push(request.map(|(name, _)| name.to_lowercase()).collect());
        names.push(response.headers.keys().filter(|name| *name != "connection").map(ToString::to_string).collect());
    }
    Ok(names)
}

/// A part of some clock ticks, and their total (proc(5)).
#[derive(Clone, Copy)]
struct Ticks {
    part: u64,
    total: u64,
}

impl Ticks {
    /// The part is user time.
    fn of_process(pid: u32) -> Result<Ticks> {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
        Ticks::parse(stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2), 0)
    }

    /// The part is the time that the hypervisor gave to other machines.
    fn of_machine() -> Result<Ticks> {
        Ticks::parse(fs::read_to_string("/proc/stat")?.split_whitespace().skip(1).take(8), 7)
    }

    fn parse<'a>(fields: impl Iterator<Item = &'a str>, part: usize) -> Result<Ticks> {
        let ticks = fields.map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        Ok(Ticks { part: *ticks.get(part).context("too few fields")?, total: ticks.iter().sum() })
    }

    fn share_since(self, earlier: Ticks) -> f64 {
        self.part.saturating_sub(earlier.part) as f64 / self.total.saturating_sub(earlier.total).max(1) as f64
    }
}
