//! Holds what is known about proxies: what was published to each fleet, and how far its agents have come.
//!
//! `agent_events` applies the messages of agents, `health` rates each agent, `lag` finds the oldest change that a
//! proxy lacks in the `change_log`, and `timeliness` counts the changes that were not live within a second.

mod agent_events;
pub(super) mod agents;
mod change_log;
pub(super) mod health;
mod lag;
mod lag_history;
mod root_history;
mod timeliness;
mod version_times;
mod workload_pods;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use config::{ObjectRef, ResourceId};
use translate::{FleetName, ObjectId};

use super::Report;
use crate::fleets::declared::Workload;
use agents::{Agent, ExpectedPods};
use change_log::{KEPT_CHANGES, KEPT_GATEWAY_CHANGES};
use lag_history::LagHistory;
use version_times::VersionTimes;

/// The number of generations kept in a fleet's history.
const GENERATIONS: usize = 1024;

/// The workload and running pods of each fleet, except fleets whose pods have not been listed yet.
pub type WorkloadPods = BTreeMap<FleetName, (Option<Workload>, ExpectedPods)>;

/// The part of the report that the sessions and the pod watches write.
#[derive(Clone, Debug, Default)]
pub struct ProxyReport {
    pub(super) fleets: BTreeMap<FleetName, FleetReport>,
    /// `None` unless pods are watched.
    pub(super) workload_pods: Option<WorkloadPods>,
    pub(super) lag_history: LagHistory,
    /// The time of the last health check.
    pub(super) checked_us: u64,
    /// The fleet and name of the agent whose disconnect left none connected, and whether it timed out.
    pub(super) last_lost: Option<(FleetName, String, bool)>,
}

/// The published state of a fleet and the progress of its agents.
#[derive(Clone, Debug, Default)]
pub struct FleetReport {
    /// The current epoch and generation.
    pub version: push::Version,
    /// The abbreviated root digest of the current configuration.
    pub root: String,
    /// The current member version.
    pub member_version: u64,
    /// The agents by name.
    pub agents: BTreeMap<String, Agent>,
    pub(super) applied_counts: agents::AppliedCounts,
    /// Resources that crashed a proxy, by `kind/name`, with their source objects.
    pub quarantined: BTreeMap<String, BTreeSet<ObjectRef>>,
    /// The agent whose proxy each quarantined resource crashed.
    pub crashed_on: BTreeMap<String, String>,
    /// The objects changed by each generation that some agent has not applied yet.
    pub(super) waiting: BTreeMap<u64, PendingGeneration>,
    /// When the generations of this epoch were published.
    pub(super) generations: VersionTimes<GENERATIONS>,
    /// When the member versions were published.
    pub(super) member_versions: VersionTimes<GENERATIONS>,
    /// The generation in which each object's draft last changed. Its resources may not show this: it can lose one, or
    /// win a path because another object was deleted.
    pub(super) redrafted: HashMap<ObjectId, u64>,
    pub(super) roots: root_history::RootHistory,
    /// Whether the fleet's pods are known.
    pub(super) has_expected_pods: bool,
    /// Whether new settings are being tried, so that only the canaries get changes.
    pub(super) is_trying: bool,
    pub(super) samples: Vec<agents::AgentSample>,
    /// The first version that includes the current spec of the ProxyFleet.
    pub(super) settings_version: push::Version,
    /// Whether no proxy served traffic at the last health check.
    pub(super) was_down: bool,
    pub(super) lag: lag::FleetLag,
}

impl FleetReport {
    /// Returns whether any resource is quarantined, or not live on an agent.
    pub(super) fn has_failed_resources(&self) -> bool {
        !self.quarantined.is_empty() || self.agents.values().any(|agent| !agent.not_live.is_empty())
    }

    pub(super) fn is_quarantined(&self, id: &ResourceId) -> bool {
        // Avoids formatting the name in the common case.
        !self.quarantined.is_empty() && self.quarantined.contains_key(&id.to_string())
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct PendingGeneration {
    pub(super) published_at_us: u64,
    pub(super) objects: BTreeSet<ObjectId>,
}

impl ProxyReport {
    /// Returns the fleets by name.
    pub fn fleets(&self) -> &BTreeMap<FleetName, FleetReport> {
        &self.fleets
    }

    /// Returns the number of agents that are connected or known to run.
    pub(crate) fn known_agents(&self) -> usize {
        self.fleets.values().map(|fleet| fleet.agents.len()).sum()
    }

    /// Returns the number of connected agents that have acknowledged a configuration on their stream.
    pub(crate) fn acknowledging_agents(&self) -> usize {
        let counts = self.fleets.values().flat_map(|fleet| &fleet.applied_counts);
        counts.filter(|(applied, _)| applied.is_some()).map(|(_, count)| count).sum()
    }

    /// Returns whether any agent is connected.
    pub fn has_connected_agents(&self) -> bool {
        self.fleets.values().any(|fleet| !fleet.applied_counts.is_empty())
    }

    /// If the last connected agent was lost and is still expected, returns whether it timed out, which suggests a
    /// network partition. An agent whose fleet or pod is gone is not expected.
    pub fn last_agent_timed_out(&self) -> Option<bool> {
        let (fleet, agent, timed_out) = self.last_lost.as_ref()?;
        self.fleets.get(fleet)?.agents.contains_key(agent).then_some(*timed_out)
    }

    /// Drops what these fleets know about the previous draft of an object.
    pub(super) fn forget_draft(&mut self, object: &ObjectId, fleets: &[FleetName]) {
        for name in fleets {
            if let Some(fleet) = self.fleets.get_mut(name) {
                fleet.redrafted.remove(object);
                fleet.roots.forget(object);
            }
        }
    }
}

impl Report {
    /// Records a publication that changed `objects`.
    pub fn published(
        &mut self,
        name: &FleetName,
        published: &push::fleet::Published,
        now_us: u64,
        objects: BTreeSet<ObjectId>,
    ) {
        let Some(fleet) = self.fleet_mut(name) else { return };
        let grew = published.version > fleet.version;
        if published.version.epoch != fleet.version.epoch {
            // Generations restart in each epoch.
            fleet.waiting.clear();
            fleet.redrafted.clear();
            fleet.generations = VersionTimes::default();
        }
        fleet.generations.insert(published.version.generation, now_us);
        fleet.member_versions.insert(published.member_version, now_us);
        // Generation 0 only announces an epoch before the initial sync.
        if published.version.generation > 0 {
            let kept = if name.gateway().is_some() { KEPT_GATEWAY_CHANGES } else { KEPT_CHANGES };
            fleet.lag.changes.published(published, kept, now_us);
            fleet.roots.published(&published.root);
            for object in objects.iter() {
                fleet.roots.object_changed(object);
            }
        }
        fleet.version = published.version;
        fleet.root = published.root.short();
        fleet.member_version = published.member_version;
        if grew && !objects.is_empty() {
            fleet.waiting.insert(published.version.generation, PendingGeneration { published_at_us: now_us, objects });
            while fleet.waiting.len() > GENERATIONS {
                fleet.waiting.pop_first();
            }
        }
    }
}
