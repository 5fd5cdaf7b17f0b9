//! Measures the time from a request to its line in `scalwsctl tail`.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use e2e::process::{ChildGuard, TIMEOUT, program};
use e2e::swarm::controller::Supervisor;
use parking_lot::Mutex;
use testkit::until;
use traffic_views::Request;

use super::Options;
use crate::replicas::{connect, request_head, start_pod, wait_served, write_marker, write_routes};
use crate::stats::{Samples, ms};

/// The time between requests. It does not divide a second, so requests meet every phase of the leader's collections.
const SPACING: Duration = Duration::from_millis(23);
const ROUTES: usize = 100;

/// A running `scalwsctl tail`.
struct Tail {
    /// When the first line of each path was read.
    lines: Arc<Mutex<BTreeMap<String, Instant>>>,
    _process: ChildGuard,
}

impl Tail {
    fn start(socket: &Path) -> Result<Tail> {
        let mut command = Command::new(program("scalwsctl")?);
        command.args(["tail", "-n", "n0", "-o", "json", "--socket"]).arg(socket);
        let mut process = ChildGuard::spawn(command.stdin(Stdio::null()).stdout(Stdio::piped()))?;
        let output = BufReader::new(process.0.stdout.take().context("no stdout")?);

        let tail = Tail { lines: Arc::default(), _process: process };
        let lines = Arc::clone(&tail.lines);
        std::thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                let request: Request = serde_json::from_str(&line).unwrap_or_default();
                lines.lock().entry(request.path.unwrap_or_default()).or_insert_with(Instant::now);
            }
        });
        Ok(tail)
    }

    fn wait_for(&self, path: &str) -> Result<Instant> {
        until(TIMEOUT, &format!("tail shows {path}"), || Ok(self.lines.lock().contains_key(path)))?;
        Ok(self.lines.lock()[path])
    }

    /// Waits until every proxy has started the watch.
    fn warm_up(&self, connections: &mut [BufReader<TcpStream>]) -> Result<()> {
        until(TIMEOUT, "tail shows a request of every proxy", || {
            let mut is_complete = true;
            for (number, connection) in connections.iter_mut().enumerate() {
                let path = format!("/warm-up/{number}");
                if !self.lines.lock().contains_key(&path) {
                    is_complete = false;
                    request_head(connection, "marker.test", &path)?;
                    // sleep: a higher rate could make the view drop requests.
                    std::thread::sleep(SPACING);
                }
            }
            Ok(is_complete)
        })
    }
}

pub(super) fn run(options: &Options) -> Result<()> {
    let dir = tempfile::tempdir_in("/dev/shm")?;
    let [manifests, state, log] = ["manifests", "state", "log"].map(|name| dir.path().join(name));
    write_routes(&manifests, ROUTES, 0)?;
    write_marker(&manifests, 0)?;
    let supervisor = Supervisor::new(&log)?;
    let _leader = supervisor.start(&manifests, &state, None)?;

    let start = |number| start_pod(&supervisor, dir.path(), number, supervisor.enrollment.push.port());
    let pods = (0..options.proxies).map(start).collect::<Result<Vec<_>>>()?;
    let mut connections = connect(&pods)?;
    wait_served(&mut connections, 0)?;
    let tail = Tail::start(&state.join("c.sock"))?;
    tail.warm_up(&mut connections)?;

    let requests = if options.short { 20 } else { 1_000 };
    let mut sent = Vec::new();
    for number in 0..requests {
        let path = format!("/request/{number}");
        let began = Instant::now();
        request_head(&mut connections[number % options.proxies], "marker.test", &path)?;
        sent.push((path, began));
        // sleep: a fixed request rate.
        std::thread::sleep(SPACING);
    }

    let mut delays = Samples::default();
    for (path, began) in sent {
        delays.add(tail.wait_for(&path)?.duration_since(began));
    }
    println!("| real proxies | requests | until the line in tail, p50 ms | maximum ms |\n| --- | --- | --- | --- |");
    println!("| {} | {requests} | {:.0} | {:.0} |", options.proxies, ms(delays.median()), ms(delays.percentile(1.0)));
    Ok(())
}
