//! Many hosts at once must not make the controller request validation before the proxies are ready for it.

use anyhow::{Result, ensure};
use e2e::acme::Counts;

use super::fixture::{Fixture, Options, TEAM};
use super::objects::ingress;

const HOSTS: usize = 200;

#[test]
fn two_hundred_hosts_at_once_have_no_failed_validation() -> Result<()> {
    // The interceptor keeps concurrent orders from deadlocking Pebble.
    let options = Options { intercept: true, ..Options::default() };
    let Some(mut fixture) = Fixture::start("ACME for 200 hosts", &options)? else { return Ok(()) };
    let hosts: Vec<_> = (0..HOSTS).map(|number| format!("app-{number}.example.com")).collect();
    // The Ingresses exist first, so that all orders start together, while the agents are still connecting.
    fixture.apply(&hosts.iter().map(|host| ingress(TEAM, host)).collect::<Vec<_>>())?;
    fixture.run_controllers(&format!("--acme-orders-per-hour {HOSTS}"))?;
    for issued in (10..=HOSTS).step_by(10) {
        fixture.until(&format!("{issued} certificates are issued"), || {
            let counts = fixture.pebble.counts();
            ensure!(counts.failed_validations == 0, "a validation failed");
            Ok(counts.certificates >= issued)
        })?;
    }
    hosts.iter().try_for_each(|host| fixture.wait_served(host))?;
    let expected =
        Counts { accounts: 1, orders: HOSTS, validations: HOSTS, failed_validations: 0, certificates: HOSTS };
    ensure!(fixture.pebble.counts() == expected, "{}", fixture.logs());
    fixture.finish()
}
