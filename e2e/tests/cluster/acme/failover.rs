//! A new leader resumes an open order, whichever message its predecessor lost.

use anyhow::{Result, ensure};

use super::fixture::{Fixture, Options, TEAM};
use super::interceptor::Fault::{self, HoldRequest, HoldResponse};
use super::interceptor::endpoint::{AUTHORIZATION, CERTIFICATE, CHALLENGE, FINALIZE, NEW_ACCOUNT, NEW_ORDER, ORDER};
use super::objects::ingress;

const HOST: &str = "shop.example.com";

/// A request that changes the CA's state is lost once before and once after it takes effect.
const STEPS: [(&str, Fault); 11] = [
    (NEW_ACCOUNT, HoldRequest),
    (NEW_ACCOUNT, HoldResponse),
    (NEW_ORDER, HoldRequest),
    (NEW_ORDER, HoldResponse),
    (AUTHORIZATION, HoldResponse),
    (CHALLENGE, HoldRequest),
    (CHALLENGE, HoldResponse),
    (FINALIZE, HoldRequest),
    (FINALIZE, HoldResponse),
    (ORDER, HoldResponse),
    (CERTIFICATE, HoldResponse),
];

#[test]
fn one_certificate_is_issued_although_the_leader_is_killed_at_each_step() -> Result<()> {
    let options = Options { intercept: true, failover: true, ..Options::default() };
    let Some(mut fixture) = Fixture::start("ACME failover", &options)? else { return Ok(()) };
    fixture.run_controllers("")?;
    let (interceptor, mut orders) = (fixture.interceptor.clone(), 0);
    interceptor.inject(STEPS[0].0, STEPS[0].1.clone());
    fixture.apply(&[ingress(TEAM, HOST)])?;
    for (number, (endpoint, fault)) in STEPS.iter().enumerate() {
        fixture.until(&format!("{fault:?} at {endpoint}"), || Ok(interceptor.injected(endpoint) > 0))?;
        eprintln!("killing the leader after {fault:?} at {endpoint}: {:?}", fixture.pebble.counts());
        if *endpoint == AUTHORIZATION {
            orders = fixture.pebble.counts().orders;
        }
        let leader = fixture.leader()?;
        // The next fault must be in place before the next leader starts.
        if let Some((next, fault)) = STEPS.get(number + 1) {
            interceptor.inject(next, fault.clone());
        }
        if STEPS.get(number + 1).is_none_or(|(next, _)| next != endpoint) {
            interceptor.clear(endpoint);
        }
        fixture.controllers[leader].kill()?;
        fixture.controllers[leader].start_again()?;
    }
    fixture.wait_served(HOST)?;
    let counts = fixture.pebble.counts();
    ensure!(counts.certificates == 1 && counts.validations == 1, "{}", fixture.logs());
    // The order whose response was lost cannot be resumed. A stored one must be.
    ensure!(counts.orders == orders, "an open order was not resumed\n{}", fixture.logs());
    fixture.finish()
}
