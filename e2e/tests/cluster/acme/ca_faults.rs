//! A CA that is down, responds with garbage or asks for patience only delays a certificate.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use e2e::acme::PebbleOptions;
use e2e::shop::Pair;
use serde_json::Value;
use status::AcmeState;

use super::fixture::{Fixture, Options, PROXIES, TEAM};
use super::interceptor::Fault;
use super::interceptor::endpoint::{
    ANY, AUTHORIZATION, CERTIFICATE, DIRECTORY, FINALIZE, NEW_ACCOUNT, NEW_ORDER, ORDER,
};
use super::objects::ingress;
use super::store;

const KEPT: &str = "kept.example.com";
/// In seconds: a week, which is the longest period of a real rate limit, and a margin.
const LONGEST_DELAY: u64 = 8 * 24 * 3600;

/// Starts a CA that requires an external account, and has the controller log everything.
fn start(what: &str) -> Result<Option<Fixture>> {
    let external_account = Some(("account-1".to_owned(), "n4Qw7Zk2-Vt8sXb1LrYc0pHj6uMe_3GaDf9TiKo5NyU".to_owned()));
    let pebble = PebbleOptions { external_account, ..PebbleOptions::default() };
    Fixture::start(what, &Options { pebble, intercept: true, log: Some("trace"), ..Options::default() })
}

#[test]
fn a_faulty_ca_only_delays_certificates_and_the_delay_survives_a_restart() -> Result<()> {
    let Some(mut fixture) = start("a faulty ACME CA")? else { return Ok(()) };
    fixture.interceptor.inject(ANY, Fault::Close);
    fixture.run_controllers("--acme-retry-delay 1s")?;
    the_first_order_waits_for_the_ca(&fixture).context("the CA is down")?;
    garbage_is_reported_and_retried(&fixture)?;
    a_short_retry_after_is_obeyed(&fixture).context("a short Retry-After")?;
    an_absurd_retry_after_is_bounded(&fixture).context("an absurd Retry-After")?;
    delays_survive_a_restart(&mut fixture).context("a restart")?;
    fixture.finish()
}

/// Shows a failed order or authorization as a CA does that retries the validation (RFC 8555, section 8.2).
fn still_processing(body: &str) -> String {
    let mut object: Value = serde_json::from_str(body).unwrap_or_default();
    if object["status"] != "invalid" {
        return body.to_owned();
    }

    object["status"] = "pending".into();
    object["error"] = Value::Null;
    for challenge in object["challenges"].as_array_mut().into_iter().flatten() {
        challenge["status"] = "processing".into();
    }
    object.to_string()
}

fn still_processing_without_a_reason(body: &str) -> String {
    still_processing(body).replace(r#""error":{"#, r#""hidden":{"#)
}

#[test]
fn a_validation_that_stays_in_processing_shows_its_cause_and_gets_a_new_order() -> Result<()> {
    let Some(mut fixture) = start("an ACME CA that retries validations")? else { return Ok(()) };
    fixture.run_controllers("--acme-retry-delay 1s")?;
    fixture.interceptor.inject(ORDER, Fault::RewriteAndPostpone(still_processing));

    let cases = [
        ("explained.example.com", Fault::Rewrite(still_processing), "connection refused"),
        ("silent.example.com", Fault::Rewrite(still_processing_without_a_reason), "check that the DNS records"),
    ];
    for (host, authorization, cause) in cases {
        fixture.interceptor.inject(AUTHORIZATION, authorization);
        fixture.pebble.resolve(host, [127, 0, 4, 99].into());
        fixture.apply(&[ingress(TEAM, host)])?;
        fixture.wait_state(TEAM, host, AcmeState::Failed, cause)?;

        fixture.pebble.resolve_round_robin(host, &PROXIES);
        fixture.wait_served(host)?;
    }
    fixture.finish()
}

fn respond(status: u16, body: &str) -> Fault {
    Fault::Respond { status, retry_after: None, body: body.to_owned() }
}

fn the_first_order_waits_for_the_ca(fixture: &Fixture) -> Result<()> {
    let interceptor = &fixture.interceptor;
    fixture.apply(&[ingress(TEAM, KEPT)])?;
    fixture.wait_state(TEAM, KEPT, AcmeState::Failed, "")?;
    interceptor.inject(DIRECTORY, respond(200, "<html>Sign in to use this network</html>"));
    interceptor.inject(NEW_ACCOUNT, respond(201, "[]"));
    interceptor.clear(ANY);
    for endpoint in [DIRECTORY, NEW_ACCOUNT] {
        fixture.until(&format!("a request for {endpoint}"), || Ok(interceptor.injected(endpoint) > 0))?;
        interceptor.clear(endpoint);
    }
    fixture.wait_served(KEPT)
}

fn garbage_is_reported_and_retried(fixture: &Fixture) -> Result<()> {
    let faults = [
        ("closed", ANY, Fault::Close),
        ("html", NEW_ORDER, respond(502, "<html>\u{1b}[2JBad Gateway\0</html>")),
        ("endless", NEW_ORDER, Fault::EndlessBody),
        ("long-error", NEW_ORDER, Fault::problem(400, "malformed", &"ü\n".repeat(10_000), Some("-1"))),
        ("bad-token", AUTHORIZATION, Fault::Rewrite(|body| body.replace(r#""token": ""#, r#""token": "../ \r\n"#))),
        ("truncated", FINALIZE, Fault::Rewrite(|body| body[..body.len() / 2].to_owned())),
        ("no-chain", CERTIFICATE, respond(200, "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")),
        ("other-key", CERTIFICATE, respond(200, &Pair::new("other-key.example.com")?.certificate)),
    ];
    for (name, endpoint, fault) in faults {
        let host = format!("{name}.example.com");
        fixture.interceptor.inject(endpoint, fault);
        if endpoint == FINALIZE {
            // The CA has finalized the order, so a retry would succeed before the failure is reported.
            fixture.interceptor.inject(CERTIFICATE, respond(502, "Bad Gateway"));
        }
        fixture.apply(&[ingress(TEAM, &host)])?;
        let record =
            fixture.wait_record(&host, "a failure", |record| record.error.is_some() || record.chain.is_some())?;
        ensure!(record.chain.is_none(), "garbage was stored: {record:?}");
        fixture.wait_event(TEAM, &host, "Warning CertificateFailed", "")?;
        fixture.wait_served(KEPT)?;
        fixture.until(&format!("the fault {name} is injected"), || Ok(fixture.interceptor.injected(endpoint) > 0))?;
        for endpoint in [endpoint, CERTIFICATE] {
            fixture.interceptor.clear(endpoint);
        }
        fixture.wait_served(&host)?;
    }
    Ok(())
}

/// Rate-limits the first order for `host`, and returns when that happened and when the next attempt is planned.
fn rate_limit(fixture: &Fixture, host: &str, retry_after: &'static str) -> Result<(u64, u64)> {
    let began = UNIX_EPOCH.elapsed()?.as_secs();
    fixture.interceptor.inject(NEW_ORDER, Fault::problem(429, "rateLimited", "too many orders", Some(retry_after)));
    fixture.apply(&[ingress(TEAM, host)])?;
    let record = fixture.wait_record(host, "a failure", |record| record.error.is_some())?;
    fixture.interceptor.clear(NEW_ORDER);
    Ok((began, record.retry_at))
}

fn a_short_retry_after_is_obeyed(fixture: &Fixture) -> Result<()> {
    let (host, before) = ("patient.example.com", fixture.interceptor.requests(NEW_ORDER).len());
    rate_limit(fixture, host, "5")?;
    fixture.wait_served(host)?;
    let requests = &fixture.interceptor.requests(NEW_ORDER)[before..];
    let waited = requests.get(1).context("no second order")?.duration_since(requests[0])?;
    ensure!(waited >= Duration::from_secs(5), "retried after {waited:?}");
    Ok(())
}

fn an_absurd_retry_after_is_bounded(fixture: &Fixture) -> Result<()> {
    for (name, value) in [("overflow", "18446744073709551615"), ("far-future", "Fri, 31 Dec 9999 23:59:59 GMT")] {
        let host = format!("{name}.example.com");
        let (_, retry_at) = rate_limit(fixture, &host, value)?;
        ensure!(
            retry_at <= UNIX_EPOCH.elapsed()?.as_secs() + LONGEST_DELAY,
            "{value}: the next attempt is at {retry_at}"
        );
        // An operator who does not want to wait deletes the Secret.
        let record = fixture.store.get(TEAM, &host).context("no Secret")?;
        fixture.delete(store::NAMESPACE, &format!("secret/{}", record.name))?;
        fixture.wait_served(&host)?;
    }
    Ok(())
}

fn delays_survive_a_restart(fixture: &mut Fixture) -> Result<()> {
    let (flags, limited, invalid) = ("--acme-retry-delay 10m", "limited.example.com", "invalid.example.com");
    let (began, retry_at) = rate_limit(fixture, limited, "3600")?;
    ensure!(retry_at >= began + 3600, "the next attempt is after {} s", retry_at - began);
    fixture.run_controllers(flags)?;
    fixture.pebble.resolve(invalid, [127, 0, 4, 99].into());
    fixture.apply(&[ingress(TEAM, invalid)])?;
    fixture.wait_record(invalid, "a failure", |record| record.error.is_some())?;
    let records = |fixture: &Fixture| [limited, invalid].map(|host| fixture.store.get(TEAM, host));
    let (before, orders) = (records(fixture), fixture.pebble.counts().orders);

    fixture.run_controllers(flags)?;
    // The new leader has considered both hosts by the time that it has served a third.
    fixture.obtain(TEAM, "after-restart.example.com")?;
    ensure!(fixture.pebble.counts().orders == orders + 1, "a delay was forgotten\n{}", fixture.logs());
    ensure!(records(fixture) == before, "{before:?} became {:?}", records(fixture));
    fixture.wait_state(TEAM, limited, AcmeState::Failed, "too many orders")?;
    fixture.wait_state(TEAM, invalid, AcmeState::Failed, "connection refused")
}
