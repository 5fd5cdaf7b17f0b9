//! Gauges that are worked out for each scrape from how things are now.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::gauge::Gauge;
use push::grpc::server;
use status::{AgentState, Expiry, FleetStatus};

use super::seconds;
use super::table::{Series, Table};
use crate::hub::Hub;
use crate::telemetry::timeline::Lane;

/// So many agents of a fleet that are not current have a series each.
const NAMED: usize = 20;
/// So many certificates that end next have a series each, and so many that expired last.
const DATED: usize = 50;

type Count = Gauge<u64, AtomicU64>;

#[derive(Debug)]
pub(super) struct Present {
    oldest: Series<Gauge<f64, AtomicU64>, 2>,
    agents: Series<Count, 2>,
    stuck: Series<Count, 4>,
    queues: Series<Count, 1>,
    generation: Series<Count, 1>,
    epoch: Series<Count, 1>,
    resources: Series<Count, 1>,
    member_sets: Series<Count, 1>,
    objects: Series<Count, 1>,
    findings: Series<Count, 1>,
    held: Count,
    certificates: Series<Count, 1>,
    certificate_ends: Series<Gauge, 2>,
}

impl Present {
    pub(super) fn new(table: &mut Table) -> Present {
        let new = Count::default;
        Present {
            oldest: table.series("oldest_unacknowledged_seconds", ["fleet", "lane"], "Age of the oldest publication that a connected agent has not acknowledged; 0 without one. On the leader only", Gauge::default),
            agents: table.series("agents", ["fleet", "state"], &format!("Agents by state: `{}`. On the leader only", AgentState::ALL.map(AgentState::as_str).join("`, `")), new),
            stuck: table.series("agent_stuck", ["fleet", "agent", "node", "state"], &format!("1 for an agent that is not current; at most {NAMED} of a fleet. On the leader only"), new),
            queues: table.series("queue_depth", ["queue"], "What waits: `watch` (batches of events, for translation), `push` (agents, for their acknowledgement), \
                 `admission` (agents that are being brought up), `traces` (for their end or the collector)", new),
            generation: table.series("generation", ["fleet"], "Generation of the desired configuration in its epoch", new),
            epoch: table.series("epoch", ["fleet"], "Epoch of the desired configuration; each new leader raises it", new),
            resources: table.series("resources", ["fleet"], "Resources of the desired configuration", new),
            member_sets: table.series("member_sets", ["fleet"], "Member sets that are desired", new),
            objects: table.series("objects", ["kind"], "Objects in force", new),
            findings: table.series("findings", ["reason"], "Findings about objects and files that hold now", new),
            held: table.add("held", &[], "1 while the shrink guard holds the world back, or a part of it", new()),
            certificates: table.series("tls_certificates", ["state"], "Certificates from Secrets in use, once for each fleet, by state: `valid`, `expiring`, `expired`", new),
            certificate_ends: table.series("tls_certificate_expiration_timestamp_seconds", ["fleet", "secret"], &format!("When a certificate from a Secret ends; of the {DATED} that end next and the {DATED} that expired last"), Gauge::default),
        }
    }

    /// Brings them to what is now. The report is locked only while figures are copied out of it.
    pub(super) fn update(&self, hub: &Hub) {
        for series in [&self.generation, &self.epoch, &self.resources, &self.member_sets, &self.objects, &self.findings]
        {
            series.clear();
        }
        for (kind, count) in hub.objects_by_kind() {
            self.objects.of([&kind]).set(count as u64);
        }
        let (findings, held) = hub.read(|report| (report.findings_by_reason(), report.held().is_some()));
        for (reason, count) in findings {
            self.findings.of([reason]).set(count as u64);
        }
        self.held.set(held.into());
        self.update_certificates(hub);
        let mut admitted = 0;
        for target in hub.targets() {
            let (name, Some(fleet)) = (target.fleet.to_string(), hub.fleet(&target.fleet)) else { continue };
            let (resources, sets, taken) =
                fleet.with(|fleet| (fleet.tree().len(), fleet.members().tree().len(), fleet.admission().taken()));
            // All fleets share the places.
            admitted = taken;
            self.generation.of([&name]).set(target.version.generation);
            self.epoch.of([&name]).set(target.version.epoch);
            self.resources.of([&name]).set(resources as u64);
            self.member_sets.of([&name]).set(sets as u64);
        }
        for (queue, depth) in [
            ("watch", hub.metrics().watch_states().waiting()),
            ("push", hub.timeline().awaited()),
            ("admission", admitted),
            ("traces", hub.timeline().open_traces()),
        ] {
            self.queues.of([queue]).set(depth as u64);
        }
        self.oldest.clear();
        self.agents.clear();
        self.stuck.clear();
        // To a follower every agent is absent.
        if hub.leads() {
            self.update_agents(hub);
        }
    }

    fn update_certificates(&self, hub: &Hub) {
        for state in Expiry::ALL {
            self.certificates.of([state.as_str()]).set(hub.read(|report| report.count_certificates(state)) as u64);
        }
        self.certificate_ends.clear();
        for ((fleet, id), end) in hub.read(|report| report.nearest_ends(DATED)) {
            self.certificate_ends.of([&fleet.to_string(), id.name.as_str()]).set(end);
        }
    }

    fn update_agents(&self, hub: &Hub) {
        let now = hub.now_us();
        hub.read(|report| report.fleet_statuses(now)).iter().for_each(|fleet| self.count(fleet));
        for (lane, on_the_wire) in
            [(Lane::Configuration, server::Lane::Configuration), (Lane::Members, server::Lane::Members)]
        {
            let ages: Vec<_> = hub.read(|report| {
                report
                    .fleets()
                    .iter()
                    .map(|(name, fleet)| (name.to_string(), fleet.oldest_unacknowledged_us(on_the_wire, now)))
                    .collect()
            });
            for (fleet, age_us) in ages {
                self.oldest.of([&fleet, lane.as_str()]).set(seconds(age_us));
            }
        }
    }

    fn count(&self, fleet: &FleetStatus) {
        let mut stuck = Vec::new();
        for state in AgentState::ALL {
            let agents = fleet.agents.iter().filter(|agent| agent.state == state);
            self.agents.of([&fleet.name, state.as_str()]).set(agents.clone().count() as u64);
            if state != AgentState::Current {
                stuck.extend(agents.take(NAMED).enumerate());
            }
        }
        // The states take turns, so that a hundred absent agents do not hide the one that refuses.
        stuck.sort_by_key(|(turn, _)| *turn);
        for (_, agent) in stuck.iter().take(NAMED) {
            self.stuck.of([&fleet.name, &agent.name, &agent.node, agent.state.as_str()]).set(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use status::AgentStatus;

    use super::*;

    #[test]
    fn few_agents_are_named_and_one_of_each_state_is_among_them() {
        let states = std::iter::repeat_n(AgentState::Absent, 100).chain([AgentState::Refused, AgentState::Current]);
        let agent = |(number, state)| AgentStatus { name: format!("pod-{number}"), state, ..AgentStatus::default() };
        let mut table = Table::default();
        Present::new(&mut table)
            .count(&FleetStatus { agents: states.enumerate().map(agent).collect(), ..FleetStatus::default() });
        let text = table.text();
        assert_eq!(text.matches("agent_stuck{").count(), NAMED);
        assert!(text.contains("pod-100") && !text.contains("pod-101"), "{text}");
    }
}
