//! `cargo xtask nightly`: the checks that take too long to run on every change.

use std::time::Duration;

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::command::{self, cargo, program_at_root};
use crate::steps::{self, Step};
use crate::test::discovery;
use crate::test::runner::Runner;
use crate::{cluster, conformance, fuzz, mutants};

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    /// The tests of every tier at full size: all seeds, the full model check, long faults and the soak
    Tests,
    /// The Gateway API conformance suite
    Conformance,
    /// The planted bugs in e2e/mutants, each of which must make a test fail
    Mutants,
    /// Instruction and allocation counts of a release build, compared with docs/counts.tsv
    Counts,
    /// Every fuzz target, for one minute each
    Fuzz,
}

#[derive(Args)]
#[command(after_help = "Examples:
  cargo xtask nightly                    everything; takes hours
  cargo xtask nightly tests e2e/sim      all seeds and the full model check
  cargo xtask nightly mutants no-fence   one planted bug")]
pub(crate) struct Options {
    /// Run only this part
    part: Option<Part>,
    /// Run only the tests or planted bugs whose name contains one of these strings
    filter: Vec<String>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    eprint!("commit {}", command::output(program_at_root("git", ["describe", "--always", "--dirty"]))?);
    let parts: [(Part, Step); 5] = [
        (Part::Tests, ("tests", &|| tests(&options.filter))),
        (Part::Conformance, ("conformance", &|| conformance::run(&conformance::Options::default()))),
        (Part::Mutants, ("mutants", &|| mutants::run(&options.filter))),
        (Part::Counts, ("counts", &counts)),
        (Part::Fuzz, ("fuzz", &|| fuzz::run(&fuzz::Options::default()))),
    ];
    let selected = parts.into_iter().filter(|(part, _)| options.part.is_none_or(|only| only == *part));
    steps::run(&selected.map(|(_, step)| step).collect::<Vec<_>>(), false)
}

fn tests(filter: &[String]) -> Result<()> {
    // At full size, run time outweighs build time.
    let mut tests =
        discovery::list(cargo(["build", "--workspace", "--bins", "--tests", "--config=profile.dev.opt-level=1"]))?;
    tests.retain(|test| test.matches(filter));
    if tests.iter().any(|test| test.binary == "e2e/cluster") {
        cluster::build_for_tests()?;
    }
    if tests.iter().any(|test| test.matches(&["cert_manager"]) && test.is_in_module("nightly"))
        && let Err(why) = cluster::cert_manager::build()
    {
        eprintln!("cluster: the test that needs cert-manager will not run: {why:#}");
    }
    if tests.iter().any(|test| test.matches(&["otelcol"]))
        && let Err(why) = cluster::build_otelcol()
    {
        eprintln!("cluster: the test that needs the OpenTelemetry Collector will not run: {why:#}");
    }
    if tests.iter().any(|test| test.matches(&["oauth2_proxy"]))
        && let Err(why) = cluster::build_oauth2_proxy()
    {
        eprintln!("cluster: the test that needs oauth2-proxy will not run: {why:#}");
    }
    // One at a time, because the long fault tests report latencies.
    Runner { jobs: 1, timeout: Duration::from_hours(4), env: &[("SCALWS_NIGHTLY", "1")] }.run(&tests)
}

fn counts() -> Result<()> {
    command::succeed(cargo([
        "xtask",
        "bench",
        "counts",
        "--routes",
        "1000",
        "--instructions",
        "200",
        "--check",
        "docs/counts.tsv",
    ]))
}
