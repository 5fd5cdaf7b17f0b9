//! This module runs Prometheus on a free port.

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

pub(crate) const DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/scalws/monitoring");

pub(crate) struct Prometheus {
    _child: ChildGuard,
    runtime: Handle,
    port: u16,
    _folder: TempDir,
}

impl Prometheus {
    /// Scrapes the fixture every second, and evaluates the text `rules` as often.
    pub(crate) fn start(fixture: &MonitoringFixture, rules: &str) -> Result<Prometheus> {
        // Use the labels that the chart's monitors add.
        let controllers = METRICS.map(|port| {
            json!({ "targets": [format!("127.0.0.1:{port}")], "labels": { "pod": format!("controller-{port}") } })
        });
        let labels = json!({ "pod": "edge-1", "fleet": "scalws/edge", "node": "node-7" });
        let jobs = json!([
            { "job_name": "controllers", "static_configs": controllers },
            { "job_name": "proxies", "static_configs": [{ "targets": [fixture.proxy.metrics_address()?], "labels": labels }] },
        ]);
        Prometheus::scraping(fixture.runtime.handle(), "1s", &jobs, rules, 3)
    }

    /// Starts with these `scrape_configs`, and waits until at least `targets` are up.
    pub(crate) fn scraping(
        runtime: &Handle,
        interval: &str,
        jobs: &Value,
        rules: &str,
        targets: usize,
    ) -> Result<Prometheus> {
        let dir = tempfile::tempdir()?;
        let global = json!({ "scrape_interval": interval, "evaluation_interval": interval });
        let configuration = json!({ "global": global, "rule_files": ["rules"], "scrape_configs": jobs });
        fs::write(dir.path().join("configuration"), configuration.to_string())?;
        fs::write(dir.path().join("rules"), rules)?;
        let log = dir.path().join("log");
        let port = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let mut command = Command::new("prometheus");
        command.current_dir(dir.path()).args(["--config.file=configuration", "--storage.tsdb.path=data"]);
        let child =
            command.arg(format!("--web.listen-address=127.0.0.1:{port}")).stderr(fs::File::create(&log)?).spawn()?;
        let prometheus = Prometheus { _child: ChildGuard(child), runtime: runtime.clone(), port, _folder: dir };
        until(LIMIT, "all are scraped", || Ok(prometheus.query("up == 1").is_ok_and(|up| up.len() >= targets)))
            .with_context(|| format!("{:?}\n{:?}", prometheus.ask("targets"), fs::read_to_string(log)))?;
        Ok(prometheus)
    }

    /// Returns the base URL, without a trailing slash.
    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Returns the `data` field of an endpoint under `/api/v1/`.
    pub(crate) fn ask(&self, resource: &str) -> Result<Value> {
        let reply = self.runtime.block_on(get(self.port, "localhost", &format!("/api/v1/{resource}")))?;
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
