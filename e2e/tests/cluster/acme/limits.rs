//! A stuck proxy, a second fleet and a namespace with many hosts must not waste or steal what the CA grants.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::acme::Counts;
use rustix::process::Signal;
use serde_json::json;
use status::AcmeState;

use super::fixture::{Fixture, Options, TEAM};
use super::fleet;
use super::objects::{ingress, namespace};

const GRACE_PERIOD: Duration = Duration::from_secs(5);

#[test]
fn orders_respect_stuck_proxies_caps_and_fleets_and_unused_certificates_are_deleted() -> Result<()> {
    let Some(mut fixture) = Fixture::start("ACME limits", &Options::default())? else { return Ok(()) };
    fixture.proxies.extend(fleet::start(&fixture.environment, "edge", &[Ipv4Addr::new(127, 0, 5, 1)], 1)?);
    let flags = format!("--acme-orders-per-hour 2 --acme-cleanup-after {}s", GRACE_PERIOD.as_secs());
    fixture.run_controllers(&flags)?;

    a_stuck_proxy_is_named_and_spends_no_attempt(&fixture).context("a stuck proxy")?;
    orders_are_capped_per_namespace(&mut fixture, &flags).context("the cap")?;
    only_the_fleet_that_dns_points_to_gets_the_certificate(&fixture).context("two fleets")?;
    an_unused_certificate_is_deleted_after_the_grace_period(&fixture).context("cleanup")?;
    fixture.finish()
}

fn a_stuck_proxy_is_named_and_spends_no_attempt(fixture: &Fixture) -> Result<()> {
    let (host, stuck) = ("stuck.example.com", &fixture.proxies[1]);
    stuck.signal(Signal::STOP)?;
    let stalled = (|| {
        fixture.apply(&[ingress(TEAM, host)])?;
        fixture.wait_state(TEAM, host, AcmeState::Stalled, &stuck.name)?;
        fixture.wait_event(TEAM, host, "Warning CertificateStalled", &stuck.name)?;
        ensure!(fixture.pebble.counts().validations == 0, "{}", fixture.logs());
        fixture.wait_record(host, "no failure", |record| record.error.is_none())
    })();
    // A stopped worker would outlive a failed test.
    stuck.signal(Signal::CONT)?;
    stalled?;
    fixture.wait_served(host)?;
    let expected = Counts { accounts: 1, orders: 1, validations: 1, failed_validations: 0, certificates: 1 };
    ensure!(fixture.pebble.counts() == expected, "{}", fixture.logs());
    Ok(())
}

fn orders_are_capped_per_namespace(fixture: &mut Fixture, flags: &str) -> Result<()> {
    let (before, hosts) = (fixture.pebble.counts(), ["a", "b", "c", "d"].map(|name| format!("{name}.example.com")));
    fixture.apply(&namespace("greedy"))?;
    fixture.apply(&hosts.each_ref().map(|host| ingress("greedy", host)))?;
    let mut waiting = hosts.to_vec();
    fixture.until("two hosts have a certificate", || {
        waiting.retain(|host| fixture.store.get("greedy", host).is_none_or(|record| record.chain.is_none()));
        Ok(waiting.len() <= 2)
    })?;
    // A restart does not reset the cap, and another namespace is not affected.
    fixture.run_controllers(flags)?;
    fixture.obtain(TEAM, "shared.example.com")?;
    ensure!(fixture.pebble.counts().orders == before.orders + 3, "{}", fixture.logs());
    waiting.iter().try_for_each(|host| fixture.wait_state("greedy", host, AcmeState::Waiting, "cap of 2 orders"))
}

/// The first fleet's account holds a valid authorization for the host, which the CA could reuse.
fn only_the_fleet_that_dns_points_to_gets_the_certificate(fixture: &Fixture) -> Result<()> {
    let (host, before) = ("shared.example.com", fixture.pebble.counts());
    fixture.apply(&namespace("intruder"))?;
    // Ownership is per fleet, so this namespace owns the host in the second one.
    let mut other = ingress("intruder", host);
    other["spec"]["ingressClassName"] = json!("edge");
    fixture.apply(&[other])?;
    fixture.wait_state("intruder", host, AcmeState::Failed, "did not match this challenge")?;
    let after = fixture.pebble.counts();
    ensure!(after.accounts == 2 && after.certificates == before.certificates, "{}", fixture.logs());
    let edge = fixture.proxies.last().context("no proxies")?;
    let error = fixture.https(edge, host, fixture.pebble.root()).err().context("the certificate crossed fleets")?;
    eprintln!("the second fleet: {error:#}");
    fixture.wait_served(host)
}

fn an_unused_certificate_is_deleted_after_the_grace_period(fixture: &Fixture) -> Result<()> {
    let (host, began) = ("stuck.example.com", Instant::now());
    fixture.wait_record(host, "a certificate", |record| record.chain.is_some())?;
    fixture.delete(TEAM, &format!("ingress/{host}"))?;
    fixture.until("the Secret is deleted", || Ok(fixture.store.get(TEAM, host).is_none()))?;
    // Stored times are whole seconds.
    ensure!(began.elapsed() + Duration::from_secs(1) >= GRACE_PERIOD, "deleted after {:?}", began.elapsed());
    ensure!(fixture.store.get(TEAM, "shared.example.com").is_some(), "a certificate in use was deleted");
    fixture.wait_served("shared.example.com")
}
