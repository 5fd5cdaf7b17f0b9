//! This test runs Flagger with the example Canary and MetricTemplates.

use std::process::Command;

use anyhow::{Result, ensure};
use e2e::cluster::built;
use e2e::http_client::get;
use testkit::not_run;

use super::fixture::Fixture;

const WHAT: &str = "canary releases with Flagger";
const CANARY: &str = "canary/web";
/// The default port of Flagger's metrics.
const METRICS_PORT: u16 = 8080;

#[test]
fn a_good_release_is_promoted_and_a_failing_one_is_rolled_back() -> Result<()> {
    let Some((program, crds)) = built("flagger").zip(built("flagger-crds")) else {
        not_run(WHAT, "missing: Flagger; run `cargo xtask nightly cluster flagger`");
        return Ok(());
    };
    let Some(fixture) = Fixture::start(WHAT)? else { return Ok(()) };
    fixture.release.plane.install_crds(&crds)?;
    let mut flagger = Command::new(program);
    flagger.args(["--control-loop-interval=1s", "--log-level=info", "--metrics-server", &fixture.prometheus.url()]);
    let _flagger = fixture.spawn(&mut flagger)?;
    fixture.apply_example("flagger-metric-templates.yaml")?;
    fixture.apply_example("flagger-canary.yaml")?;
    fixture.send_traffic_until(CANARY, "Initialized")?;
    fixture.serves_only("first")?;

    fixture.deploy_good_version()?;
    fixture.send_traffic_until(CANARY, "Succeeded")?;
    fixture.serves_only("good")?;
    // The first bucket ends at 5 ms, so a smaller 99th percentile than 4 would be in seconds.
    let metrics = fixture.runtime.block_on(get(METRICS_PORT, "localhost", "/metrics"))?;
    let latency = metrics.metric("flagger_canary_metric_analysis", r#"metric="latency""#);
    ensure!(latency.is_some_and(|milliseconds| milliseconds > 4.0), "the latency is {latency:?}");

    fixture.deploy_failing_version()?;
    fixture.send_traffic_until(CANARY, "Failed")?;
    fixture.serves_only("good")?;
    // Missing metrics would also cause a rollback.
    let events = fixture.kubectl(&["events", "--for", CANARY])?;
    ensure!(events.contains("success-rate 0.00 < 99"), "{events}");
    Ok(())
}
