//! Certificates are renewed at the right time, and neither a renewal nor its failure affects a request.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::acme::PebbleOptions;
use e2e::traffic::{Plan, Target, Traffic};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;
use status::AcmeState;

use super::fixture::{Fixture, Options, TEAM};
use super::interceptor::Fault;
use super::interceptor::endpoint::{NEW_ORDER, RENEWAL_INFO};
use super::store::Record;

const HOST: &str = "shop.example.com";
/// In seconds.
const LIFETIME: u64 = 45;
const FAILING: &str = "scalws_controller_acme_failing_renewals";
const FAILING_BY_NAMESPACE: &str = "scalws_controller_namespace_failing_renewals";

#[test]
fn renewals_and_their_failures_fail_no_request() -> Result<()> {
    let pebble = PebbleOptions { lifetime: Duration::from_secs(LIFETIME), ..PebbleOptions::default() };
    let options = Options { pebble, intercept: true, ..Options::default() };
    let Some(mut fixture) = Fixture::start("ACME renewal", &options)? else { return Ok(()) };
    let interceptor = fixture.interceptor.clone();
    // The CA asks for an immediate renewal, as it does before a revocation.
    let window = json!({ "suggestedWindow": { "start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z" } });
    interceptor.inject(RENEWAL_INFO, Fault::Respond { status: 200, retry_after: Some("1"), body: window.to_string() });
    fixture.run_controllers("--acme-retry-delay 2s")?;
    fixture.obtain(TEAM, HOST)?;
    interceptor.inject(NEW_ORDER, Fault::problem(403, "rejectedIdentifier", "the host is under review", None));
    let first = fixture.wait_record(HOST, "a certificate", |record| record.chain.is_some())?;
    let target = Target::https(443, HOST, &["web"], &interceptor.downloaded);
    let targets = fixture.proxies.iter().map(|pod| Target { address: pod.ip.into(), ..target.clone() }).collect();
    let traffic = Traffic::start(Plan { per_second: 30, ..Plan::of(targets) })?;

    traffic.set_phase("a failing renewal");
    wait_planned(&fixture, &first, 30..=55)?;
    fixture.wait_state(TEAM, HOST, AcmeState::Failed, "the host is under review")?;
    fixture.wait_metric(FAILING, "", 1.0)?;
    fixture.wait_metric(FAILING_BY_NAMESPACE, &format!("object_namespace=\"{TEAM}\""), 1.0)?;
    let failed = fixture.wait_record(HOST, "a failure", |record| record.error.is_some())?;
    ensure!(failed.chain == first.chain, "the failure changed the certificate: {failed:?}");
    traffic.wait_completed(30)?;

    traffic.set_phase("a renewal by ARI");
    interceptor.inject(RENEWAL_INFO, Fault::Respond { status: 404, retry_after: None, body: String::new() });
    interceptor.clear(NEW_ORDER);
    let second = wait_renewed(&fixture, &first, &traffic)?;
    fixture.wait_metric(FAILING, "", 0.0)?;

    traffic.set_phase("a renewal without ARI");
    let planned = wait_planned(&fixture, &second, 60..=70)?;
    let third = wait_renewed(&fixture, &second, &traffic)?;
    ensure!(third.issued_at()? >= planned, "renewed at {}, but planned for {planned}", third.issued_at()?);
    ensure!(fixture.pebble.counts().certificates == 3, "{}", fixture.logs());
    let report = traffic.stop()?;
    ensure!(report.failed.is_empty() && report.closed.is_empty(), "{:#?}\n{:#?}", report.failed, report.closed);
    eprintln!("{} responses", report.responses());
    fixture.finish()
}

/// Waits until the status plans the renewal within a range, in percent of the lifetime. Returns that time.
fn wait_planned(fixture: &Fixture, record: &Record, percent: RangeInclusive<u64>) -> Result<u64> {
    let (issued_at, mut planned) = (record.issued_at()?, 0_u64);
    fixture
        .until(&format!("the renewal is planned at {percent:?}% of the lifetime"), || {
            for status in fixture.status(&format!("Ingress/{TEAM}/{HOST}"))? {
                if let Some((_, time)) = status.message.split_once("renewal is planned for ") {
                    planned = time.parse::<Timestamp>()?.as_second().try_into()?;
                }
            }
            Ok(percent.contains(&(planned.saturating_sub(issued_at) * 100 / LIFETIME)))
        })
        .with_context(|| format!("issued at {issued_at}, and last planned for {planned}"))?;
    Ok(planned)
}

/// Waits until all proxies have replaced the certificate in `old`, and the traffic has seen the new one.
fn wait_renewed(fixture: &Fixture, old: &Record, traffic: &Traffic) -> Result<Record> {
    let new = fixture.wait_record(HOST, "a new certificate", |one| one.chain.is_some() && one.chain != old.chain)?;
    let chain = new.chain.as_ref().context("no certificate")?;
    for pod in &fixture.proxies {
        fixture.until(&format!("{} presents it", pod.name), || pod.presents(HOST, chain))?;
    }
    fixture.wait_served(HOST)?;
    traffic.wait_completed(30)?;
    Ok(new)
}
