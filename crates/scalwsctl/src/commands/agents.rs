//! `scalwsctl agents` lists the agents of each fleet, unhealthy ones first.

use std::time::Duration;

use anyhow::{Result, ensure};
use status::{AgentState, AgentStatus, FleetStatus};

use crate::cli::AgentsArguments;
use crate::client::{Controller, Target};
use crate::exit_code::SUCCESS;
use crate::output::columns::{self, Cell, cell, styled};
use crate::output::{Paint, format_duration, sanitize, show};

pub(super) async fn run(target: &Target, arguments: &AgentsArguments) -> Result<u8> {
    let mut fleets = Controller::announced(target.clone()).with_retries(Controller::overview).await?.fleets;
    let all = fleets.iter().map(|fleet| fleet.name.as_str()).collect::<Vec<_>>().join(", ");
    fleets.retain(|fleet| {
        arguments.namespaces.covers(&fleet.name) && arguments.fleet.as_ref().is_none_or(|only| *only == fleet.name)
    });
    ensure!(!fleets.is_empty(), "no such fleet; available fleets: {all}");
    if let Some(node) = &arguments.node {
        for fleet in fleets.iter_mut() {
            fleet.agents.retain(|agent| agent.node == *node);
        }
        fleets.retain(|fleet| !fleet.agents.is_empty());
        ensure!(!fleets.is_empty(), "no proxy found on node {node}");
    }
    show(arguments.output, &fleets, |wide, paint| {
        fleets.iter().map(|fleet| render(fleet, true, wide, paint) + "\n").collect()
    })?;
    Ok(SUCCESS)
}

/// Summarizes the number of agents in each state.
pub(super) fn state_counts(fleet: &FleetStatus) -> String {
    let counts = AgentState::ALL.into_iter().filter_map(|state| {
        let count = fleet.agents.iter().filter(|agent| agent.state == state).count();
        (count > 0).then(|| format!("{count} {}", state.as_str()))
    });
    if fleet.agents.is_empty() { "no agent".to_owned() } else { counts.collect::<Vec<_>>().join(", ") }
}

pub(super) fn is_healthy(fleet: &FleetStatus) -> bool {
    !fleet.agents.is_empty() && fleet.agents.iter().all(|agent| agent.state == AgentState::Current)
}

pub(super) fn state_cell(state: AgentState) -> Cell {
    match state {
        AgentState::Current => styled(state.as_str(), Paint::good),
        AgentState::Lagging | AgentState::NotLive => styled(state.as_str(), Paint::warn),
        AgentState::Outdated | AgentState::Absent | AgentState::Refused => styled(state.as_str(), Paint::bad),
    }
}

/// Returns a line about the Service fallback if a pod is absent. `agents` yields states and nodes.
pub(super) fn fallback_note<'a>(mut agents: impl Iterator<Item = (AgentState, &'a String)>) -> &'static str {
    // Only a pod has a node, and can reach cluster IPs.
    if agents.any(|(state, node)| state == AgentState::Absent && !node.is_empty()) {
        "An absent proxy gets no endpoint updates and falls back to cluster IPs, unless that is disabled.\n"
    } else {
        ""
    }
}

/// Formats microseconds, or returns an empty string for `None`.
pub(super) fn micros(time: Option<u64>) -> String {
    time.map(|time| format_duration(Duration::from_micros(time))).unwrap_or_default()
}

/// Renders a fleet. Truncates the agent list unless `all` is set.
pub(super) fn render(fleet: &FleetStatus, all: bool, wide: bool, paint: Paint) -> String {
    let counts = if is_healthy(fleet) { paint.good(&state_counts(fleet)) } else { paint.bad(&state_counts(fleet)) };
    let head =
        format!("{} {}, generation {}: {counts}\n", paint.strong("FLEET"), sanitize(&fleet.name), fleet.generation);
    let mut agents: Vec<&AgentStatus> = fleet.agents.iter().collect();
    agents.sort_by_key(|agent| agent.state);
    let rest = columns::truncate(&mut agents, all, |agent| agent.state == AgentState::Current);
    let row = |agent: &&AgentStatus| {
        [
            cell(&agent.name),
            cell(&agent.node),
            state_cell(agent.state),
            cell(&agent.applied.to_string()),
            cell(&micros(agent.lag_us)),
            cell(&micros(agent.behind_us)),
            cell(if wide { &agent.scalwsd } else { "" }),
            cell(&agent.why),
        ]
    };
    let titles = ["AGENT", "NODE", "STATE", "APPLIED", "LAG", "BEHIND", "SCALWSD", "WHY"];
    let mut out = head + &columns::render(titles, &agents.iter().map(row).collect::<Vec<_>>(), paint) + &rest;
    out += fallback_note(fleet.agents.iter().map(|agent| (agent.state, &agent.node)));
    let mut refusals = agents.iter().flat_map(|agent| agent.refused.iter().map(|one| (&agent.name, one))).collect();
    let rest = columns::truncate(&mut refusals, wide, |_| false);
    for (agent, refused) in refusals {
        let what = if refused.resource == "*" { "the generation" } else { &status::display_name(&refused.resource) };
        let of = if refused.objects.is_empty() { String::new() } else { format!(" of {}", refused.objects.join(", ")) };
        out += &sanitize(&format!("{agent} cannot use {what}{of}: {} ({})", refused.message, refused.code));
        out.push('\n');
    }
    out + &rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_service_fallback_is_mentioned_only_for_an_absent_pod() {
        let mentions = |state, node: &str| {
            let agents = vec![AgentStatus { state, node: node.to_owned(), ..AgentStatus::default() }];
            render(&FleetStatus { agents, ..FleetStatus::default() }, true, false, Paint::plain())
                .contains("cluster IPs")
        };
        assert!(mentions(AgentState::Absent, "node-1"));
        assert!(!mentions(AgentState::Absent, "") && !mentions(AgentState::Lagging, "node-1"));
    }
}
