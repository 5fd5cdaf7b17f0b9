//! This part of `bench push` measures staleness under a fixed rate of member updates.
//!
//! Staleness is the time from writing a change until an agent acknowledges it, or a later state of the same set. Every
//! change counts once for every agent, so an agent that falls behind does not contribute fewer samples.

use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;

use e2e::swarm::usage;

use crate::push::{SwarmOptions, System};
use crate::stats::millis;

#[derive(Args)]
#[group(id = "churn")]
pub(crate) struct Options {
    /// Numbers of agents in the churn part
    #[arg(long, value_delimiter = ',', default_value = "100,1000")]
    churn_agents: Vec<usize>,
    /// Member changes per second
    #[arg(long, value_delimiter = ',', default_value = "100,500,1000,2000,5000")]
    churn_rates: Vec<u32>,
    /// Seconds of each rate
    #[arg(long, default_value_t = 5)]
    churn_seconds: u32,
    /// Services that take turns in changing
    #[arg(long, default_value_t = 100)]
    churn_sets: usize,
}

impl Options {
    pub(crate) fn shorten(&mut self) {
        (self.churn_agents, self.churn_rates) = (vec![15], vec![100]);
        (self.churn_seconds, self.churn_sets) = (1, 10);
    }
}

/// The highest p99 staleness at which a rate counts as sustained. It is the target for 1,000 agents at 500 changes/s.
const FRESH: Duration = Duration::from_millis(150);

pub(crate) fn run(options: &Options, swarm: SwarmOptions) -> Result<()> {
    let mut rows = Vec::new();
    for agents in &options.churn_agents {
        let mut system = System::start(options.churn_sets, false, *agents, swarm)?;
        for rate in &options.churn_rates {
            let row = churn(&mut system, *rate, options.churn_seconds)?;
            println!("{agents} agents, {rate}/s: staleness p99 {} ms (load {})", millis(row.p99), usage::load());
            rows.push((*agents, *rate, row));
        }
    }
    println!(
        "\n| agents | changes/s asked | made | messages/s | updates per message | staleness p50 ms | p99 ms | max ms | controller cores | agents' cores | keeps up within 150 ms |\n| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |"
    );
    for (agents, rate, row) in &rows {
        let share = row.updates as f64 / row.messages.max(1) as f64;
        println!(
            "| {agents} | {rate} | {:.0} | {:.0} | {share:.1} | {} | {} | {} | {:.2} | {:.2} | {} |",
            row.per_second(row.made),
            row.per_second(row.messages),
            millis(row.p50),
            millis(row.p99),
            millis(row.max),
            row.cpu.div_duration_f64(row.took),
            row.swarm_cpu.div_duration_f64(row.took),
            if row.p99 <= FRESH && row.cpu <= row.took && row.kept_up(*rate) { "yes" } else { "no" }
        );
    }
    Ok(())
}

struct Row {
    made: u64,
    messages: u64,
    updates: u64,
    took: Duration,
    cpu: Duration,
    swarm_cpu: Duration,
    p50: Duration,
    p99: Duration,
    max: Duration,
}

impl Row {
    fn per_second(&self, count: u64) -> f64 {
        count as f64 / self.took.as_secs_f64()
    }

    /// Returns whether the generator achieved the requested rate.
    fn kept_up(&self, rate: u32) -> bool {
        self.per_second(self.made) >= 0.95 * f64::from(rate)
    }
}

fn churn(system: &mut System, rate: u32, seconds: u32) -> Result<Row> {
    let progress = std::sync::Arc::clone(system.swarm.progress());
    let sets = system.workload.routes();
    progress.measure_staleness(system.serial + 1, sets as u64);
    let swarm_cpu = system.swarm.cpu();
    let (before, cpu, began) = (progress.counts(), system.controller.cpu(), Instant::now());
    let end = began + Duration::from_secs(seconds.into());
    let mut made: u32 = 0;
    while Instant::now() < end {
        let due = began + Duration::from_secs_f64(f64::from(made) / f64::from(rate));
        let wait = due.saturating_duration_since(Instant::now());
        if !wait.is_zero() {
            // sleep: paces the changes.
            std::thread::sleep(wait);
        }
        system.serial += 1;
        let number = usize::try_from(system.serial).unwrap_or(0) % sets;
        let change = system.workload.move_endpoint(number, system.serial)?;
        progress.written();
        change.make()?;
        made += 1;
    }
    let (took, cpu) = (began.elapsed(), system.controller.cpu().since(&cpu));
    let (after, swarm_cpu) = (progress.counts(), system.swarm.cpu().since(&swarm_cpu));
    let (messages, updates) = (after.member_messages - before.member_messages, after.members - before.members);
    let samples = u64::from(made) * system.swarm.len() as u64;
    testkit::until(crate::push::LIMIT, "every agent has every change", || Ok(progress.staleness_samples() == samples))?;
    progress.check_updates()?;
    let [p50, p99, max] = progress.staleness(&[0.5, 0.99, 1.0])[..] else { anyhow::bail!("no staleness was measured") };
    Ok(Row { made: made.into(), messages, updates, took, cpu, swarm_cpu, p50, p99, max })
}
