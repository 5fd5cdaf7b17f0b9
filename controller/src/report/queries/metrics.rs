//! Computes the gauges for fleets, agents, objects and certificates on each scrape.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use status::{AgentState, Expiry, FleetStatus};
use translate::{ObjectId, ObjectKind, Served};

use crate::report::{Report, SharedReport, StatusView};
use crate::telemetry::metrics::{Registry, Series, seconds};
use crate::telemetry::timeline::Lane;

/// The maximum number of `agent_stuck` series per fleet.
const MAX_NAMED_AGENTS: usize = 20;
/// The maximum number of expiry series on each side of now.
const MAX_EXPIRY_SERIES: usize = 50;
/// The maximum number of series in a metric that names objects.
const MAX_OBJECTS: usize = 200;
/// Keeps one namespace from hiding the objects of others.
const MAX_OBJECTS_PER_NAMESPACE: usize = 10;

type Count = Gauge<u64, AtomicU64>;

pub(crate) fn register(registry: &mut Registry, status: StatusView) {
    let gauges = Gauges::new(registry);
    registry.on_scrape(move || gauges.update(&status));
}

fn set_objects(series: &Series<Count, 3>, objects: &[ObjectId]) {
    series.clear();
    let mut counts = BTreeMap::new();
    let within_limit = objects.iter().filter(|&object| {
        let count = counts.entry(&object.key().namespace).or_insert(0);
        *count += 1;
        *count <= MAX_OBJECTS_PER_NAMESPACE
    });
    for object in within_limit.take(MAX_OBJECTS) {
        series.of([object.kind().as_str(), &object.key().namespace, &object.key().name]).set(1);
    }
}

struct Gauges {
    oldest: Series<Gauge<f64, AtomicU64>, 2>,
    agents: Series<Count, 2>,
    stuck: Series<Count, 4>,
    leader: Count,
    generation: Series<Count, 1>,
    epoch: Series<Count, 1>,
    resources: Series<Count, 1>,
    member_sets: Series<Count, 1>,
    objects: Series<Count, 1>,
    findings: Series<Count, 1>,
    refused: Series<Count, 3>,
    without_backend: Series<Count, 3>,
    routes: Series<Count, 1>,
    serving: Series<Count, 1>,
    changes: Series<Counter, 2>,
    paused: Count,
    unconfirmed: Count,
    stalled: Series<Count, 2>,
    budgets: Series<Gauge<f64, AtomicU64>, 2>,
    last_change: Series<Gauge, 1>,
    takeovers: Series<Gauge, 1>,
    certificates: Series<Count, 1>,
    namespace_certificates: Series<Count, 2>,
    failing_renewals: Series<Count, 1>,
    certificate_expiries: Series<Gauge, 2>,
    namespace_expiries: Series<Gauge, 1>,
}

impl Gauges {
    fn new(registry: &mut Registry) -> Gauges {
        let new = Count::default;
        Gauges {
            oldest: registry.series("oldest_unacknowledged_seconds", ["fleet", "lane"], "Age of the oldest \
                 change that a connected agent or a ready pod has not acknowledged; 0 if there is none. Leader only", Gauge::default),
            agents: registry.series("agents", ["fleet", "state"], &format!("Agents by state: `{}`. Leader only", AgentState::ALL.map(AgentState::as_str).join("`, `")), new),
            stuck: registry.series("agent_stuck", ["fleet", "agent", "node", "state"], &format!("1 for an agent that is not current; at most {MAX_NAMED_AGENTS} per fleet. Leader only"), new),
            leader: registry.add("leader", &[], "1 while this replica is the leader. If the sum over all replicas \
                 stays 0, no changes are being pushed", new()),
            generation: registry.series("generation", ["fleet"], "Generation of the desired configuration in its epoch", new),
            epoch: registry.series("epoch", ["fleet"], "Epoch of the desired configuration; each new leader raises it", new),
            resources: registry.series("resources", ["fleet"], "Resources of the desired configuration", new),
            member_sets: registry.series("member_sets", ["fleet"], "Member sets in the desired state", new),
            objects: registry.series("objects", ["kind"], "Active objects", new),
            findings: registry.series("findings", ["reason"], "Current findings on objects and files", new),
            refused: registry.series("object_refused", ["object_kind", "object_namespace", "object_name"], &format!("1 for an object that the controller refuses to serve; at most {MAX_OBJECTS_PER_NAMESPACE} per namespace and {MAX_OBJECTS} in all"), new),
            without_backend: registry.series("object_without_backend", ["object_kind", "object_namespace", "object_name"], "1 for an object with a backend that does not exist or has no ready endpoint; limited like `object_refused`", new),
            routes: registry.series("routes", ["fleet"], "Ingresses and Gateway API routes of a fleet", new),
            serving: registry.series("proxies_serving", ["fleet"], "Proxies that receive traffic: the pod is ready, and `scalwsd` is not known to be down. Leader only", new),
            changes: registry.series("fleet_changes", ["fleet", "result"], "Publications of configuration or endpoints: `on_time` if they were live on all ready proxies one second after the change was seen, or else `late`. Not counted during a trial of settings. Leader only", Counter::default),
            paused: registry.add("updates_paused", &[], "1 while the mass-deletion guard has paused updates", new()),
            unconfirmed: registry.add("deletions_unconfirmed", &[], "1 while a deleted class or CRD stays in effect until `scalwsctl confirm`", new()),
            stalled: registry.series("rollout_stalled", ["fleet", "reason"], "1 while a fleet serves its last good settings, by reason: `RolledBack` or `SettingInvalid`", new),
            budgets: registry.series("budget_used_ratio", ["fleet", "object_namespace"], "How much of a budget is asked for, from 0.8 on. The namespace is empty for the budget of the fleet", Gauge::default),
            takeovers: registry.series("host_takeover_timestamp_seconds", ["fleet"], "Unix time at which a waiting claim last took a host from another namespace, without an assignment", Gauge::default),
            last_change: registry.series("last_change_timestamp_seconds", ["kind"], "Unix time of the latest entry in `scalwsctl history` for a kind of object", Gauge::default),
            certificates: registry.series("tls_certificates", ["state"], "Certificates from Secrets in use, once for \
                 each fleet, by state: `valid`, `expiring`, `expired`", new),
            namespace_certificates: registry.series("namespace_tls_certificates", ["object_namespace", "state"], "Like `tls_certificates`, by the namespace of the Secret", new),
            failing_renewals: registry.series("namespace_failing_renewals", ["object_namespace"], "Like `acme_failing_renewals`, for each namespace that asks for such a certificate. Leader only", new),
            namespace_expiries: registry.series("namespace_certificate_expiration_timestamp_seconds", ["object_namespace"], "Unix time at which the first certificate expires that the objects of a namespace are served with", Gauge::default),
            certificate_expiries: registry.series("tls_certificate_expiration_timestamp_seconds", ["fleet", "secret"], &format!("Unix time at which a served certificate expires, for the {MAX_EXPIRY_SERIES} that expire next and the {MAX_EXPIRY_SERIES} that expired last"), Gauge::default),
        }
    }

    /// Locks the report only while copying values out of it.
    fn update(&self, StatusView { report, fleets }: &StatusView) {
        for series in [&self.generation, &self.epoch, &self.resources, &self.member_sets, &self.objects, &self.findings]
        {
            series.clear();
        }
        for (kind, count) in report.read(|report| report.objects().object_counts().by_kind()) {
            self.objects.of([&kind]).set(count as u64);
        }
        let (findings, paused) =
            report.read(|report| (report.objects().findings_by_reason(), report.objects().paused().is_some()));
        for (reason, count) in findings {
            self.findings.of([reason]).set(count as u64);
        }
        set_objects(
            &self.refused,
            &report.read(|report| {
                let refused = report.objects.drafts.iter().filter(|(_, draft)| draft.served == Served::Refused);
                refused.map(|(object, _)| object.clone()).collect::<Vec<_>>()
            }),
        );
        set_objects(
            &self.without_backend,
            &report.read(|report| Vec::from_iter(report.objects.without_backend().into_iter().cloned())),
        );
        self.update_fleets(report);
        self.paused.set(paused.into());
        self.stalled.clear();
        self.budgets.clear();
        report.read(|report| {
            self.unconfirmed.set(report.objects.unconfirmed.is_some().into());
            for fleet in report.proxies.fleets.keys() {
                let state = report.rollout(fleet).map(|rollout| rollout.state);
                for stalled in [status::RolloutState::RolledBack, status::RolloutState::Rejected] {
                    self.stalled.of([&fleet.to_string(), stalled.reason()]).set((state == Some(stalled)).into());
                }
            }
            for usage in &report.budgets {
                let namespace = usage.namespace.as_deref().unwrap_or_default();
                self.budgets.of([&usage.fleet, namespace]).set(usage.percent as f64 / 100.0);
            }
            for (fleet, second) in &report.owner_changes.takeovers {
                self.takeovers.of([&fleet.to_string()]).set(*second);
            }
            for (kind, second) in &report.history.latest {
                self.last_change.of([kind]).set(*second);
            }
        });
        self.update_certificates(report);
        for target in fleets.targets() {
            let (name, Some(fleet)) = (target.fleet.to_string(), fleets.get(&target.fleet)) else { continue };
            let (resources, sets) = fleet.with(|fleet| (fleet.tree().len(), fleet.members().tree().len()));
            self.generation.of([&name]).set(target.version.generation);
            self.epoch.of([&name]).set(target.version.epoch);
            self.resources.of([&name]).set(resources as u64);
            self.member_sets.of([&name]).set(sets as u64);
        }

        self.oldest.clear();
        self.agents.clear();
        self.stuck.clear();
        let leads = report.read(Report::leads);
        self.leader.set(leads.into());
        // On a follower, every agent would count as absent.
        if leads {
            self.update_agents(report);
        }
    }

    fn update_fleets(&self, shared: &SharedReport) {
        self.routes.clear();
        self.serving.clear();
        self.changes.clear();
        shared.read(|report| {
            let mut routes = BTreeMap::new();
            for (object, draft) in &report.objects.drafts {
                if object.kind() == ObjectKind::Ingress || object.kind().is_route() {
                    draft.fleets.iter().for_each(|fleet| *routes.entry(fleet).or_insert(0) += 1);
                }
            }
            for (name, fleet) in &report.proxies.fleets {
                let label = name.to_string();
                self.routes.of([&label]).set(routes.get(name).copied().unwrap_or(0));
                if report.leads() {
                    self.serving
                        .of([&label])
                        .set(fleet.agents.values().filter(|agent| agent.is_serving()).count() as u64);
                    self.changes.of([&label, "on_time"]).inc_by(fleet.lag.timeliness.on_time);
                    self.changes.of([&label, "late"]).inc_by(fleet.lag.timeliness.late);
                }
            }
        });
    }

    fn update_certificates(&self, report: &SharedReport) {
        for state in Expiry::ALL {
            self.certificates.of([state.as_str()]).set(report.read(|report| report.count_certificates(state)) as u64);
        }
        self.namespace_expiries.clear();
        self.namespace_certificates.clear();
        self.failing_renewals.clear();
        report.read(|report| {
            for (namespace, state) in report.certificate_states() {
                self.namespace_certificates.of([namespace, state.as_str()]).inc();
                // A series that exists before the first failure lets a query tell none from no data.
                self.failing_renewals.of([namespace]).set(0);
            }
            for namespace in report.acme().failing_renewals() {
                self.failing_renewals.of([namespace]).inc();
            }
            for (namespace, end) in report.first_expiries() {
                self.namespace_expiries.of([namespace]).set(end);
            }
        });
        self.certificate_expiries.clear();
        for ((fleet, id), end) in report.read(|report| report.nearest_expiries(MAX_EXPIRY_SERIES)) {
            self.certificate_expiries.of([&fleet.to_string(), id.name.as_str()]).set(end);
        }
    }

    fn update_agents(&self, report: &SharedReport) {
        let now = report.now_us();
        report.read(|report| report.fleet_statuses(now)).iter().for_each(|fleet| self.count(fleet));
        for lane in Lane::ALL {
            let ages: Vec<_> = report.read(|report| {
                report
                    .proxies()
                    .fleets()
                    .iter()
                    .map(|(name, fleet)| (name.to_string(), fleet.oldest_unacknowledged_us(lane, now)))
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
                stuck.extend(agents.take(MAX_NAMED_AGENTS).enumerate());
            }
        }
        // Interleave the states, so that many absent agents cannot hide one that rejects pushes.
        stuck.sort_by_key(|(turn, _)| *turn);
        for (_, agent) in stuck.iter().take(MAX_NAMED_AGENTS) {
            self.stuck.of([&fleet.name, &agent.name, &agent.node, agent.state.as_str()]).set(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use status::AgentStatus;
    use translate::ObjectKind;

    use super::*;

    #[test]
    fn refused_object_series_are_bounded_and_one_namespace_hides_no_other() {
        let object = |namespace: u32, name: u32| {
            ObjectId::new(
                ObjectKind::Ingress,
                translate::NamespacedName::new(format!("ns-{namespace}"), name.to_string()),
            )
        };
        let objects: Vec<_> = (0..500).map(|name| object(0, name)).chain((1..500).map(|ns| object(ns, 0))).collect();
        let mut registry = Registry::default();
        set_objects(&Gauges::new(&mut registry).refused, &objects);
        let text = registry.text();
        assert_eq!(text.matches("object_refused{").count(), MAX_OBJECTS);
        assert_eq!(text.matches(r#""ns-0""#).count(), MAX_OBJECTS_PER_NAMESPACE);
    }

    #[test]
    fn stuck_agent_series_are_bounded_and_cover_every_state() {
        let states = std::iter::repeat_n(AgentState::Absent, 100).chain([AgentState::Refused, AgentState::Current]);
        let agent = |(number, state)| AgentStatus { name: format!("pod-{number}"), state, ..AgentStatus::default() };
        let mut registry = Registry::default();
        Gauges::new(&mut registry)
            .count(&FleetStatus { agents: states.enumerate().map(agent).collect(), ..FleetStatus::default() });
        let text = registry.text();
        assert_eq!(text.matches("agent_stuck{").count(), MAX_NAMED_AGENTS);
        assert!(text.contains("pod-100") && !text.contains("pod-101"), "{text}");
    }
}
