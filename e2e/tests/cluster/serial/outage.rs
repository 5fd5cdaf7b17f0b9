//! With the chart's defaults, losing the controller, a proxy or an endpoint must not take an application down.

use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::outage::Installation;
use e2e::outage::scenarios::{self, LIVE, Outcome, Scenario};
use testkit::nightly;

/// The earliest that a Lease of 15 s, renewed every 2 s, can expire after a fault. This tells a takeover from an
/// expiration; `cargo xtask bench outage` measures its speed.
const LEASE_EXPIRES: Duration = Duration::from_secs(13);
/// The scenarios that run on every change. The others vary these, and run in the nightly tier.
const ON_EVERY_CHANGE: [&str; 4] = ["leader-frozen", "no-controller-rollout", "hostile-neighbor", "proxy-frozen"];

fn check(installation: &Installation, scenario: &Scenario) -> Result<()> {
    let (name, Outcome { times, report }) = (scenario.name, scenario.run(installation)?);
    eprintln!("{name}: {times:.1?}, {report}");
    ensure!(report.failed.len() <= scenario.allowed_failures, "{name}: requests failed: {:#?}", report.failed);
    let waited = times.iter().any(|(what, time)| *what == LIVE && *time >= LEASE_EXPIRES);
    ensure!(!waited, "{name}: changes waited for the Lease to expire: {times:?}");
    Ok(())
}

#[test]
fn an_application_survives_the_loss_of_controllers_proxies_and_endpoints() -> Result<()> {
    let Some(installation) = Installation::start("faults with the chart's defaults")? else { return Ok(()) };
    let mut errors = Vec::from_iter(scenarios::check_zones(&installation).err());
    let selected = scenarios::ALL.iter().filter(|scenario| nightly() || ON_EVERY_CHANGE.contains(&scenario.name));
    ensure!(selected.clone().count() >= ON_EVERY_CHANGE.len(), "ON_EVERY_CHANGE names an unknown scenario");
    for scenario in selected {
        if let Err(error) = check(&installation, scenario) {
            eprintln!("{error:#}\n{}", installation.release.logs());
            errors.push(error);
        }
    }
    ensure!(errors.is_empty(), "{}", errors.iter().map(|error| format!("{error:#}\n")).collect::<String>());
    Ok(())
}
