//! `bench views` measures the cost and the delay of the traffic views.

mod instructions;
mod push_lag;
mod tail;
mod why;

use std::path::Path;

use anyhow::Result;
use clap::{Args, ValueEnum};
use e2e::swarm::usage;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Instructions per request in scalwsd while nobody watches, also of --baseline. Requires valgrind
    Instructions,
    /// The time from a request to its line in `scalwsctl tail`, with real proxies. Requires root
    Tail,
    /// The duration of `scalwsctl why`, with simulated agents of which some are frozen
    Why,
    /// Push lag with and without watchers, with simulated agents
    PushLag,
}

#[derive(Args)]
pub(crate) struct Options {
    /// What is measured
    #[arg(long, value_enum, value_delimiter = ',', default_value = "tail,why,push-lag,instructions")]
    parts: Vec<Part>,
    /// The number of real proxies
    #[arg(long, default_value_t = 100)]
    proxies: usize,
    /// The number of simulated agents
    #[arg(long, default_value_t = 1_000)]
    agents: usize,
    /// Alternating rounds of push-lag
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Run with small sizes
    #[arg(long)]
    short: bool,
}

pub(crate) fn run(options: &mut Options, baseline: Option<&Path>) -> Result<()> {
    if options.short {
        options.proxies = 2;
        options.agents = 20;
        options.rounds = 1;
    }
    usage::raise_descriptors();
    // Real agents have a subscriber. Without one, every span of `h2` is also offered to the `log` crate.
    tracing::subscriber::set_global_default(tracing::subscriber::NoSubscriber::new())?;

    for part in &options.parts {
        println!("\nload {}, {} processors", usage::load(), usage::processors());
        match part {
            Part::Instructions => instructions::run(options, baseline)?,
            Part::Tail => tail::run(options)?,
            Part::Why => why::run(options)?,
            Part::PushLag => push_lag::run(options)?,
        }
    }
    Ok(())
}
