//! These tests run every dashboard query against real metrics and every alert against synthetic series.

use std::ops::RangeInclusive;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use e2e::http_client::get;
use e2e::process::send;
use e2e::replicas::workload::STILL;
use e2e::shop::{ingress, ingress_tls, tls_secret};
use rustix::process::Signal;
use serde_json::Value;
use testkit::until;

use crate::monitoring::fixture::{HTTP, LIMIT, MonitoringFixture};
use crate::monitoring::has;
use crate::monitoring::prometheus::{DIR, Prometheus};

const STUCK: &str = "ScalwsProxyStuck";
const DAY: f64 = 86_400.0;

fn file(name: &str) -> Result<String> {
    Ok(std::fs::read_to_string(format!("{DIR}/{name}"))?)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn rules() -> Result<Vec<Value>> {
    let rules: Value = serde_saphyr::from_str(&file("alerts.yaml")?)?;
    ensure!(items(&rules["groups"]).count() == 1, "the chart takes one group of rules");
    Ok(items(&rules["groups"][0]["rules"]).cloned().collect())
}

#[test]
fn every_alert_fires_clears_and_has_a_runbook() -> Result<()> {
    let cases: Value = serde_saphyr::from_str(&file("alerts.test.yaml")?)?;
    for rule in rules()? {
        if let Some(name) = rule["record"].as_str() {
            let mut queries = items(&cases["tests"]).flat_map(|case| items(&case["promql_expr_test"]));
            ensure!(queries.any(|query| text(&query["expr"]).contains(&format!("{name}{{"))), "{name} has no test");
            continue;
        }
        let name = text(&rule["alert"]);
        let is_covered = items(&cases["tests"]).any(|case| {
            let looks = items(&case["alert_rule_test"]).filter(|look| look["alertname"] == name);
            looks.map(|look| items(&look["exp_alerts"]).next().is_some()).eq([false, true, false])
        });
        ensure!(is_covered, "alerts.test.yaml has no case in which {name} is silent, fires and clears");
        let guide = include_str!("../../../../docs/reference/alerts.md");
        ensure!(guide.contains(&format!("\n### {name}\n")), "docs/reference/alerts.md has no runbook for {name}");
        let link = format!("docs/reference/alerts.md#{}", name.to_lowercase());
        ensure!(rule["annotations"]["runbook_url"] == link, "{name} does not link to {link}");
    }
    if has("promtool", "the cases of the alerts") {
        let tested = Command::new("promtool").current_dir(DIR).args(["test", "rules", "alerts.test.yaml"]).output()?;
        ensure!(tested.status.success(), "{tested:#?}");
    }
    Ok(())
}

/// Returns the Grafana unit and the plausible range that a query's metric names imply.
fn unit_of(query: &str) -> (&'static str, RangeInclusive<f64>) {
    let has = |part| query.contains(part);
    if has("ca_expiration") {
        ("s", 300.0 * DAY..=366.0 * DAY)
    } else if has("namespace_certificate") {
        ("s", DAY..=f64::MAX)
    } else if has("host_takeover") {
        ("s", 0.0..=3600.0)
    } else if has("_timestamp_seconds") {
        ("s", DAY / 2.0..=DAY + 600.0)
    } else if has(" / ") {
        ("percentunit", 0.0..=1.0)
    } else if has("cpu_seconds_total") {
        ("percentunit", 0.0..=4.0)
    } else if has("_seconds") {
        ("s", 0.0..=600.0)
    } else if has("memory_bytes") {
        ("bytes", 1e6..=1e9)
    } else if has("bytes_total") {
        ("Bps", 0.0..=1e6)
    } else if has("_bytes") {
        ("bytes", 10.0..=1e6)
    } else if has("requests_total") || has("responses_total") {
        ("reqps", 0.0..=1e3)
    } else if has("_total") && !has("route_ejections") {
        ("ops", 0.0..=1e2)
    } else {
        ("short", 0.0..=1e2)
    }
}

/// Checks that the query's metrics exist, and that its data fits its unit and legend.
fn has_data(prometheus: &Prometheus, query: &str, legend: &str) -> Result<()> {
    for name in query
        .split(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | ':'))
        .filter(|word| word.starts_with("scalws") && word.contains('_'))
    {
        ensure!(!prometheus.query(name)?.is_empty(), "there is no {name}");
    }
    let (series, (unit, sensible)) = (prometheus.query(query)?, unit_of(query));
    ensure!(!series.is_empty(), "no data: {query}");
    for (labels, value) in series {
        ensure!(sensible.contains(&value), "{value} is not within {sensible:?} {unit}: {query}");
        for (label, _) in legend.split("{{").filter_map(|rest| rest.split_once("}}")) {
            ensure!(labels[label].is_string(), "{labels} lacks the {label} of the legend: {query}");
        }
    }
    Ok(())
}

/// Waits until every query returns data.
fn get_data(prometheus: &Prometheus, queries: &[&(String, String)]) -> Result<()> {
    for (query, legend) in queries {
        let look = || has_data(prometheus, query, legend);
        until(LIMIT, query, || Ok(look().is_ok())).with_context(|| format!("{:?}", look()))?;
    }
    Ok(())
}

/// Returns the queries of a dashboard as Grafana would send them, with their legends.
fn dashboard_queries(name: &str) -> Result<Vec<(String, String)>> {
    let json = file(name)?.replace("$fleet", "scalws/edge").replace("$namespace", "team").replace("$route", ".*");
    let dashboard: Value = serde_json::from_str(&json)?;
    let mut queries = Vec::new();
    for panel in items(&dashboard["panels"]) {
        for target in items(&panel["targets"]) {
            let query = text(&target["expr"]).replace("$__rate_interval", "5m").replace("$__range", "1h");
            // No endpoint is ejected here, so only the `_overflow` series exists.
            let query = if query.contains("route_ejections") { query.replace(r#""team""#, r#"".*""#) } else { query };
            let (shown, (unit, _)) = (&panel["fieldConfig"]["defaults"]["unit"], unit_of(&query));
            ensure!(shown == unit, "{} is shown in {shown}, and its query gives {unit}", panel["title"]);
            queries.push((query, text(&target["legendFormat"]).to_owned()));
        }
    }
    // Grafana takes the value as a time in milliseconds, which must be recent.
    for annotation in items(&dashboard["annotations"]["list"]) {
        let query = format!("({}) / 1000 + {DAY} - time()", text(&annotation["expr"]));
        queries.push((query, text(&annotation["titleFormat"]).to_owned()));
    }
    for variable in items(&dashboard["templating"]["list"]).filter(|variable| variable["type"] == "query") {
        let arguments = text(&variable["query"]).strip_prefix("label_values(").and_then(|rest| rest.strip_suffix(')'));
        let Some((metric, label)) = arguments.and_then(|arguments| arguments.rsplit_once(',')) else {
            bail!("{variable} is not label_values(SELECTOR, LABEL)");
        };
        queries.push((format!("count by ({label}) ({metric})"), ["{{", label.trim(), "}}"].concat()));
    }
    Ok(queries)
}

/// Every query with its legend: those of the dashboards, and those of alerts without their threshold.
fn queries() -> Result<Vec<(String, String)>> {
    let mut queries = [dashboard_queries("dashboard.json")?, dashboard_queries("traffic-dashboard.json")?].concat();
    queries.push(("scalws_controller_namespace_tls_certificates".to_owned(), "{{object_namespace}}".to_owned()));
    for rule in rules()? {
        let expr = text(&rule["expr"]);
        // These have data only while something fails.
        if ["unless sum", "namespace_tls_certificates", "failing_renewals"].iter().any(|part| expr.contains(part)) {
            continue;
        }
        // A rule with several conditions has data only in an outage, which `outages` causes.
        if rule["record"].is_string() || expr.contains("fleet:") || expr.contains("proxies_serving") {
            let query = rule["record"].as_str().map(|name| format!("count({name})"));
            queries.extend(query.map(|query| (query, String::new())));
            continue;
        }
        let measured = expr.rsplitn(3, ' ').nth(2).context("an alert ends with a comparison")?;
        queries.push((measured.to_owned(), String::new()));
    }
    Ok(queries)
}

fn take_over_a_host(fixture: &MonitoringFixture, prometheus: &Prometheus) -> Result<()> {
    let setting = r#"{"spec": {"settings": {"tenancy": {"hostReservationSeconds": 0}}}}"#;
    fixture.plane.kubectl(&["patch", "proxyfleet/edge", "--namespace=scalws", "--type=merge", "--patch", setting])?;
    for namespace in ["default", "team"] {
        fixture.plane.apply(&ingress(namespace, "contested", "contested.example.com", "still", 80))?;
    }
    let conflicts = r#"scalws_controller_findings{reason="HostConflict"} > 0"#;
    until(LIMIT, "a claim waits", || Ok(!prometheus.query(conflicts)?.is_empty()))?;
    fixture.plane.kubectl(&["delete", "ingress/contested", "--namespace=default"]).map(drop)
}

/// Changes in both lanes, a refused object, a Service without endpoints, and requests that succeed and fail.
fn work(fixture: &MonitoringFixture, prometheus: &Prometheus) -> Result<()> {
    // Only a budget that is nearly used up has a series.
    let budget = r#"{"spec": {"settings": {"tenancy": {"budget": {"namespaces": {"default": 4096}}}}}}"#;
    fixture.plane.kubectl(&["patch", "proxyfleet/edge", "--namespace=scalws", "--type=merge", "--patch", budget])?;
    fixture.plane.apply(&ingress("default", "large", "large.example.com", "still", 80))?;

    let typo = "metadata: {annotations: {nginx.ingress.kubernetes.io/allowlist-source-range: 10.0.0.0/33}, ";
    fixture
        .plane
        .apply(&ingress("team", "refused", "refused.example.com", "still", 80).replace("metadata: {", typo))?;
    fixture.plane.kubectl(&["create", "service", "clusterip", "empty", "--tcp=80", "--namespace=team"])?;
    fixture.plane.apply(&ingress("team", "broken", "broken.example.com", "empty", 80))?;
    let (_, secret) = tls_secret("team", "tls", "tls.example.com")?;
    fixture
        .plane
        .apply(&format!("{secret}\n---\n{}", ingress_tls("team", "tls", "tls.example.com", "still", 80, "tls")))?;
    fixture.runtime.block_on(fixture.workload.change_path(0, 1))?;
    fixture.runtime.block_on(fixture.workload.move_endpoint(1, 1))?;
    let send_requests = || {
        let hosts = [STILL, "broken.example.com", "refused.example.com"];
        hosts.into_iter().try_for_each(|host| fixture.runtime.block_on(get(HTTP, host, "/")).map(drop))
    };
    // A rate needs a sample from before the requests, and a series has none before its first request.
    for labels in [r#"route_name="broken",backend="team/empty""#, r#"route_name="refused",backend="""#] {
        let query = format!(r#"scalwsd_route_requests_total{{route_kind="Ingress",code="503",{labels}}}"#);
        until(LIMIT, &query, || {
            send_requests()?;
            Ok(!prometheus.query(&query)?.is_empty())
        })?;
    }
    fixture.runtime.block_on(fixture.workload.move_endpoint(1, 2))?;
    (0..300).try_for_each(|_| send_requests())?;
    until(LIMIT, "the agent exports the failed requests of scalwsd", || {
        Ok(!prometheus.query(r#"scalwsd_requests_total{code="5xx"} >= 300"#)?.is_empty())
    })
}

/// Checks that each line is JSON and matches an entry of the log reference.
fn is_documented(log: &str) -> Result<()> {
    let page = include_str!("../../../../docs/reference/logs.md");
    for line in log.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
        let event: Value = serde_json::from_str(line).with_context(|| line.to_owned())?;
        let start = format!("| {} | {} |", text(&event["level"]).to_lowercase(), text(&event["fields"]["message"]));
        let fields = event["fields"].as_object().context("no fields")?;
        let lists_all =
            |row: &str| fields.keys().all(|field| field == "message" || row.contains(&format!("`{field}`")));
        let is_ours = ["controller", "push"].iter().any(|name| text(&event["target"]).starts_with(name));
        ensure!(
            !is_ours || page.lines().any(|row| row.starts_with(&start) && lists_all(row)),
            "not in logs.md: {line}"
        );
    }
    Ok(())
}

#[test]
fn every_query_has_data_and_the_alert_names_a_stopped_proxy() -> Result<()> {
    let what = "dashboard and alerts in Prometheus";
    let queries = queries()?;
    if !has("prometheus", what) {
        return Ok(());
    }
    let Some(fixture) = MonitoringFixture::start(what)? else { return Ok(()) };
    let prometheus = Prometheus::start(&fixture, &file("alerts.yaml")?)?;
    take_over_a_host(&fixture, &prometheus)?;
    work(&fixture, &prometheus)?;
    let is_clear = || Ok(prometheus.alerts(STUCK)?.is_empty());
    until(LIMIT, "no proxy is stuck", is_clear)?;
    // The stuck proxy queries have data only while a proxy is stuck.
    let (of_stuck, of_all): (Vec<_>, Vec<_>) = queries.iter().partition(|(query, _)| query.contains("agent_stuck"));
    get_data(&prometheus, &of_all)?;

    let agent = fixture.proxy.process("scalws-agent")?.pid;
    send(agent, Signal::STOP)?;
    let stopped = Instant::now();
    fixture.runtime.block_on(fixture.workload.change_path(0, 2))?;
    for state in ["pending", "firing"] {
        until(LIMIT, state, || Ok(prometheus.alerts(STUCK)?.iter().any(|alert| alert["state"] == state)))?;
        eprintln!("{STUCK} is {state} {:.1?} after the proxy was stopped", stopped.elapsed());
    }
    let alerts = prometheus.alerts(STUCK)?;
    let message: Vec<&str> = alerts.iter().map(|alert| text(&alert["annotations"]["summary"])).collect();
    ensure!(message == ["Proxy edge-1 on node node-7 of fleet scalws/edge is not current."], "{alerts:#?}");
    get_data(&prometheus, &of_stuck)?;
    eprintln!("{} queries have data", queries.len());

    send(agent, Signal::CONT)?;
    until(LIMIT, "the alert clears", is_clear)?;
    fixture.controllers.iter().try_for_each(|controller| is_documented(&controller.log()))
}
