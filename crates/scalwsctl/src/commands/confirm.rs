//! `scalwsctl confirm` resumes updates that the mass-deletion guard paused.

use anyhow::Result;
use http::Method;

use super::DONE;
use crate::client::{Controller, Target, within};
use crate::output::answer;

pub(super) async fn run(target: &Target) -> Result<u8> {
    let mut controller = Controller::announced(target.clone());
    if let Target::Cluster(_) = target {
        // A follower would accept the request but publish nothing.
        controller.patiently(Controller::overview).await?;
    }
    // Never retry: a new leader may have paused a different deletion.
    within("the controller", controller.send(Method::POST, "/v1/confirm", Vec::new())).await?.success()?;
    answer("confirmed: the current cluster state is published");
    Ok(DONE)
}
