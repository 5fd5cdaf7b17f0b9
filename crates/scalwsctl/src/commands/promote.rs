//! `scalwsctl rollout promote` releases a fleet's new settings without waiting for their trial.

use anyhow::{Result, ensure};
use http::Method;
use status::RolloutState;

use crate::cli::PromoteArguments;
use crate::client::{Controller, Target, with_timeout};
use crate::exit_code::{FAILED, SUCCESS, USAGE};
use crate::output::{print_error, print_out, sanitize};

pub(super) async fn run(target: &Target, arguments: &PromoteArguments) -> Result<u8> {
    let mut controller = Controller::announced(target.clone());
    let mut fleets = controller.with_retries(Controller::overview).await?.fleets;
    let wanted = arguments.fleet.clone();
    if let Some(wanted) = &wanted {
        fleets.retain(|fleet| fleet.name == *wanted);
        ensure!(!fleets.is_empty(), "fleet {wanted} does not exist");
    }
    fleets.retain(|fleet| fleet.rollout.as_ref().is_some_and(|rollout| rollout.state != RolloutState::Complete));
    if fleets.len() > 1 {
        let names: Vec<_> = fleets.iter().map(|fleet| sanitize(&fleet.name)).collect();
        print_error(&format!("select one fleet with --fleet: {}", names.join(", ")));
        return Ok(USAGE);
    }
    let fleet = fleets.pop();
    let name = wanted.or_else(|| Some(fleet.as_ref()?.name.clone()));
    let path = format!("/v1/promote{}", name.map(|name| format!("?fleet={name}")).unwrap_or_default());
    // Never retry: the ProxyFleet may have changed again.
    let response = with_timeout("the controller", controller.send(Method::POST, &path, Vec::new())).await?;
    let promoted: Vec<String> = response.success()?.read()?;
    match fleet.and_then(|fleet| fleet.rollout) {
        _ if !promoted.is_empty() => print_out(&format!("promoted the settings of {}", sanitize(&promoted.join(", ")))),
        Some(rollout) if rollout.state == RolloutState::Rejected => {
            print_error(&format!("invalid settings cannot be promoted: {}", sanitize(&rollout.message)));
            return Ok(FAILED);
        }
        _ => print_out("nothing to promote: no settings are being tried or were rolled back"),
    }
    Ok(SUCCESS)
}
