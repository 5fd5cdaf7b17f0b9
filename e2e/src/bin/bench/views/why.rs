//! Measures how long `scalwsctl why` takes while some agents are frozen.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::http_client::unix_json;
use e2e::process::{program, stderr};
use e2e::swarm::manifest_set::Api;
use traffic_views::{Coverage, FailureGroup, RecentFailures};

use super::Options;
use crate::push::System;
use crate::stats::{Samples, ms};

const ROUTES: usize = 100;
/// One in this many agents is frozen.
const FROZEN_ONE_IN: usize = 10;
/// The pause before each call. All calls must end before the leader disconnects a frozen agent, after at least 10 s.
const PAUSES_MS: [u64; 3] = [0, 300, 1_200];

pub(super) fn run(options: &Options) -> Result<()> {
    let system = System::start_with(Api::Ingress, ROUTES, false, options.agents, false)?;
    system.swarm.progress().freeze_one_in(FROZEN_ONE_IN);

    let mut durations = Samples::default();
    for pause in PAUSES_MS {
        // sleep: calls meet different phases of the leader's collections.
        std::thread::sleep(Duration::from_millis(pause));
        let mut command = Command::new(program("scalwsctl")?);
        command.args(["why", "ingress/app-0", "-n", "team-0", "--socket"]).arg(system.socket());

        let began = Instant::now();
        let output = command.stdin(Stdio::null()).output()?;
        durations.add(began.elapsed());

        let text = String::from_utf8_lossy(&output.stdout);
        ensure!(text.contains(FailureGroup::BACKEND), "why shows no failures: {text}{}", stderr(&output));
    }

    let Coverage { asked, responded, .. } = coverage(&system)?;
    ensure!(responded < asked, "no frozen agent is among the {asked} that were asked");
    println!("| agents | asked | responded | why, p50 ms | maximum ms |\n| --- | --- | --- | --- | --- |");
    println!(
        "| {} | {asked} | {responded} | {:.0} | {:.0} |",
        options.agents,
        ms(durations.median()),
        ms(durations.percentile(1.0))
    );
    Ok(())
}

fn coverage(system: &System) -> Result<Coverage> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let response = runtime.block_on(unix_json(&system.socket(), "/v1/failures?namespace=team-0"))?;
    Ok(serde_json::from_value::<RecentFailures>(response)?.coverage)
}
