//! This test runs the success rate of the canary templates against synthetic series.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::monitoring::has;

const ARGO: &str = include_str!("../../../../examples/canary-releases/argo-analysis-template.yaml");
const FLAGGER: &str = include_str!("../../../../examples/canary-releases/flagger-metric-templates.yaml");
const CANARY: &str = r#"route_namespace="shop",backend="shop/web-canary""#;

/// Returns the query of each template, for the Service `web-canary` in `shop`.
fn success_rates() -> Result<[String; 2]> {
    let argo: Value = serde_saphyr::from_str(ARGO)?;
    let argo = argo["spec"]["metrics"][0]["provider"]["prometheus"]["query"].as_str().context("no query")?;
    let flagger: Value = serde_saphyr::from_str(FLAGGER.split("\n---\n").next().context("no template")?)?;
    let flagger = flagger["spec"]["query"].as_str().context("no query")?;

    Ok([
        argo.replace("{{args.namespace}}", "shop").replace("{{args.canary-service}}", "web-canary"),
        flagger.replace("{{ namespace }}", "shop").replace("{{ service }}", "web").replace("{{ interval }}", "1m"),
    ])
}

fn requests(code: u16) -> Value {
    json!({"series": format!(r#"scalwsd_route_requests_total{{{CANARY},code="{code}"}}"#), "values": "0+15x20"})
}

fn calls(class: &str, status: &str) -> Value {
    let series = format!(r#"scalwsd_route_grpc_calls_total{{{CANARY},code="{class}",grpc_status="{status}"}}"#);
    json!({"series": series, "values": "0+15x20"})
}

#[test]
fn a_canary_fails_with_grpc_server_errors_but_not_with_client_errors() -> Result<()> {
    if !has("promtool", "the success rate of the canary templates") {
        return Ok(());
    }

    let queries = success_rates()?;
    let cases = [
        (vec![requests(200)], Some(100)),
        (vec![requests(500)], Some(0)),
        (vec![requests(200), calls("2xx", "INTERNAL")], Some(0)),
        (vec![requests(200), calls("2xx", "NOT_FOUND")], Some(100)),
        (vec![requests(429), calls("4xx", "UNAVAILABLE")], Some(100)),
        // An error of the proxy is in both metrics, and counts once.
        (vec![requests(200), calls("2xx", "OK"), requests(502), calls("5xx", "UNAVAILABLE")], Some(50)),
        (vec![], None),
    ];
    let tests = cases.map(|(series, expected)| {
        let samples = Vec::from_iter(expected.map(|value| json!({"labels": "{}", "value": value})));
        let checks = queries.each_ref().map(|query| json!({"expr": query, "eval_time": "3m", "exp_samples": samples}));
        json!({"interval": "15s", "input_series": series, "promql_expr_test": checks})
    });

    let file = tempfile::NamedTempFile::new()?;
    serde_json::to_writer(&file, &json!({"tests": tests}))?;
    let tested = Command::new("promtool").args(["test", "rules"]).arg(file.path()).output()?;
    ensure!(tested.status.success(), "{tested:#?}");
    Ok(())
}
