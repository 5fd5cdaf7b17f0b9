//! Compares push lag with and without watchers.

use std::io::{self, BufRead, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::swarm::manifest_set::Api;
use testkit::until;
use traffic_views::{Filter, Subject, WatchRequest};

use super::Options;
use crate::push::{LIMIT, System};
use crate::stats::{Samples, median_of, ms};

/// The watchers that read. Each has a namespace of its own, so no two share a watch.
const WATCHERS: usize = 20;
/// A namespace has 10 routes. The last namespace is for the watcher that never reads.
const ROUTES: usize = (WATCHERS + 1) * 10;
/// Longer than the interval of the leader's collections.
const QUIET: Duration = Duration::from_millis(1_500);

/// The push lag of one round.
struct Round {
    unwatched: Samples,
    watched: Samples,
    /// The bytes per second that all watchers have read.
    read_rate: f64,
}

pub(super) fn run(options: &Options) -> Result<()> {
    let duration = Duration::from_secs(if options.short { 1 } else { 5 });
    let mut system = System::start_with(Api::Ingress, ROUTES, false, options.agents, false)?;
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        wait_until_unwatched(&system)?;
        let unwatched = system.lag_during(duration)?;
        let (watched, read_rate) = watched_lag(&mut system, duration)?;
        rounds.push(Round { unwatched, watched, read_rate });
    }

    let read_rate = median_of(rounds.iter().map(|round| round.read_rate)) / 1024.0;
    println!("{} agents; {WATCHERS} watchers read {read_rate:.0} KiB/s in all, and one never reads", options.agents);
    println!("| push lag | without watchers, ms | with watchers, ms | ratio |\n| --- | --- | --- | --- |");
    for (name, share) in [("p50", 0.5), ("p90", 0.9), ("p99", 0.99)] {
        let unwatched = median_of(rounds.iter().map(|round| ms(round.unwatched.percentile(share))));
        let watched = median_of(rounds.iter().map(|round| ms(round.watched.percentile(share))));
        println!("| {name} | {unwatched:.1} | {watched:.1} | {:.2} |", watched / unwatched);
    }
    Ok(())
}

fn wait_until_unwatched(system: &System) -> Result<()> {
    let queries = || system.swarm.progress().counts().queries;
    until(LIMIT, "the leader stops its queries", || {
        let before = queries();
        // sleep: waits for a quiet period.
        std::thread::sleep(QUIET);
        Ok(queries() == before)
    })
}

/// Returns the push lag with watchers, and the bytes per second that they have read.
fn watched_lag(system: &mut System, duration: Duration) -> Result<(Samples, f64)> {
    let began = Instant::now();
    let _never_read = watch(system, WATCHERS)?;
    let streams = (0..WATCHERS).map(|number| watch(system, number)).collect::<Result<Vec<_>>>()?;

    std::thread::scope(|scope| {
        let read = |mut stream: &UnixStream| io::copy(&mut stream, &mut io::sink()).unwrap_or_default();
        let readers: Vec<_> = streams.iter().map(|stream| scope.spawn(move || read(stream))).collect();

        // sleep: the watches start, and the socket of the watcher that never reads fills up.
        std::thread::sleep(duration);
        let lag = system.lag_during(duration);

        let all_are_open = readers.iter().all(|reader| !reader.is_finished());
        for stream in &streams {
            let _closed = stream.shutdown(Shutdown::Both);
        }
        let bytes: u64 = readers.into_iter().map(|reader| reader.join().unwrap_or_default()).sum();
        ensure!(all_are_open && bytes > 0, "the leader has not served every watcher");
        Ok((lag?, bytes as f64 / began.elapsed().as_secs_f64()))
    })
}

/// Starts a watch of all requests of a namespace, as `scalwsctl tail` does.
fn watch(system: &System, number: usize) -> Result<UnixStream> {
    let namespace = format!("team-{number}");
    let request = WatchRequest { namespace, subject: Subject::Requests(Filter::default()), ..WatchRequest::default() };
    let body = serde_json::to_string(&request)?;
    let head = "POST /v1/watch HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: application/json";

    let mut stream = UnixStream::connect(system.socket())?;
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())?;
    let mut status = String::new();
    BufReader::new(&stream).read_line(&mut status)?;
    ensure!(status.starts_with("HTTP/1.1 200"), "the leader refused a watch: {status}");
    Ok(stream)
}
