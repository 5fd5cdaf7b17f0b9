//! Measures how soon all Ingresses have the fleet's address, compared with a plain client that writes the same.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::replicas::controller::Replica;
use e2e::replicas::environment::Environment;
use e2e::replicas::workload::Workload;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::Request;
use serde_json::{Value, json};
use testkit::until;

use super::combined::FLEET;
use super::{Options, STILL, TIMES};

const INGRESSES: &str = "/apis/networking.k8s.io/v1/namespaces/team/ingresses";
const ADDRESS: &str = "203.0.113.2";
const LIMIT: Duration = Duration::from_secs(1_800);

pub(super) fn run(options: &Options) -> Result<()> {
    let environment = Environment::start("bench cluster", 0, TIMES)?.context("failed to start a cluster")?;
    environment.plane.define_fleets()?;
    environment.plane.apply(&FLEET.replace("spec: {", &format!("spec: {{addresses: [{ADDRESS}], ")))?;
    let runtime = &environment.runtime;
    let workload = runtime.block_on(Workload::create(environment.client.clone(), 1, 1, STILL))?;
    runtime.block_on(workload.add_ingresses(1..options.routes))?;

    let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": "203.0.113.1"}]}}});
    let patch = async |number| workload.patch(&format!("{INGRESSES}/app-{number}/status"), &status).await;
    let began = Instant::now();
    runtime.block_on(stream::iter(0..options.routes).map(&patch).buffer_unordered(8).try_collect::<()>())?;
    let plain = began.elapsed().as_secs_f64();

    let replica = Replica::start(runtime.handle(), 1, &environment.config)?;
    let has_written = |count: u64| {
        // sleep: a scrape takes CPU time from the writes.
        std::thread::sleep(Duration::from_millis(250));
        let written = replica.metric("scalws_controller_status_writes_total", r#"kind="Ingress",result="written""#);
        Ok(runtime.block_on(written).is_ok_and(|written| written >= count as f64))
    };
    until(super::LIMIT, "the first status is written", || has_written(1)).with_context(|| replica.logs())?;
    let began = Instant::now();
    until(LIMIT, "every status is written", || has_written(options.routes + 1)).with_context(|| replica.logs())?;
    let controller = began.elapsed().as_secs_f64();

    let list: Value = runtime.block_on(environment.client.request(Request::get(INGRESSES).body(Vec::new())?))?;
    let has_address = |item: &Value| item["status"]["loadBalancer"]["ingress"][0]["ip"] == ADDRESS;
    ensure!(list["items"].as_array().context("no items")?.iter().all(has_address), "an Ingress lacks the address");
    println!("\n| Ingresses | controller s | 8 concurrent patches s | ratio |\n| --- | --- | --- | --- |");
    println!("| {} | {controller:.1} | {plain:.1} | {:.2} |", options.routes, controller / plain);
    Ok(())
}
