//! `cargo xtask bench metrics` measures what the route metrics cost a request, and a scrape of many active routes.
//!
//! A scrape yields to requests after each chunk, so its slowest chunk is the longest that it can delay one.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a bench prints its figures, and fails by panicking")]

#[allow(dead_code, reason = "the tests use more of it")]
#[path = "../tests/it/fixture.rs"]
mod fixture;

use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser;
use config::{Action, ListenerName, UpstreamProtocol};
use rustix::time::{ClockId, clock_gettime};
use scalwsd::telemetry::Metrics;
use scalwsd::telemetry::route_metrics::{FragmentSeries, Sample};

use crate::fixture::Fixture;

#[derive(Parser)]
struct Options {
    /// Measurements per figure
    #[arg(long, default_value_t = 21, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Requests per round
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    requests: u32,
    /// Number of active routes
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(1..))]
    routes: u32,
    /// Cargo passes it to every bench
    #[arg(long = "bench", hide = true)]
    _bench: bool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let Options { rounds, requests, routes, .. } = Options::parse();
    let mut fixture = Fixture::new().await;
    let port = fixture.http;
    let domains: Vec<String> = (0..routes).map(|number| format!("h{number:05}.example.com")).collect();
    let edits = domains.iter().flat_map(|domain| {
        let route = vec![("/", fixture::act(Action::Forward(fixture::forward_to("app"))))];
        [fixture::host(port, domain, None), fixture::fragment(&[port], domain, route)]
    });
    fixture.commit(edits.chain([fixture::pool("app", UpstreamProtocol::Http1)])).await;
    let (snapshot, metrics) = (fixture.worker.proxy.snapshot.load_full(), fixture.worker.proxy.metrics());
    let find_host = |domain: &String| snapshot.router.find_host(ListenerName::tcp(port), domain).unwrap();
    let (hosts, headers): (Vec<_>, _) = (domains.iter().map(find_host).collect(), http::HeaderMap::new());
    let found = hosts
        .iter()
        .map(|host| host.route("GET", "/", &headers, None, &router::MatchBudget::default()).unwrap().unwrap());
    let all: Vec<&FragmentSeries> = found.map(|found| &found.fragment.payload().series).collect();
    for series in all.iter() {
        record(metrics, series);
    }

    println!("CPU time of one thread; medians of {rounds} rounds.\n\n| quantity | measured |\n|---|--:|");
    for (case, routes) in [("one route", &all[..1]), ("all routes in turn", &all[..])] {
        let round = |_| {
            let started = thread_cpu();
            // A prime stride visits the routes in a cache-unfriendly order.
            (0..requests as usize).for_each(|number| record(metrics, routes[number * 7_919 % routes.len()]));
            (thread_cpu() - started) / requests
        };
        println!("| a request, {case} | {:.1?} |", median((0..rounds).map(round)));
    }
    let scrapes: Vec<_> = (0..rounds).map(|_| scrape(metrics)).collect();
    println!("| a scrape of {routes} routes | {:.1?} |", median(scrapes.iter().map(|chunks| chunks.iter().sum())));
    println!(
        "| its slowest chunk | {:.1?} |",
        median(scrapes.iter().filter_map(|chunks| chunks.iter().max().copied()))
    );
    let text = metrics.text();
    println!("| its size | {:.1} MB, {} lines |", text.len() as f64 / 1e6, text.lines().count());
}

/// Repeats the steps that the route metrics add to a forwarded request, including its two clock reads.
fn record(metrics: &Metrics, fragment: &FragmentSeries) {
    drop(black_box(Arc::clone(fragment.local())));
    let series = Arc::clone(fragment.of_backend(black_box("t/app")).unwrap());
    let upstream = Some(Instant::now().elapsed());
    let sample = Sample { status: 200, duration: Duration::from_millis(30), upstream, received: 100, sent: 1_000 };
    metrics.routes.record(&series, black_box(&sample));
}

/// Returns the CPU time of each chunk. The first includes copying the list of series.
fn scrape(metrics: &Metrics) -> Vec<Duration> {
    let mut last = thread_cpu();
    let lap = |chunk| {
        drop(black_box(chunk));
        let now = thread_cpu();
        now - std::mem::replace(&mut last, now)
    };
    metrics.chunks().map(lap).collect()
}

fn thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap()
}

fn median(samples: impl Iterator<Item = Duration>) -> Duration {
    let mut samples: Vec<_> = samples.collect();
    samples.sort();
    samples[samples.len() / 2]
}
