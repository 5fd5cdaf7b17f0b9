//! What is said to be live is live, and who is stuck is named: twenty real proxies and two controllers with the rights of the chart, at a
//! real API server.

mod claims;
mod scene;
mod stuck;
mod world;

use anyhow::{Context, Result};

#[test]
fn stuck_proxies_are_named_and_no_claim_of_live_is_false() -> Result<()> {
    let Some(mut scene) = scene::Scene::start("what status, why and wait say of twenty proxies")? else {
        return Ok(());
    };
    stuck::are_named_everywhere(&mut scene).with_context(|| scene.said())?;
    claims::are_true(&mut scene).with_context(|| scene.said())
}
