//! This part of `bench push` measures the full-snapshot baseline.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result};
use e2e::swarm::Swarm;
use e2e::swarm::controller::Supervisor;
use e2e::swarm::manifest_set::ManifestSet;
use e2e::swarm::progress::Mark;
use e2e::swarm::usage;

use crate::plot::{Plot, Series};
use crate::push::LIMIT;
use crate::stats::{Samples, median, millis, per, point};

/// The hidden subcommand that runs the baseline server.
pub(crate) const VERB: &str = "naive-server";

pub(crate) fn run(agents: usize, routes: &[usize], changes: usize, plots: Option<&Path>) -> Result<()> {
    println!(
        "\n| {agents} agents, routes | endpoint change p50 ms | bytes down per agent | controller CPU us per change |\n| --- | --- | --- | --- |"
    );
    let mut points = Vec::new();
    for routes in routes {
        let dir = tempfile::tempdir()?;
        let workload = ManifestSet::write(&dir.path().join("manifests"), *routes, false)?;
        let supervisor = Supervisor::new(&dir.path().join("log"))?;
        let mut command = Command::new(std::env::current_exe()?);
        let enrollment = &supervisor.enrollment;
        command.arg(VERB).arg(workload.dir()).arg(&enrollment.directory);
        command.args([enrollment.enroll.to_string(), enrollment.push.to_string()]);
        let controller = supervisor.start_command(command, None)?;
        let mut swarm = Swarm::new(None)?;
        let progress = std::sync::Arc::clone(swarm.progress());
        progress.expect(Mark::Serial(0));
        swarm.grow_naive(&supervisor, agents)?;
        progress.wait_passed(agents, LIMIT).context("the first snapshot did not arrive")?;
        let (mut latency, mut down) = (Samples::default(), Vec::new());
        let cpu = controller.cpu();
        for serial in 1..=changes as u64 {
            progress.expect(Mark::Serial(serial));
            let before = swarm.meter().read();
            let began = Instant::now();
            controller.tell(&format!("{} {serial}", serial * 7_919 % *routes as u64))?;
            let last = progress.wait_passed(agents, LIMIT).context("a snapshot did not arrive")?;
            latency.add(last.saturating_duration_since(began));
            down.push((swarm.meter().read().down - before.down) / agents as u64);
        }
        let used = per(controller.cpu().since(&cpu), changes);
        points.push(point(*routes, median(&down) as f64));
        println!("| {routes} | {} | {} | {:.0} |", millis(latency.median()), median(&down), used.as_secs_f64() * 1e6);
    }
    println!("(naive: the whole snapshot for each change; load {})", usage::load());
    if let Some(dir) = plots {
        let series = vec![Series::measured("whole snapshot", points)];
        let (title, x) = ("Naive: bytes to an agent for one endpoint change".to_owned(), "routes".to_owned());
        Plot { title, x, y: "bytes".to_owned(), series }.write(dir, "push-naive")?;
    }
    Ok(())
}
