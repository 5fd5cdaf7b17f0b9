//! `bench replicas` measures how soon real proxies serve after they start, and after a change.

mod scale_up;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use e2e::http_client::{metric, unix_json};
use e2e::machine::network::Network;
use e2e::replicas::proxy::Proxy;
use e2e::shop::{Pair, ingress, ingress_tls};
use e2e::swarm::controller::{Controller, Supervisor};
use e2e::swarm::usage::{self, Cpu};
use rcgen::{CertificateParams, Issuer, KeyPair};
use testkit::until;

use crate::plot::{Plot, Series};
use crate::stats::{Samples, millis, ms, per, point};

const LIMIT: Duration = Duration::from_secs(600);
/// The HTTP port that [`Supervisor::start`] configures.
const HTTP: u16 = 8080;
/// The port of all endpoints.
const BACKEND: u16 = 8081;
/// What the leader logs before it resyncs a slow agent.
const OVERDUE: &str = "timed out waiting for an ACK; starting a resync";

#[derive(Args)]
#[command(after_help = "\
Runs one controller, and for each proxy a real agent and scalwsd in a network namespace of its own. The proxies of each size
start at once, in addition to those of the previous size. A change is a new redirect in a manifest; it is served when a
request to every proxy, in turn, has returned it. `asking alone` is the time of those requests without a change.

The benchmark fails unless all proxies end with the same digests, and the leader reports them as current. Requires root.")]
pub(crate) struct Options {
    /// Fleet sizes, ascending
    #[arg(long, value_delimiter = ',', default_values_t = [1, 10, 100])]
    proxies: Vec<usize>,
    /// Ingresses, each with its own host and Service
    #[arg(long, default_value_t = 5_000)]
    routes: usize,
    /// How many of them have a certificate. Each has its own P-256 key
    #[arg(long, default_value_t = 0)]
    certificates: usize,
    /// Changes per size
    #[arg(long, default_value_t = 30)]
    changes: usize,
    /// Instead of changes, add pods one at a time with this delay to the controller, and request every route as soon as
    /// each is ready
    #[arg(long, value_name = "MS")]
    round_trip: Option<u64>,
    /// Run with small sizes
    #[arg(long)]
    short: bool,
    /// Write the plot to this directory
    #[arg(long)]
    plots: Option<PathBuf>,
}

/// A proxy pod. The processes end before their namespace is deleted.
pub(crate) struct Pod {
    proxy: Proxy,
    network: Network,
}

pub(crate) fn run(options: &mut Options) -> Result<()> {
    if options.short {
        (options.proxies, options.routes, options.certificates, options.changes) = (vec![1, 3], 20, 5, 3);
    }
    ensure!(
        options.proxies.is_sorted_by(|a, b| a < b) && !options.proxies.contains(&0),
        "--proxies must ascend from 1"
    );
    let dir = tempfile::tempdir_in("/dev/shm")?;
    let [manifests, state, log] = ["manifests", "state", "log"].map(|name| dir.path().join(name));
    write_routes(&manifests, options.routes, options.certificates)?;
    let mut version = 0;
    write_marker(&manifests, version)?;
    let supervisor = Supervisor::new(&log)?;
    let leader = supervisor.start(&manifests, &state, None)?;
    if let Some(ms) = options.round_trip {
        return scale_up::run(&supervisor, dir.path(), options, Duration::from_millis(ms));
    }
    let mut pods = Vec::new();
    let mut starts = String::new();
    let mut changes = String::new();
    let mut series = ["p50", "maximum"].map(|name| Series::measured(name, Vec::new()));
    for &size in &options.proxies {
        let running = pods.len();
        let began = Instant::now();
        let leader_cpu = leader.cpu();
        for number in running..size {
            pods.push(start_pod(&supervisor, dir.path(), number, supervisor.enrollment.push.port())?);
        }
        wait_served(&mut connect(&pods)?, version)?;
        let elapsed = began.elapsed();
        let leader_cpu = leader.cpu().since(&leader_cpu);
        let last = &pods[size - 1].proxy;
        let worker_cpu = usage::total_cpu(last.worker()?.pid.cast_unsigned())?;
        let agent_cpu = usage::total_cpu(last.process("scalws-agent")?.pid.cast_unsigned())?;
        let resyncs = fs::read_to_string(&log)?.matches(OVERDUE).count();
        let [scalwsd, agent, volume] = last.memory()?;
        starts += &format!(
            "| {} | {:.1} | {resyncs} | {} | {:.0} | {:.0} | {scalwsd:.0} | {agent:.0} | {volume:.0} |\n",
            size - running,
            elapsed.as_secs_f64(),
            millis(per(leader_cpu, size - running)),
            ms(worker_cpu),
            ms(agent_cpu),
        );

        check_digests(&pods, &state)?;
        let mut connections = connect(&pods)?;
        let mut times = Samples::default();
        let leader_cpu = leader.cpu();
        for _ in 0..options.changes {
            version += 1;
            let began = Instant::now();
            write_marker(&manifests, version)?;
            wait_served(&mut connections, version)?;
            times.add(began.elapsed());
            // sleep: each change meets idle processes.
            std::thread::sleep(Duration::from_millis(300));
        }
        changes += &change_row(size, &times, &leader, &leader_cpu, || wait_served(&mut connections, version))?;
        check_digests(&pods, &state)?;
        series[0].points.push(point(size, ms(times.median())));
        series[1].points.push(point(size, ms(times.percentile(1.0))));
        println!("measured {size} proxies");
    }
    println!(
        "\n| proxies started | all serve after s | resyncs so far | leader CPU ms per proxy | scalwsd CPU ms | agent CPU ms \
         | scalwsd MiB | agent MiB | volume MiB |\n|{}\n{starts}",
        " --- |".repeat(9)
    );
    println!(
        "| proxies | served by all p50 ms | max ms | asking alone ms | leader CPU ms per change | leader MiB | peak MiB |\
         \n|{}\n{changes}",
        " --- |".repeat(7)
    );
    let Some(plots) = &options.plots else { return Ok(()) };
    let title = format!("A change among {} routes, until the last proxy serves it", options.routes);
    Plot { title, x: "real proxies".to_owned(), y: "ms".to_owned(), series: series.to_vec() }.write(plots, "replicas")
}

fn change_row(
    size: usize,
    times: &Samples,
    leader: &Controller,
    before: &Cpu,
    ask: impl FnOnce() -> Result<()>,
) -> Result<String> {
    let cpu = per(leader.cpu().since(before), times.count());
    let memory = leader.memory()?;
    let began = Instant::now();
    ask()?;
    let cells = [times.median(), times.percentile(1.0), began.elapsed(), cpu].map(millis).join(" | ");
    Ok(format!("| {size} | {cells} | {} | {} |\n", memory.resident / 1024, memory.peak / 1024))
}

pub(crate) fn write_routes(dir: &Path, routes: usize, certificates: usize) -> Result<()> {
    fs::create_dir(dir)?;
    let issuer = Issuer::new(CertificateParams::default(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?);
    for first in (0..routes).step_by(100) {
        let mut objects = Vec::new();
        for number in first..routes.min(first + 100) {
            let namespace = format!("n{}", number / 100);
            let name = format!("a{number}");
            let host = format!("{name}.test");
            let metadata =
                format!("{{name: {name}, namespace: {namespace}, labels: {{kubernetes.io/service-name: {name}}}}}");
            objects.push(format!(
                "{{apiVersion: v1, kind: Service, metadata: {metadata}, spec: {{ports: [{{name: http, port: 80}}]}}}}"
            ));
            objects.push(format!(
                "{{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {metadata}, addressType: IPv4, \
                 ports: [{{name: http, port: {BACKEND}}}], endpoints: [{{addresses: [198.51.100.{}]}}]}}",
                number % 250 + 1
            ));
            if number < certificates {
                let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
                let certificate = CertificateParams::new([host.clone()])?.signed_by(&key, &issuer)?.pem();
                let pair = Pair { certificate, key: key.serialize_pem() };
                objects.push(pair.secret(&namespace, &name, &pair.key));
                objects.push(ingress_tls(&namespace, &name, &host, &name, 80, &name));
            } else {
                objects.push(ingress(&namespace, &name, &host, &name, 80));
            }
        }
        fs::write(dir.join(format!("{first}.yaml")), objects.join("\n---\n"))?;
    }
    Ok(())
}

/// Atomically replaces the Ingress whose redirect names `version`.
pub(crate) fn write_marker(dir: &Path, version: usize) -> Result<()> {
    let annotation = format!("nginx.ingress.kubernetes.io/permanent-redirect: 'https://example.com/v{version}/page'");
    let text = ingress("n0", "marker", "marker.test", "a0", 80)
        .replace("metadata: {", &format!("metadata: {{annotations: {{{annotation}}}, "));
    fs::write(dir.with_file_name("marker"), text)?;
    Ok(fs::rename(dir.with_file_name("marker"), dir.join("marker.yaml"))?)
}

pub(crate) fn start_pod(supervisor: &Supervisor, dir: &Path, number: usize, push_port: u16) -> Result<Pod> {
    let network = Network::new(true).context("failed to create a network namespace; this needs root and iproute2")?;
    let enrollment = &supervisor.enrollment;
    let ca_file = enrollment.directory.join(pki::ca_dir::CERTIFICATE);
    let token = enrollment.token(&format!("p{number}"))?;
    let hosts = [enrollment.push.ip().to_string()];
    let ports = [enrollment.enroll.port(), push_port];
    Ok(Pod { proxy: Proxy::start_in(Some(&network), dir, &hosts, ports, &ca_file, &token, None)?, network })
}

/// Opens a connection to each proxy, once it listens.
pub(crate) fn connect(pods: &[Pod]) -> Result<Vec<BufReader<TcpStream>>> {
    let connect = |pod: &Pod| {
        let connected = pod.network.run(|| {
            until(LIMIT, "the proxy listens", || Ok(TcpStream::connect(("127.0.0.1", HTTP)).is_ok()))?;
            Ok(TcpStream::connect(("127.0.0.1", HTTP))?)
        });
        let stream = connected.with_context(|| pod.proxy.logs())?;
        stream.set_read_timeout(Some(LIMIT))?;
        anyhow::Ok(stream)
    };
    // A proxy closes a connection that stays without a request while the others start.
    pods.iter().try_for_each(|pod| connect(pod).map(drop))?;
    pods.iter().map(|pod| connect(pod).map(BufReader::new)).collect::<Result<_>>()
}

/// Sends a HEAD request and returns the response.
pub(crate) fn request_head(connection: &mut BufReader<TcpStream>, host: &str, path: &str) -> Result<String> {
    connection.get_mut().write_all(format!("HEAD {path} HTTP/1.1\r\nHost: {host}\r\n\r\n").as_bytes())?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(connection.read_line(&mut head)? > 0, "a proxy closed its connection");
    }
    Ok(head)
}

pub(crate) fn wait_served(connections: &mut [BufReader<TcpStream>], version: usize) -> Result<()> {
    let began = Instant::now();
    let expected = format!("/v{version}/");
    for connection in connections {
        loop {
            let head = request_head(connection, "marker.test", "/")?;
            if head.contains(&expected) {
                break;
            }
            ensure!(began.elapsed() < LIMIT, "a proxy still responds with {head}");
            // sleep: polling interval, shorter than that of `until`.
            std::thread::sleep(Duration::from_micros(500));
        }
    }
    Ok(())
}

/// Fails unless the leader reports all agents as current, and all proxies have the same two roots.
fn check_digests(pods: &[Pod], state: &Path) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let current = || runtime.block_on(metric(&state.join("c.sock"), "scalws_controller_agents", r#"state="current""#));
    until(LIMIT, "all agents are current", || Ok(current()? == pods.len() as f64))?;
    for path in ["/v1/config", "/v1/upstreams"] {
        let root =
            |pod: &Pod| Ok(runtime.block_on(unix_json(&pod.proxy.volume().join("admin.sock"), path))?["root"].take());
        let roots = pods.iter().map(root).collect::<Result<Vec<_>>>()?;
        ensure!(
            roots.iter().all(|root| root.is_string() && *root == roots[0]),
            "the roots of {path} differ: {roots:?}"
        );
    }
    Ok(())
}
