//! Computes the agent state shown by the status API, the metrics and the status page.

use status::{AgentState, NotLiveReason};
use translate::FleetName;

use super::agents::resource_failed;
use crate::report::{Agent, FleetReport, Rejection, Report};
use crate::telemetry::timeline::Lane;

/// How long an agent may take to acknowledge a publication or a heartbeat and still be current.
pub(super) const GRACE_US: u64 = 1_000_000;
/// How long a disconnected agent without a known pod stays in the report.
const ABSENT_RETENTION_US: u64 = 3_600_000_000;

impl Agent {
    /// Returns whether a wait includes this agent. Without a stream or a ready pod, no Service routes to it.
    pub fn is_awaited(&self) -> bool {
        self.connected || self.pod.as_ref().is_some_and(|pod| pod.ready)
    }

    /// Returns whether the proxy receives traffic: its pod is ready or, without a known pod, it is connected.
    pub(in crate::report) fn is_ready(&self) -> bool {
        self.pod.as_ref().map_or(self.connected, |pod| pod.ready)
    }

    /// Returns whether the proxy receives traffic and is not known to be down.
    pub(in crate::report) fn is_serving(&self) -> bool {
        self.is_ready() && !(self.connected && self.proxy_down)
    }

    /// Returns why the agent's last reported state cannot be relied on, if so.
    pub fn unavailable_reason(&self, now_us: u64) -> Option<NotLiveReason> {
        if self.outdated {
            Some(NotLiveReason::AgentOutdated)
        } else if !self.connected {
            Some(NotLiveReason::AgentDisconnected)
        } else if self.is_silent(now_us) {
            Some(NotLiveReason::AgentSilent)
        } else if self.proxy_down {
            Some(NotLiveReason::ProxyDown)
        } else {
            None
        }
    }

    fn is_silent(&self, now_us: u64) -> bool {
        self.heartbeat_us.is_some_and(|interval| now_us.saturating_sub(self.last_seen_us) > interval + GRACE_US)
    }
}

impl FleetReport {
    /// Returns the generation that the agent applied in the current epoch, or 0.
    pub(in crate::report) fn applied_by(&self, agent: &Agent) -> u64 {
        agent.applied.filter(|version| version.epoch == self.version.epoch).map_or(0, |version| version.generation)
    }

    /// Returns since when an agent has owed an ACK in a lane. A publication that does not count as its proxy's lag, such
    /// as the initial sync or a new epoch, is owed from Hello at the earliest.
    pub(super) fn pending_since_us(&self, agent: &Agent, lane: Lane) -> Option<u64> {
        if let Some(oldest) = self.lag.oldest_missing(agent, lane) {
            return Some(oldest.seen_us);
        }

        let published_us = match lane {
            Lane::Configuration => self.generations.reached(self.applied_by(agent) + 1),
            Lane::Members => self.member_versions.reached(agent.member_version + 1),
        };
        published_us.map(|published_us| published_us.max(agent.connected_us))
    }

    /// Returns the age of the agent's oldest unacknowledged publication.
    pub(in crate::report) fn behind_us(&self, agent: &Agent, now_us: u64) -> Option<u64> {
        let pending = Lane::ALL.into_iter().filter_map(|lane| self.pending_since_us(agent, lane));
        pending.min().map(|since| now_us.saturating_sub(since))
    }

    /// Returns the age in microseconds of a lane's oldest unacknowledged publication, or 0.
    pub fn oldest_unacknowledged_us(&self, lane: Lane, now_us: u64) -> u64 {
        let awaited = self.agents.values().filter(|agent| agent.is_awaited());
        awaited
            .filter_map(|agent| self.pending_since_us(agent, lane))
            .min()
            .map_or(0, |since| now_us.saturating_sub(since))
    }

    /// Returns the state of an agent.
    pub fn state_of(&self, agent: &Agent, now_us: u64) -> AgentState {
        if agent.outdated {
            AgentState::Outdated
        } else if !agent.connected || agent.is_silent(now_us) {
            AgentState::Absent
        } else if agent.refused.is_some() || !agent.refused_sets.is_empty() {
            AgentState::Refused
        } else if agent.applied.is_none() || self.behind_us(agent, now_us).is_some_and(|age| age > GRACE_US) {
            AgentState::Lagging
        } else if agent.proxy_down || !agent.not_live.is_empty() {
            AgentState::NotLive
        } else {
            AgentState::Current
        }
    }

    /// Returns why an agent is not current, if so.
    pub(in crate::report) fn stuck_reason(&self, agent: &Agent, now_us: u64) -> Option<NotLiveReason> {
        if let Some(reason) = agent.unavailable_reason(now_us) {
            return Some(reason);
        }
        if let Some(Rejection { code, message, .. }) = agent.refused.clone() {
            return Some(NotLiveReason::ConfigurationRejected { code, message });
        }
        if let Some((set, message)) = agent.refused_sets.first_key_value() {
            return Some(NotLiveReason::EndpointsRejected { set: set.clone(), message: message.clone() });
        }

        if self.state_of(agent, now_us) != AgentState::Lagging {
            agent.not_live.values().next().map(resource_failed)
        } else if agent.applied == Some(self.version) {
            Some(NotLiveReason::EndpointsOverdue)
        } else if self.is_trying {
            Some(NotLiveReason::WaitsForTrial)
        } else {
            Some(NotLiveReason::ConfigurationOverdue)
        }
    }

    /// Returns why an agent is not current, or "". The text contains no times, so it does not cause repeated status
    /// writes.
    pub(in crate::report) fn stuck_message(&self, agent: &Agent, now_us: u64) -> String {
        self.stuck_reason(agent, now_us).map(|reason| reason.to_string()).unwrap_or_default()
    }
}

impl Report {
    /// Returns whether a fleet is known to have no proxy that serves traffic.
    pub(in crate::report) fn is_down(&self, name: &FleetName, now_us: u64) -> bool {
        let is_serving = self.proxies.fleets.get(name).is_none_or(|fleet| fleet.agents.values().any(Agent::is_serving));
        !is_serving && self.count_proxies(name, now_us).1
    }

    /// Reevaluates all agents. Must be called periodically, because timeouts and lag produce no event.
    pub fn check_health(&mut self, now_us: u64) {
        self.proxies.edit_silently().checked_us = now_us;
        if !self.leads() {
            return;
        }
        self.check_history(now_us);
        let mut is_news = false;
        let super::ProxyReport { fleets, lag_history, .. } = self.proxies.edit_silently();
        for (fleet_name, fleet) in fleets {
            // A tenant controls the agents of a Gateway's fleet, and must not distort a figure of all fleets.
            if let Some(lag_us) = fleet.lag.take_longest_us()
                && fleet_name.gateway().is_none()
            {
                lag_history.record(now_us, lag_us);
            }

            let mut agents = std::mem::take(&mut fleet.agents);
            agents.retain(|name, agent| {
                fleet.lag.check(agent);
                let state = fleet.state_of(agent, now_us);
                let is_stuck = state != AgentState::Current;
                let is_expected = fleet.is_trying && state == AgentState::Lagging;
                if is_stuck && !is_expected && agent.last_health.0 == AgentState::Current {
                    let node = agent.node();
                    let why = fleet.stuck_message(agent, now_us);
                    tracing::warn!(
                        fleet = %fleet_name,
                        agent = name,
                        node,
                        state = state.as_str(),
                        why,
                        "agent is not current"
                    );
                } else if !is_stuck && agent.last_health.0 != state {
                    tracing::info!(fleet = %fleet_name, agent = name, node = agent.node(), "agent is current");
                }
                let last_health = (state, fleet.behind_us(agent, now_us).map_or(0, rounded_seconds));
                let stays = agent.connected
                    || agent.pod.is_some()
                    || now_us.saturating_sub(agent.last_seen_us) < ABSENT_RETENTION_US;
                is_news |= agent.last_health != last_health || !stays;
                agent.last_health = last_health;
                stays
            });
            fleet.agents = agents;
            // A trial delays changes on purpose, and a fleet without proxies has its own alert.
            let counted =
                fleet.agents.values().filter(|agent| agent.is_ready() && !agent.is_starting() && !fleet.is_trying);
            let applied = counted.map(|agent| (agent.applied.unwrap_or_default(), agent.member_version));
            fleet.lag.timeliness.check(applied, now_us);
        }
        let changed = self.proxies.fleets.iter().filter(|(name, fleet)| fleet.was_down != self.is_down(name, now_us));
        for name in changed.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            if let Some(fleet) = self.fleet_mut(&name) {
                fleet.was_down = !fleet.was_down;
            }
            self.status_targets.edit().mark_gateways_dirty(&name);
        }
        self.proxies.edit_if(is_news);
    }
}

/// Returns an age in seconds, rounded down to a power of two, so that a day of lag changes a status only 17 times.
pub(in crate::report) fn rounded_seconds(age_us: u64) -> u64 {
    (age_us / 1_000_000).checked_ilog2().map_or(0, |power| 1 << power)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proxy_api::Digest;
    use push::Version;
    use push::fleet::Published;
    use translate::FleetName;

    use super::*;
    use crate::report::{AgentEvent, ProxyPod};

    const SECOND: u64 = 1_000_000;
    const ROOT: Digest = Digest([0; 32]);

    fn fleet() -> FleetName {
        FleetName::new("scalws", "default")
    }

    fn publish(report: &mut Report, generation: u64, now_us: u64) {
        let version = Version::new(1, generation);
        let root = Digest::of(&generation.to_le_bytes());
        let published = Published { version, root, member_version: 0, member_root: ROOT, missing_secrets: Vec::new() };
        report.published(&fleet(), &published, now_us, BTreeSet::new());
    }

    fn applied(generation: u64) -> AgentEvent {
        AgentEvent::Applied { version: Version::new(1, generation), root: ROOT, not_live: Vec::new() }
    }

    /// Returns a report in which agent `a` has applied generation 1.
    fn current() -> Report {
        let mut report = Report::default();
        report.add_fleet(&fleet(), Version::new(1, 0));
        publish(&mut report, 1, 0);
        report.record(&fleet(), "a", 0, AgentEvent::Welcomed { session: 1 });
        report.record(&fleet(), "a", 0, applied(1));
        report.check_health(0);
        report
    }

    fn states(report: &Report, now_us: u64) -> Vec<AgentState> {
        report.fleet_statuses(now_us)[0].agents.iter().map(|agent| agent.state).collect()
    }

    #[test]
    fn a_missed_heartbeat_marks_an_agent_absent_and_replies_keep_the_revision() {
        let mut report = current();
        report.record(&fleet(), "a", 0, AgentEvent::Heartbeats { every_ms: 5_000 });
        let revision = report.revision();
        report.record(&fleet(), "a", 5 * SECOND, AgentEvent::HeartbeatReply { proxy_down: false });
        report.check_health(11 * SECOND);
        assert_eq!((states(&report, 11 * SECOND), report.revision()), (vec![AgentState::Current], revision));
        report.check_health(11 * SECOND + 1);
        assert_eq!((states(&report, 11 * SECOND + 1), report.revision()), (vec![AgentState::Absent], revision + 1));
    }

    #[test]
    fn lag_grows_only_for_an_agent_that_makes_no_progress() {
        let mut report = current();
        report.record(&fleet(), "b", 0, AgentEvent::Welcomed { session: 2 });
        for generation in 2..=5_000 {
            let now_us = generation * SECOND / 10;
            publish(&mut report, generation, now_us);
            report.record(&fleet(), "b", now_us, applied(generation - 1));
            report.check_health(now_us);
        }
        assert_eq!(states(&report, 500 * SECOND), [AgentState::Lagging, AgentState::Current]);
        let oldest = report.proxies().fleets()[&fleet()].oldest_unacknowledged_us(Lane::Configuration, 500 * SECOND);
        assert_eq!(oldest, 500 * SECOND - SECOND / 5, "since generation 2");
    }

    #[test]
    fn an_agent_is_absent_while_its_pod_runs_even_if_it_never_connected() {
        let mut report = current();
        report.set_expected_pods(&fleet(), [("never".to_owned(), ProxyPod::default())].into(), 0);
        assert_eq!(states(&report, 0), [AgentState::Current, AgentState::Absent], "a pod that is ending still serves");
        report.record(
            &fleet(),
            "a",
            0,
            AgentEvent::Disconnected { session: 1, why: "ended".to_owned(), silent: false },
        );
        assert_eq!(states(&report, 0), [AgentState::Absent]);
        report.check_health(2 * ABSENT_RETENTION_US);
        assert_eq!(states(&report, 2 * ABSENT_RETENTION_US), [AgentState::Absent]);
        report.set_expected_pods(&fleet(), [].into(), 0);
        assert_eq!(states(&report, 0), []);
    }
}
