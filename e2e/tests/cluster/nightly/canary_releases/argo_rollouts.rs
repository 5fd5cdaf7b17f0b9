//! This test runs Argo Rollouts with the example Rollout and AnalysisTemplate.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use e2e::cluster::built;
use serde_json::Value;
use testkit::not_run;

use super::fixture::Fixture;
use crate::guides::markdown;

const WHAT: &str = "canary releases with Argo Rollouts";
const GUIDE: &str = include_str!("../../../../../docs/guides/canary-releases.md");
const ROLLOUT: &str = "rollout/web";

/// Returns the last measurement of `metric` in the AnalysisRun that ended in `phase`.
fn measurement(fixture: &Fixture, phase: &str, metric: &str) -> Result<f64> {
    let runs: Value = serde_json::from_str(&fixture.kubectl(&["get", "analysisruns", "--output=json"])?)?;
    let find = || {
        let run = runs["items"].as_array()?.iter().find(|run| run["status"]["phase"] == phase)?;
        let result = run["status"]["metricResults"].as_array()?.iter().find(|result| result["name"] == metric)?;
        let vector = result["measurements"].as_array()?.last()?["value"].as_str()?;
        vector.trim_matches(['[', ']']).parse().ok()
    };
    find().with_context(|| format!("no {phase} run has a value for {metric}: {runs:#}"))
}

/// Checks the guide's query for KEDA, which needs the recent traffic of this test.
fn the_keda_query_counts_requests(fixture: &Fixture) -> Result<()> {
    let (_, query) = markdown::blocks(markdown::section(GUIDE, "Scale with KEDA")?).pop().context("no query")?;
    let rates = fixture.prometheus.query(&query)?;
    ensure!(matches!(rates[..], [(_, rate)] if rate > 0.0), "{query} returned {rates:?}");
    Ok(())
}

#[test]
fn a_good_release_is_promoted_and_a_failing_one_is_rolled_back() -> Result<()> {
    let Some((program, crds)) = built("argo-rollouts").zip(built("argo-rollouts-crds")) else {
        not_run(WHAT, "missing: Argo Rollouts; run `cargo xtask nightly cluster argo_rollouts`");
        return Ok(());
    };
    let Some(fixture) = Fixture::start(WHAT)? else { return Ok(()) };
    let plane = &fixture.release.plane;
    plane.kubectl(&["apply", "--server-side", &format!("--kustomize={}", crds.display())])?;
    plane.wait_for_crds()?;
    let mut controller = Command::new(program);
    controller.args(["--nginx-ingress-classes=scalws", "--leader-elect=false", "--loglevel=warn"]);
    let _controller = fixture.spawn(&mut controller)?;
    fixture.apply_example("argo-analysis-template.yaml")?;
    fixture.apply_example("argo-rollout.yaml")?;
    fixture.send_traffic_until(ROLLOUT, "Healthy")?;
    fixture.serves_only("first")?;

    fixture.deploy_good_version()?;
    fixture.send_traffic_until(ROLLOUT, "Progressing")?;
    fixture.send_traffic_until(ROLLOUT, "Healthy")?;
    fixture.serves_only("good")?;
    // The first bucket ends at 5 ms, so a smaller 99th percentile than 4 would be in seconds.
    let latency = measurement(&fixture, "Successful", "latency")?;
    ensure!(latency > 4.0, "the latency is {latency}");

    fixture.deploy_failing_version()?;
    fixture.send_traffic_until(ROLLOUT, "Degraded")?;
    fixture.serves_only("good")?;
    // Missing metrics would also cause a rollback.
    let success_rate = measurement(&fixture, "Failed", "success-rate")?;
    ensure!(success_rate < 1.0, "the success rate is {success_rate}");

    the_keda_query_counts_requests(&fixture)
}
