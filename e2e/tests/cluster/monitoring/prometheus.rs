//! This module runs Prometheus with the chart's rules and a scrape interval of one second.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use e2e::http_client::get;
use e2e::process::ChildGuard;
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::until;
use tokio::runtime::Handle;

use crate::monitoring::fixture::{LIMIT, METRICS, MonitoringFixture};

const PORT: u16 = 9090;

pub(crate) struct Prometheus {
    _child: ChildGuard,
    runtime: Handle,
    _folder: TempDir,
}

impl Prometheus {
    pub(crate) fn start(fixture: &MonitoringFixture, rules: &str) -> Result<Prometheus> {
        let dir = tempfile::tempdir()?;
        // Use the labels that the chart's monitors add.
        let controllers = METRICS.map(|port| {
            json!({ "targets": [format!("127.0.0.1:{port}")], "labels": { "pod": format!("controller-{port}") } })
        });
        let labels = json!({ "pod": "edge-1", "fleet": "scalws/edge", "node": "node-7" });
        let configuration = json!({
            "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
            "rule_files": [rules],
            "scrape_configs": [
                { "job_name": "controllers", "static_configs": controllers },
                { "job_name": "proxies", "static_configs": [{ "targets": [fixture.proxy.metrics_address()?], "labels": labels }] },
            ],
        });
        fs::write(dir.path().join("configuration"), configuration.to_string())?;
        let log = dir.path().join("log");
        let mut command = Command::new("prometheus");
        command.current_dir(dir.path()).args(["--config.file=configuration", "--storage.tsdb.path=data"]);
        let child =
            command.arg(format!("--web.listen-address=127.0.0.1:{PORT}")).stderr(fs::File::create(&log)?).spawn()?;
        let prometheus =
            Prometheus { _child: ChildGuard(child), runtime: fixture.runtime.handle().clone(), _folder: dir };
        until(LIMIT, "all are scraped", || Ok(prometheus.query("up == 1").is_ok_and(|up| up.len() == 3)))
            .with_context(|| format!("{:?}\n{:?}", prometheus.ask("targets"), fs::read_to_string(log)))?;
        Ok(prometheus)
    }

    /// Returns the `data` field of an endpoint under `/api/v1/`.
    pub(crate) fn ask(&self, resource: &str) -> Result<Value> {
        let reply = self.runtime.block_on(get(PORT, "localhost", &format!("/api/v1/{resource}")))?;
        ensure!(reply.status == 200, "{reply:?}");
        Ok(serde_json::from_slice::<Value>(&reply.body)?["data"].take())
    }

    /// Returns the labels and value of each series, without NaNs.
    pub(crate) fn query(&self, query: &str) -> Result<Vec<(Value, f64)>> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let response = self.ask(&format!("query?query={encoded}")).with_context(|| query.to_owned())?;
        let sample =
            |series: &Value| Some((series["metric"].clone(), series["value"][1].as_str()?.parse::<f64>().ok()?));
        let samples = response["result"].as_array().context("no result")?.iter().filter_map(sample);
        Ok(samples.filter(|(_, value)| !value.is_nan()).collect())
    }

    /// The alerts of a name that are pending or firing.
    pub(crate) fn alerts(&self, name: &str) -> Result<Vec<Value>> {
        let all = self.ask("alerts")?;
        Ok(all["alerts"]
            .as_array()
            .context("no alerts")?
            .iter()
            .filter(|alert| alert["labels"]["alertname"] == name)
            .cloned()
            .collect())
    }
}
