//! This benchmark repeats the fault scenarios on three nodes and reports recovery times and failed requests.

use anyhow::{Context, Result, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;
use e2e::outage::Installation;
use e2e::outage::scenarios::{ALL, Outcome};
use e2e::swarm::usage;

use crate::stats::Samples;

#[derive(Args)]
pub(crate) struct Options {
    /// Rounds of each scenario
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Run only these scenarios
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(ALL.map(|scenario| scenario.name)))]
    only: Vec<String>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let installation = Installation::start("the outage benchmark")?.context("no cluster")?;
    let selected =
        ALL.iter().filter(|scenario| options.only.is_empty() || options.only.contains(&scenario.name.into()));
    let mut results: Vec<_> = selected.map(|scenario| (scenario, Vec::new())).collect();
    let mut errors = 0;
    for round in 1..=options.rounds {
        for (scenario, outcomes) in &mut results {
            match scenario.run(&installation) {
                Ok(outcome) => {
                    eprintln!("round {round}, {}: {:.2?}, {}", scenario.name, outcome.times, outcome.report);
                    if let Some(failed) = outcome.report.failed.first() {
                        eprintln!("the first failure: {failed:?}");
                    }
                    outcomes.push(outcome);
                }
                Err(error) => {
                    eprintln!("round {round}, {error:#}\n{}", installation.release.logs());
                    errors += 1;
                }
            }
        }
    }
    println!("\nload average {}\n", usage::load());
    println!("| scenario | rounds | requests | failed | most in a round | time until | median s | max s |");
    println!("| --- | --- | --- | --- | --- | --- | --- | --- |");
    for (scenario, outcomes) in &results {
        print_rows(scenario.name, outcomes);
    }
    ensure!(errors == 0, "{errors} rounds ended with an error and are not in the table");
    Ok(())
}

fn print_rows(name: &str, outcomes: &[Outcome]) {
    let requests: usize = outcomes.iter().map(|outcome| outcome.report.requests()).sum();
    let failed = outcomes.iter().map(|outcome| outcome.report.failed.len());
    let (total, most) = (failed.clone().sum::<usize>(), failed.max().unwrap_or(0));
    let mut counts = format!("| {name} | {} | {requests} | {total} | {most} |", outcomes.len());
    let steps = outcomes.first().map_or(&[][..], |outcome| &outcome.times);
    if steps.is_empty() {
        println!("{counts} | | |");
    }
    for (index, (what, _)) in steps.iter().enumerate() {
        let mut samples = Samples::default();
        for outcome in outcomes.iter() {
            samples.add(outcome.times[index].1);
        }
        println!(
            "{counts} {what} | {:.2} | {:.2} |",
            samples.median().as_secs_f64(),
            samples.percentile(1.0).as_secs_f64()
        );
        counts = "| | | | | |".to_owned();
    }
}
