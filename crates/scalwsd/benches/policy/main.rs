//! `cargo xtask bench policy` measures the per-request cost of each policy.
//!
//! The proxy runs on its own thread, whose CPU time is measured. Socket overhead hides small costs, so routing and
//! policies are also timed alone. Every round runs every case, so noise affects them equally.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a bench prints its figures, and fails by panicking")]

mod alone;
#[allow(dead_code, reason = "the tests use more of it")]
#[path = "../../tests/it/backend.rs"]
mod backend;
mod cases;
#[allow(dead_code, reason = "the tests use more of it")]
#[path = "../../tests/it/client.rs"]
mod client;
#[allow(dead_code, reason = "the tests use more of it")]
#[path = "../../tests/it/fixture.rs"]
mod fixture;
mod login;
#[allow(dead_code, reason = "the tests use more of it")]
#[path = "../../tests/it/policy/oidc/provider.rs"]
mod provider;
mod sockets;

use std::time::{Duration, Instant};

use clap::Parser;
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{Builder, Runtime};

use crate::cases::Case;

#[derive(Parser)]
struct Options {
    /// Measurements per case
    #[arg(long, default_value_t = 21, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Requests over sockets per case and round; ten times as many run without sockets
    #[arg(long, default_value_t = 3_200)]
    requests: usize,
    /// Number of hosts in the large cases
    #[arg(long, default_value_t = 50_000)]
    hosts: usize,
    /// Cargo passes it to every bench
    #[arg(long = "bench", hide = true)]
    _bench: bool,
}

/// Microseconds for one request, in one round.
struct Sample {
    cpu: f64,
    wall: f64,
    alone: Option<f64>,
}

fn main() {
    let options = Options::parse();
    let proxy = Builder::new_current_thread().enable_all().build().unwrap();
    let others = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let backend = others.block_on(sockets::backend());
    let cases = proxy.block_on(cases::all(&backend, options.hosts));
    let round = |number| -> Vec<Sample> {
        cases.iter().map(|case| proxy.block_on(measure(case, &others, number as usize, options.requests))).collect()
    };
    // The warm-up opens upstream connections and fills the login cache.
    let _warming = round(0);
    print(&cases, &(1..=options.rounds).map(round).collect::<Vec<_>>());
}

async fn measure(case: &Case, others: &Runtime, round: usize, requests: usize) -> Sample {
    let each = |time: Duration, count: usize| time.as_secs_f64() * 1e6 / count as f64;
    let numbers = |count: usize| round * count..(round + 1) * count;
    let clients = sockets::clients(case.fixture.http, numbers(requests).map(|number| case.request(number)).collect());
    let (cpu, wall) = (thread_cpu(), Instant::now());
    others.spawn(clients).await.unwrap();
    let (cpu, wall) = (each(thread_cpu() - cpu, requests), each(wall.elapsed(), requests));
    let alone = if case.needs_sockets { None } else { Some(alone::cpu(case, numbers(requests * 10)).await) };
    Sample { cpu, wall, alone: alone.map(|time| each(time, requests * 10)) }
}

/// Returns this thread's user and system CPU time.
fn thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap()
}

fn print(cases: &[Case], rounds: &[Vec<Sample>]) {
    println!("Microseconds for one request; medians of {} rounds, each compared with its own `none`.\n", rounds.len());
    println!("| case | CPU of the proxy | ratio to none | wall | lookup and policy alone | more than none |");
    println!("|---|--:|--:|--:|--:|--:|");
    for (number, case) in cases.iter().enumerate() {
        let median = |figure: fn(&Sample, &Sample) -> Option<f64>| {
            let mut all: Vec<f64> = rounds.iter().filter_map(|round| figure(&round[number], &round[0])).collect();
            all.sort_by(f64::total_cmp);
            all.get(all.len() / 2).map_or("–".to_owned(), |median| format!("{median:.2}"))
        };
        let figures = [
            median(|it, _| Some(it.cpu)),
            median(|it, none| Some(it.cpu / none.cpu)),
            median(|it, _| Some(it.wall)),
            median(|it, _| it.alone),
            median(|it, none| Some(it.alone? - none.alone?)),
        ];
        println!("| {} | {} |", case.name, figures.join(" | "));
    }
}
