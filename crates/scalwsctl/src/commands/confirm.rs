//! `scalwsctl confirm` resumes updates that the mass-deletion guard paused.

use anyhow::Result;
use http::Method;

use crate::client::{Controller, Target, with_timeout};
use crate::exit_code::SUCCESS;
use crate::output::print_out;

pub(super) async fn run(target: &Target) -> Result<u8> {
    let mut controller = Controller::announced(target.clone());
    if let Target::Cluster(_) = target {
        // A follower would accept the request but publish nothing.
        controller.with_retries(Controller::overview).await?;
    }
    // Never retry: a new leader may have paused a different deletion.
    with_timeout("the controller", controller.send(Method::POST, "/v1/confirm", Vec::new())).await?.success()?;
    print_out("deletion confirmed; updates resumed");
    Ok(SUCCESS)
}
