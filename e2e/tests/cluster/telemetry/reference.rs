//! This test generates docs/reference/metrics.md from the metric registries.

use std::fmt::Debug;

use anyhow::{Context, Result, ensure};
use controller::telemetry::metrics::Row;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md");

const HEAD: &str = "\
# Metrics

Written by `cargo xtask docs` from what each program declares. All answer `GET /metrics` in the OpenMetrics text format. There is no series
for an object, a host, a route or a pool: their number would be the tenants' to choose.
";
const CONTROLLER: &str = "\
## Controller

On `--socket` and `--metrics-listen`. `fleet` is `namespace/name`, and its series end with it; `lane` is `configuration` or `members`.
What lag and stages measure is in [timeline.md](timeline.md).";
const PROXY: &str = "\
## Proxy

On the socket of `--admin`; under `scalwsctl up` that is `admin.sock` in the volume of each replica. In a pod they follow those of
the agent, on its `--metrics-listen`.";
const AGENT: &str = "\
## Agent

On `--status-socket` and `--metrics-listen`, beside `/healthz` and `/readyz`. `scalwsctl up` gives its agents no such socket.";

/// The metrics that a scrape shows.
pub(crate) fn rows_in(text: &str) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for line in text.lines() {
        if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' ')) {
            let help = help.trim_end_matches('.').to_owned();
            rows.push(Row { name: name.to_owned(), kind: String::new(), labels: Vec::new(), help });
        } else if let Some(row) = rows.last_mut() {
            if let Some((_, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
                row.kind = kind.to_owned();
            } else if let Some((_, labels)) = line.split_once('{') {
                let names = labels.split(',').filter_map(|label| Some(label.split_once('=')?.0));
                row.labels = names.filter(|name| *name != "le").map(str::to_owned).collect();
            }
        }
    }
    rows
}

/// Returns the metrics of a registry in which every family has a series at startup.
fn all_in(text: &str, registry: &impl Debug) -> Result<Vec<Row>> {
    // Only the debug output reveals a family without series.
    let (rows, registered) = (rows_in(text), format!("{registry:?}").matches("Descriptor {").count());
    ensure!(rows.len() == registered, "{registered} metrics are registered; give each a series at the start:\n{text}");
    Ok(rows)
}

/// Every metric of controller, proxy and agent.
pub(crate) fn declared() -> Result<[Vec<Row>; 3]> {
    let (proxy, agent) = (scalwsd::metrics::Metrics::new(), agent::status::Status::default());
    Ok([
        controller::declared_metrics(),
        all_in(&proxy.text(), &proxy)?,
        all_in(&agent.metrics().context("no metrics")?, &agent)?,
    ])
}

#[test]
fn docs_list_the_registered_metrics() -> Result<()> {
    let mut page = HEAD.to_owned();
    for (head, rows) in [CONTROLLER, PROXY, AGENT].into_iter().zip(declared()?) {
        page += &format!("\n{head}\n\n| name | type | labels | means |\n|---|---|---|---|\n");
        for Row { name, kind, labels, help } in rows {
            let total = if kind == "counter" { "_total" } else { "" };
            let labels: Vec<_> = labels.iter().map(|label| format!(" `{label}`")).collect();
            page += &format!("| `{name}{total}` | {kind} |{} | {help} |\n", labels.join(","));
        }
    }
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(PAGE, &page)?;
    }
    ensure!(std::fs::read_to_string(PAGE)? == page, "docs/reference/metrics.md is stale: `cargo xtask docs`");
    Ok(())
}
