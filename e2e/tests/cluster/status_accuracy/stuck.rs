//! Every status interface must list exactly the stuck proxies, even after a failover.

use std::time::Instant;

use anyhow::{Result, ensure};
use status::{AgentState, WaitResponse, Why};
use testkit::until;

use crate::status_accuracy::apps::{self, SECURE};
use crate::status_accuracy::fixture::{FAULTS, Fault, FleetFixture, PROXIES, ProxyPod, TIMEOUT};

/// Waits until every interface lists exactly these proxies, and returns how long each took.
fn named(fixture: &FleetFixture, stuck: &[(&ProxyPod, AgentState)]) -> Result<String> {
    let (began, mut times) = (Instant::now(), Vec::new());
    let mut wait = |place: &str, holds: &dyn Fn() -> Result<bool>| {
        until(TIMEOUT, &format!("{place} names the stuck proxies"), holds)?;
        times.push(format!("{place} {:.1} s", began.elapsed().as_secs_f64()));
        anyhow::Ok(())
    };
    wait("page", &|| {
        Ok(fixture.stuck()?.into_iter().eq(stuck.iter().map(|(proxy, state)| (proxy.name.clone(), *state))))
    })?;
    wait("why", &|| {
        let why: Why = fixture.scalwsctl_json(&["why", SECURE])?;
        let others = why.agents.iter().filter(|at| !at.live && !at.why.is_empty()).map(|at| (&at.agent, &at.node));
        Ok(!why.live
            && why.agents.len() == PROXIES
            && others.eq(stuck.iter().map(|(proxy, _)| (&proxy.name, &proxy.node))))
    })?;
    wait("metrics", &|| {
        let count = |labels: &str| fixture.leader()?.metric("scalws_controller_agent_stuck", labels);
        let named = stuck.iter().map(|(proxy, _)| count(&format!("agent=\"{}\"", proxy.name))).sum::<Result<f64>>()?;
        Ok(named == stuck.len() as f64 && count("")? == named)
    })?;
    wait("kubectl get proxyfleets", &|| {
        let each = "--output=jsonpath={range .status.stuckAgents[*]}{.name} {.node} {.state};{end}";
        let listed = fixture.kubectl(&["get", "proxyfleet/default", each])?;
        let is_listed = |(proxy, state): &(&ProxyPod, AgentState)| {
            listed.contains(&format!("{} {} {};", proxy.name, proxy.node, state.as_str()))
        };
        let is_exact = listed.matches(';').count() == stuck.len() && stuck.iter().all(is_listed);
        Ok(is_exact && fixture.kubectl(&["get", "proxyfleets"])?.contains(&stuck[0].0.name))
    })?;
    Ok(times.join(", "))
}

fn begin(fixture: &FleetFixture, number: usize, fault: Fault) -> Result<()> {
    fixture.proxies[number].set_fault(fault, true)?;
    if fault == Fault::Refusing { apps::rotate(&fixture.plane) } else { Ok(()) }
}

pub(crate) fn are_named_everywhere(fixture: &mut FleetFixture) -> Result<()> {
    use AgentState::{Absent, Lagging, NotLive, Refused};
    for (number, (fault, state)) in FAULTS.into_iter().zip([Absent, Absent, NotLive, Refused]).enumerate() {
        begin(fixture, number, fault)?;
        eprintln!("{fault:?}, with a heartbeat of 1 s: {}", named(fixture, &[(&fixture.proxies[number], state)])?);
        fixture.proxies[number].set_fault(fault, false)?;
        fixture.all_are_current()?;
    }

    FAULTS.into_iter().enumerate().try_for_each(|(number, fault)| begin(fixture, number, fault))?;
    fixture.fail_over()?;
    let stuck: Vec<_> = fixture.proxies.iter().zip([Absent, Absent, Lagging, Refused]).collect();
    eprintln!("all four, from the start of a new leader: {}", named(fixture, &stuck)?);
    let response: WaitResponse = fixture.scalwsctl_json(&["wait", "--timeout", "3s"])?;
    ensure!(
        !response.live && response.lagging.iter().any(|one| one.agent == stuck[0].0.name),
        "it still gets traffic: {response:?}"
    );

    // A failed node must not block every rollout until its pods are evicted.
    FAULTS
        .into_iter()
        .enumerate()
        .skip(1)
        .try_for_each(|(number, fault)| fixture.proxies[number].set_fault(fault, false))?;
    let lost = &fixture.proxies[0];
    fixture.set_ready(&lost.name, "False")?;
    let response: WaitResponse = fixture.scalwsctl_json(&["wait", "--timeout", "120s"])?;
    ensure!(response.live && response.left_out == [lost.name.as_str()], "no Service leads to it: {response:?}");
    fixture.set_ready(&lost.name, "True")?;
    lost.set_fault(FAULTS[0], false)?;
    fixture.all_are_current()
}
