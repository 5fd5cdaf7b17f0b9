//! Records the CA Secret at each stage of a rotation. A controller has read a stage whole if it takes the next step
//! with the same keys and certificates.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::fake_cluster::{self, CLUSTER_FLAGS};
use super::json::{self, ensure_whole, from_base64};
use super::sandbox::{FREE_PORTS, Sandbox, now};

const FILE: &str = "ca-secret.json";
const DAY: i64 = 24 * 3600;
/// Each stage, and the day on which a controller with the default lifetimes reaches it.
const STAGES: [(&str, i64); 4] = [("created", 0), ("announced", 200), ("promoted", 202), ("dropped", 204)];

/// Runs a controller at a Unix time until it has written the Secret, which starts as `before` unless that is null.
fn step(before: &Value, time: i64) -> Result<Value> {
    let sandbox = Sandbox::new()?;
    sandbox.set_time(time)?;
    let api = fake_cluster::start(&sandbox)?;
    fake_cluster::apply(&api, &fake_cluster::free_lease())?;
    if !before.is_null() {
        fake_cluster::apply(&api, before)?;
    }

    let secret = || api.with(|server| server.object("secrets", "scalws", "scalws-ca").cloned()).unwrap_or_default();
    let _controller = sandbox.start_controller(&format!("{CLUSTER_FLAGS} {FREE_PORTS}"))?;
    sandbox.until("the CA Secret is written", || Ok(secret()["data"] != before["data"]))?;
    Ok(secret())
}

pub(super) fn record(release: &Path) -> Result<()> {
    let start = now()?;
    let mut stages = json!({});
    let mut secret = Value::Null;
    for (stage, day) in STAGES {
        let time = start + day * DAY;
        secret = step(&secret, time)?;
        stages[stage] = json!({ "time": time, "secret": secret });
    }
    json::write(&release.join(FILE), &stages)
}

pub(super) fn open(release: &Path) -> Result<()> {
    let stages = json::read(&release.join(FILE))?;
    let advance = |from: &str, to: &str| step(&stages[from]["secret"], stages[to]["time"].as_i64().context("no time")?);

    // The announced CA is random.
    let created = &stages["created"]["secret"]["data"];
    let announced = &advance("created", "announced")?["data"];
    ensure!(announced["ca.key"] == created["ca.key"], "the announcement replaced the signing key");
    let bundle = from_base64(&announced["ca.crt"])?;
    ensure!(bundle.starts_with(&from_base64(&created["ca.crt"])?), "the announcement replaced the signing CA");

    // Without `scalws.io/signs-since`, the old CA would stay for half a year.
    for (from, to) in [("announced", "promoted"), ("promoted", "dropped")] {
        ensure_whole(to, &stages[to]["secret"]["data"], &advance(from, to)?["data"])?;
    }
    Ok(())
}
