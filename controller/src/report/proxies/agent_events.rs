//! Applies the events of agent sessions and pod watches to the report.

use std::collections::BTreeMap;

use proxy_api::admin::NotLive;
use push::server_session::measure::Position;
use push::{Version, limits};
use translate::FleetName;

use super::ProxyReport;
use super::agents::{Agent, AgentEvent, AppliedCounts, ExpectedPods};
use super::root_history::ServedEarlier;
use super::version_times::VersionTimes;
use crate::report::Report;
use crate::telemetry::timeline::Lane;

/// Disconnected agents kept per fleet after pruning. Replacement pods have new names, so most never return.
const KEPT_DISCONNECTED: usize = 1_000;

/// Moves an agent from its `previous` entry in `applied_counts` to its current one.
fn recount(applied_counts: &mut AppliedCounts, previous: Option<Option<Version>>, agent: &Agent) {
    let count_key = agent.count_key();
    if count_key == previous {
        return;
    }
    if let Some(old) = previous
        && let Some(count) = applied_counts.get_mut(&old)
    {
        *count -= 1;
        if *count == 0 {
            applied_counts.remove(&old);
        }
    }
    if let Some(new) = count_key {
        *applied_counts.entry(new).or_default() += 1;
    }
}

/// Drops the older half of the disconnected agents once there are twice [`KEPT_DISCONNECTED`].
fn prune_disconnected(agents: &mut BTreeMap<String, Agent>, applied_counts: &AppliedCounts) {
    if agents.len() - applied_counts.values().sum::<usize>() < 2 * KEPT_DISCONNECTED {
        return;
    }
    let mut seen: Vec<u64> = agents.values().filter(|agent| !agent.connected).map(|agent| agent.last_seen_us).collect();
    let (_, oldest_kept, _) = seen.select_nth_unstable(KEPT_DISCONNECTED);
    let oldest_kept = *oldest_kept;
    agents.retain(|_, agent| agent.has_stream || agent.connected || agent.last_seen_us >= oldest_kept);
}

impl Report {
    /// Replaces a fleet's expected pods, and drops agents that have neither a pod nor a stream.
    pub fn set_expected_pods(&mut self, name: &FleetName, mut pods: ExpectedPods, now_us: u64) {
        let Some(fleet) = self.fleet_mut(name) else { return };
        fleet.has_expected_pods = true;
        fleet.agents.retain(|name, agent| {
            agent.pod = pods.remove(name);
            let stays = agent.has_stream || agent.pod.is_some();
            if !stays {
                fleet.lag.removed(agent, now_us);
            }
            stays
        });
        let new = |(name, pod)| (name, Agent { pod: Some(pod), connected_us: now_us, ..Agent::default() });
        fleet.agents.extend(pods.into_iter().map(new));
    }

    /// Records an agent event. Events for unknown fleets are ignored.
    pub fn record(&mut self, name: &FleetName, agent_name: &str, now_us: u64, event: AgentEvent) {
        let Some(fleet) = self.proxies.fleets.get(name) else { return };
        // An unchanged heartbeat must not wake subscribers.
        let is_news = match fleet.agents.get(agent_name) {
            Some(agent) => event != AgentEvent::HeartbeatReply { proxy_down: agent.proxy_down },
            None => matches!(event, AgentEvent::Hello { .. } | AgentEvent::Welcomed { .. }),
        };

        let pending_since_us = match (&event, fleet.agents.get(agent_name)) {
            (AgentEvent::Applied { .. }, Some(agent)) => fleet.pending_since_us(agent, Lane::Configuration),
            _ => None,
        };

        let ProxyReport { fleets, last_lost, .. } = self.proxies.edit_if(is_news);
        let Some(super::FleetReport { agents, applied_counts, lag, roots, has_expected_pods, .. }) =
            fleets.get_mut(name)
        else {
            return;
        };

        if matches!(event, AgentEvent::Hello { .. } | AgentEvent::Welcomed { .. }) {
            agents.entry(agent_name.to_owned()).or_default();
        }
        let Some(agent) = agents.get_mut(agent_name) else { return };
        let previous = agent.count_key();

        agent.last_seen_us = now_us;
        match event {
            AgentEvent::Hello { session, uid, scalwsd_version } => {
                // Reset the applied state: the agent may have a new volume.
                let Agent { pod, last_health, progress, .. } = std::mem::take(agent);
                *agent = Agent {
                    session,
                    uid,
                    scalwsd_version,
                    pod,
                    last_health,
                    progress,
                    last_seen_us: now_us,
                    connected_us: now_us,
                    has_stream: true,
                    ..Agent::default()
                };
                recount(applied_counts, previous, agent);
            }
            AgentEvent::Roots(roots) => {
                agent.hello_roots = roots;
                if roots.is_none() {
                    agent.progress = Default::default();
                }
            }
            AgentEvent::Served(served) => agent.served_earlier = ServedEarlier::new(served, now_us),
            AgentEvent::NoRateLimitStore => {
                agent.lacks_rate_limit_store = true;
                // The other agents of a fleet add nothing to the warnings.
                let mut others = agents.iter().filter(|(other, _)| *other != agent_name);
                if !others.any(|(_, other)| other.has_stream && other.lacks_rate_limit_store) {
                    self.mark_policies_without_store_dirty();
                }
            }
            AgentEvent::Heartbeats { every_ms } => agent.heartbeat_us = Some(every_ms * 1_000),
            AgentEvent::HeartbeatReply { proxy_down } => {
                if std::mem::replace(&mut agent.proxy_down, proxy_down) {
                    agent.recovered_us = now_us;
                }
            }
            AgentEvent::Outdated => agent.outdated = true,
            AgentEvent::Welcomed { session } => {
                let scalwsd = &agent.scalwsd_version;
                tracing::info!(agent = agent_name, fleet = %name, scalwsd, "agent connected");
                agent.session = session;
                agent.connected = true;
                agent.has_stream = true;
                lag.welcomed(agent);
                *last_lost = None;
                recount(applied_counts, previous, agent);
            }
            AgentEvent::Disconnected { session, why, silent } => {
                // A newer session may have taken over.
                if agent.session == session {
                    let was_connected = agent.connected;
                    if was_connected {
                        tracing::info!(agent = agent_name, fleet = %name, why, "agent disconnected");
                    }
                    agent.connected = false;
                    agent.has_stream = false;
                    if name.gateway().is_some() {
                        agent.forget_failed_resources();
                    }
                    recount(applied_counts, previous, agent);

                    if !*has_expected_pods {
                        prune_disconnected(agents, applied_counts);
                    } else if agent.pod.is_none() {
                        lag.removed(agent, now_us);
                        agents.remove(agent_name);
                    }
                    if was_connected && fleets.values().all(|fleet| fleet.applied_counts.is_empty()) {
                        *last_lost = Some((name.clone(), agent_name.to_owned(), silent));
                    }
                }
            }
            AgentEvent::Applied { version, root, not_live } => {
                if agent.applied.is_none_or(|old| old < version) {
                    agent.lag_us = pending_since_us.map(|since| now_us.saturating_sub(since)).or(agent.lag_us);
                    if agent.applied.is_some_and(|old| old.epoch != version.epoch) {
                        agent.history = VersionTimes::default();
                    }
                    agent.history.insert(version.generation, now_us);
                }

                // Before Welcome, the version is one of the previous leader.
                if agent.connected {
                    agent.progress[Lane::Configuration as usize].acknowledged(Position::Configuration(version));
                }
                agent.applied = Some(version);
                recount(applied_counts, previous, agent);
                agent.root = Some(root);
                agent.served_earlier.acknowledged(&root, roots);
                if agent.refused.as_ref().is_some_and(|rejection| rejection.version <= version) {
                    agent.refused = None;
                }

                let bytes: usize = not_live.iter().map(|entry| entry.resource.len() + entry.message.len()).sum();
                agent.not_live_truncated = not_live.len() >= limits::NOT_LIVE || bytes > limits::AGENT_LIST / 2;
                let new: BTreeMap<String, NotLive> =
                    not_live.into_iter().map(|entry| (entry.resource.clone(), entry)).collect();
                let old = std::mem::replace(&mut agent.not_live, new);
                if old != agent.not_live {
                    agent.recovered_us = now_us;
                    let changed = agent.not_live.iter().filter(|(resource, entry)| old.get(*resource) != Some(entry));
                    let recovered = old.iter().filter(|(resource, _)| !agent.not_live.contains_key(*resource));
                    let resources: Vec<_> = changed.chain(recovered).map(|(resource, _)| resource.clone()).collect();
                    self.mark_users_dirty(name, &resources);
                    self.log_not_live(name, agent_name, &old);
                }
                self.log_applied(name, now_us);
            }
            AgentEvent::Rejected(rejection) => agent.record_rejection(name, agent_name, rejection),
            AgentEvent::Members { member_version } => {
                agent.member_version = member_version;
                agent.progress[Lane::Members as usize].acknowledged(Position::Members(member_version));
            }
            AgentEvent::MembersStillRejected(sets) => {
                agent.refused_sets.retain(|set, _| sets.binary_search_by(|still| (**still).cmp(set)).is_ok());
            }
            AgentEvent::MembersRejected { set, message } => agent.record_rejected_set(name, agent_name, set, message),
        }
    }
}

#[cfg(test)]
mod tests {
    use proxy_api::Digest;

    use super::*;

    #[test]
    fn the_initial_sync_of_an_agent_is_timed_from_its_hello() {
        let fleet = FleetName::new("scalws", "default");
        let mut report = Report::default();
        report.add_fleet(&fleet, Version::new(1, 0));
        for (generation, published_at_us) in [(1, 100), (2, 5_000)] {
            report.fleet_mut(&fleet).unwrap().generations.insert(generation, published_at_us);
        }
        let applied = |generation| AgentEvent::Applied {
            version: Version::new(1, generation),
            root: Digest([0; 32]),
            not_live: Vec::new(),
        };
        let hello = AgentEvent::Hello { session: 1, uid: "u".to_owned(), scalwsd_version: "1".to_owned() };
        report.record(&fleet, "new", 4_000, hello);
        report.record(&fleet, "new", 4_030, applied(1));
        assert_eq!(report.proxies.fleets[&fleet].agents["new"].lag_us, Some(30), "since it came");
        report.record(&fleet, "new", 5_040, applied(2));
        assert_eq!(report.proxies.fleets[&fleet].agents["new"].lag_us, Some(40), "since the publication");
    }

    #[test]
    fn the_rejections_of_a_gateways_agent_are_freed_with_its_stream_and_still_count() {
        let fleet = FleetName::new("shop", "gateway_web_0123456789");
        let mut report = Report::default();
        report.add_fleet(&fleet, Version::new(1, 0));
        for event in [
            AgentEvent::Welcomed { session: 1 },
            AgentEvent::MembersRejected { set: "set".to_owned(), message: "no".to_owned() },
            AgentEvent::Disconnected { session: 1, why: "ended".to_owned(), silent: false },
        ] {
            report.record(&fleet, "pod", 0, event);
        }
        let agent = &report.proxies.fleets[&fleet].agents["pod"];
        assert!(agent.refused_sets.is_empty() && agent.not_live_truncated);
    }

    #[test]
    fn old_disconnected_agents_are_pruned() {
        let fleet = FleetName::new("scalws", "default");
        let mut report = Report::default();
        report.add_fleet(&fleet, Version::new(1, 0));
        report.record(&fleet, "stays", 0, AgentEvent::Welcomed { session: 0 });
        for pod in 1..=2 * KEPT_DISCONNECTED as u64 {
            let name = format!("pod-{pod}");
            report.record(&fleet, &name, pod, AgentEvent::Welcomed { session: pod });
            report.record(
                &fleet,
                &name,
                pod,
                AgentEvent::Disconnected { session: pod, why: "ended".to_owned(), silent: false },
            );
        }
        let agents = &report.proxies.fleets[&fleet].agents;
        assert_eq!(agents.len(), KEPT_DISCONNECTED + 1);
        let is_known = ["stays", "pod-1000", "pod-1001"].map(|name| agents.contains_key(name));
        assert_eq!(is_known, [true, false, true], "only the oldest disconnected agents are pruned");
    }

    #[test]
    fn applied_counts_match_a_full_scan() {
        let fleet = FleetName::new("scalws", "default");
        let mut report = Report::default();
        report.add_fleet(&fleet, Version::new(1, 0));
        let applied = |generation| AgentEvent::Applied {
            version: Version::new(1, generation),
            root: Digest([0; 32]),
            not_live: Vec::new(),
        };
        let hello = |session| AgentEvent::Hello { session, uid: "u".to_owned(), scalwsd_version: "1".to_owned() };
        let gone = |session| AgentEvent::Disconnected { session, why: "lost".to_owned(), silent: false };
        let story = [
            ("a", hello(1)),
            ("a", AgentEvent::Welcomed { session: 1 }),
            ("a", applied(1)),
            ("b", hello(2)),
            ("b", applied(3)),
            ("b", AgentEvent::Welcomed { session: 2 }),
            ("a", applied(2)),
            ("a", AgentEvent::Members { member_version: 1 }),
            // A second stream takes over before the first one is reported closed.
            ("a", hello(3)),
            ("a", AgentEvent::Welcomed { session: 3 }),
            ("a", gone(1)),
            ("a", applied(2)),
            ("b", gone(2)),
            ("b", gone(2)),
        ];
        for (step, (agent, event)) in story.into_iter().enumerate() {
            report.record(&fleet, agent, 0, event);
            let mut scanned = AppliedCounts::new();
            let known = &report.proxies.fleets[&fleet];
            known.agents.values().filter_map(Agent::count_key).for_each(|at| *scanned.entry(at).or_default() += 1);
            assert_eq!(known.applied_counts, scanned, "after step {step}");
        }
    }
}
