//! This test checks the reported status of twenty real proxies, using two controllers with the chart's RBAC rules.

mod apps;
mod claims;
mod fixture;
mod stuck;

use anyhow::{Context, Result};

#[test]
fn stuck_proxies_are_named_and_no_claim_of_live_is_false() -> Result<()> {
    let Some(mut fixture) = fixture::FleetFixture::start("the reported status of twenty proxies")? else {
        return Ok(());
    };
    stuck::are_named_everywhere(&mut fixture).with_context(|| fixture.logs())?;
    claims::are_true(&mut fixture).with_context(|| fixture.logs())
}
