//! `scalwsctl confirm`: publishes a world that the shrink guard holds.

use anyhow::Result;
use http::Method;

use super::DONE;
use crate::client::{Controller, Target, within};
use crate::output::answer;

pub(super) async fn run(target: &Target) -> Result<u8> {
    let mut controller = Controller::announced(target.clone());
    if let Target::Cluster(_) = target {
        // A follower would say yes too, and publish nothing.
        controller.patiently(Controller::overview).await?;
    }
    // Once only: the next leader may hold another world than the one that was meant.
    within("the controller", controller.send(Method::POST, "/v1/confirm", Vec::new())).await?.success()?;
    answer("confirmed: the world as it is now is published");
    Ok(DONE)
}
