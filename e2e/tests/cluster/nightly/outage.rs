//! With the chart's defaults, losing the controller, a proxy or an endpoint must not take an application down.

use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::outage::Installation;
use e2e::outage::scenarios::{self, LIVE, Outcome, Scenario};

/// The earliest that a Lease of 15 s, renewed every 2 s, can expire after a fault. This tells a takeover from an
/// expiration; `cargo xtask bench outage` measures its speed.
const LEASE_EXPIRES: Duration = Duration::from_secs(13);

fn check(installation: &Installation, scenario: &Scenario) -> Result<()> {
    let (name, Outcome { times, report }) = (scenario.name, scenario.run(installation)?);
    eprintln!("{name}: {times:.1?}, {report}");
    ensure!(report.failed.len() <= scenario.allowed_failures, "{name}: requests failed: {:#?}", report.failed);
    let waited = times.iter().any(|(what, time)| *what == LIVE && *time >= LEASE_EXPIRES);
    ensure!(!waited, "{name}: changes waited for the Lease to expire: {times:?}");
    Ok(())
}

mod serial {
    use super::{Installation, Result, check, ensure, scenarios};

    #[test]
    fn an_application_survives_the_loss_of_controllers_proxies_and_endpoints() -> Result<()> {
        let Some(installation) = Installation::start("faults with the chart's defaults")? else { return Ok(()) };
        let mut errors = Vec::from_iter(scenarios::check_zones(&installation).err());
        for scenario in &scenarios::ALL {
            if let Err(error) = check(&installation, scenario) {
                eprintln!("{error:#}\n{}", installation.release.logs());
                errors.push(error);
            }
        }
        ensure!(errors.is_empty(), "{}", errors.iter().map(|error| format!("{error:#}\n")).collect::<String>());
        Ok(())
    }
}
