//! What the chart needs from the API server's flow control and defaults on every platform.

use anyhow::{Result, ensure};
use serde_json::Value;

use super::fixture::Fixture;

const ACME: &str = "acme.directory=https://127.0.0.1:14000/directory,acme.acceptTerms=true";

#[test]
fn the_lease_has_the_priority_of_leader_elections_and_no_policy_changes_when_it_is_stored() -> Result<()> {
    let Some(mut fixture) = Fixture::start("flow control and defaults", Vec::new())? else { return Ok(()) };
    fixture.install(&["--set", ACME])?;

    let series = "apiserver_flowcontrol_dispatched_requests_total\
        {flow_schema=\"scalws-system-scalws-leader-election\",priority_level=\"leader-election\"}";
    fixture.until("a request of the controller has the level leader-election", || {
        Ok(fixture.kubectl("get --raw=/metrics")?.contains(series))
    })?;

    // A GitOps tool reports a difference in an atomic field as out of sync.
    let mut policies = serde_saphyr::from_multiple::<Value>(&fixture.helm(&["get", "manifest", "scalws"])?)?;
    policies.retain(|object| object["kind"] == "ValidatingAdmissionPolicy");
    ensure!(policies.len() == 4, "the release has {} policies", policies.len());
    for policy in policies {
        let name = policy["metadata"]["name"].as_str().unwrap_or_default();
        let stored = fixture.get("validatingadmissionpolicy", "default", name)?;
        ensure!(stored["spec"] == policy["spec"], "{name} has the constraints {}", stored["spec"]["matchConstraints"]);
    }
    Ok(())
}
