//! Combines translation findings with the agents' ACKs and NACKs to report what is live.
//!
//! [`Report`] is the state, [`SharedReport`] its lock and [`StatusView`] the handle for readers. `rejections` records why
//! a push was rejected, `health` rates agents and `liveness` rates objects. `gateway_status` turns that into the
//! conditions of the Gateway API.

pub(crate) mod acme;
mod agents;
pub(crate) mod certificates;
mod document;
pub(crate) mod events;
pub(crate) mod gateway_status;
mod health;
mod lag_history;
mod liveness;
pub(crate) mod metrics;
mod object_log;
pub(crate) mod provisioning;
mod proxy_fleets;
mod rejections;
mod resource_users;
mod root_history;
mod search;
mod shared;
pub(crate) mod status_targets;
mod unclaimed;
mod version_times;
mod view;
mod workload_pods;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use config::{Kind, Name, ObjectRef, ResourceId};
use manifests::{FileFinding, display_path};
use push::server_session::Role;
use translate::collections::Table;
use translate::{BackendRef, Change, Delta, Draft, FleetName, GatewayStatus, Members, Object, ObjectId, Served};

use crate::deletion_guard::ObjectCounts;
pub use agents::{Agent, AgentEvent, ExpectedPods, ProxyPod, Rejection};
pub use shared::SharedReport;
use version_times::VersionTimes;
pub use view::StatusView;
pub use workload_pods::WorkloadPods;

/// The result of publishing the CA bundle's ConfigMap, by namespace.
pub(crate) type CaBundleStatus = BTreeMap<String, Result<(), String>>;

/// The maximum number of failing objects in a response, and of rejections per agent.
pub(crate) const MAX_LISTED: usize = 100;

/// Kinds that the status document lists even if they belong to another controller.
const LISTED_KINDS: [&str; 10] = [
    "Ingress",
    "GatewayClass",
    "Gateway",
    "ListenerSet",
    "HTTPRoute",
    "GRPCRoute",
    "TLSRoute",
    "TCPRoute",
    "UDPRoute",
    "BackendTLSPolicy",
];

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
    applied_counts: agents::AppliedCounts,
    /// Resources that crashed a proxy, by `kind/name`, with their source objects.
    pub quarantined: BTreeMap<String, BTreeSet<ObjectRef>>,
    /// The agent whose proxy each quarantined resource crashed.
    pub crashed_on: BTreeMap<String, String>,
    /// The objects changed by each generation that some agent has not applied yet.
    waiting: BTreeMap<u64, PendingGeneration>,
    /// When the generations of this epoch were published.
    generations: VersionTimes<{ object_log::GENERATIONS }>,
    /// When the member versions were published.
    member_versions: VersionTimes<{ object_log::GENERATIONS }>,
    /// The generation in which each object's draft last changed. Its resources may not show this: it can lose one, or
    /// win a path because another object was deleted.
    redrafted: HashMap<ObjectId, u64>,
    roots: root_history::RootHistory,
    /// Whether the fleet's pods are known.
    has_expected_pods: bool,
}

impl FleetReport {
    fn is_quarantined(&self, id: &ResourceId) -> bool {
        // Avoids formatting the name in the common case.
        !self.quarantined.is_empty() && self.quarantined.contains_key(&id.to_string())
    }
}

/// Returns whether a draft is of a valid policy that no route uses. It has a draft only in a manifest directory.
fn is_unused_policy(draft: &Draft) -> bool {
    let status = draft.gateway.as_ref().map(|gateway| &gateway.status);
    draft.served == Served::Full && matches!(status, Some(GatewayStatus::Policy(ancestors)) if ancestors.is_empty())
}

#[derive(Clone, Debug, Default)]
struct PendingGeneration {
    published_at_us: u64,
    objects: BTreeSet<ObjectId>,
}

/// The status of all objects, fleets and agents. It does no I/O except logging, and takes time as an argument.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub(crate) drafts: BTreeMap<ObjectId, Arc<Draft>>,
    /// Objects that have a warning or are not fully served.
    warned: BTreeSet<ObjectId>,
    /// All active objects, with the `metadata.generation` that their drafts describe.
    active: Table<ObjectId, i64>,
    /// Generations of objects whose translation is not published yet.
    unpublished: Vec<(ObjectId, i64)>,
    object_counts: ObjectCounts,
    /// The active Ingresses and Gateway API objects, to search their hosts and to explain why one has no draft.
    pub(crate) objects: BTreeMap<ObjectId, Arc<Object>>,
    /// The settings and the IngressClasses, without any other object.
    pub(crate) classes: Option<translate::ClusterState>,
    lag_history: lag_history::LagHistory,
    /// Whether the proxies run on this machine, so that Gateways have the loopback address.
    pub(crate) is_local: bool,
    /// Objects that are quarantined because they crashed or hung translation.
    pub(crate) faults: BTreeSet<ObjectId>,
    backends: BTreeMap<BackendRef, Members>,
    /// The keys of `backends` that have no members.
    empty_backends: BTreeSet<BackendRef>,
    certificates: certificates::Certificates,
    /// File findings by path, relative to the manifest directory.
    files: BTreeMap<String, Vec<FileFinding>>,
    /// Files with a finding about an object.
    files_about: BTreeMap<ObjectId, BTreeSet<String>>,
    users: resource_users::ResourceUsers,
    fleets: BTreeMap<FleetName, FleetReport>,
    proxy_fleets: BTreeSet<ObjectId>,
    /// `None` unless pods are watched.
    workload_pods: Option<WorkloadPods>,
    /// This replica's role, or `None` without leader election.
    role: Option<Role>,
    /// The time of the last [`Report::check_health`].
    checked_us: u64,
    ca_bundles: CaBundleStatus,
    pub(crate) acme: acme::AcmeHosts,
    pub(crate) provisioning: provisioning::Provisioning,
    /// The status writer's view of the API server.
    pub(crate) status_targets: status_targets::StatusTargets,
    paused: Option<String>,
    /// The fleet and name of the agent whose disconnect left none connected, and whether it timed out.
    last_lost: Option<(FleetName, String, bool)>,
    /// Increases with every event that can complete an object's wait for its proxies.
    pub(crate) agent_revision: u64,
    revision: u64,
}

impl Report {
    /// Returns a counter that increases whenever the status changes.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns whether this replica is the leader. Only the leader receives ACKs.
    pub fn leads(&self) -> bool {
        self.role.as_ref().is_none_or(|role| *role == Role::Leading)
    }

    /// Sets this replica's role. Time spent as a follower does not count as agent lag.
    pub fn set_role(&mut self, role: Role, now_us: u64) {
        if !self.leads() {
            self.fleets
                .values_mut()
                .flat_map(|fleet| fleet.agents.values_mut())
                .for_each(|agent| agent.connected_us = now_us);
        }
        self.role = Some(role);
        self.revision += 1;
    }

    /// Returns whether an object belongs to this controller, or might but is unreadable.
    pub fn is_ours(&self, object: &ObjectId) -> bool {
        let is_used = self.drafts.get(object).is_some_and(|draft| !is_unused_policy(draft));
        is_used || self.faults.contains(object) || self.files_about.contains_key(object)
    }

    /// Returns the fleets that serve an object.
    pub fn fleets_of(&self, object: &ObjectId) -> &[FleetName] {
        self.drafts.get(object).map_or(&[], |draft| &draft.fleets)
    }

    /// Returns why the mass-deletion guard has paused updates, if it has.
    pub fn paused(&self) -> Option<&str> {
        self.paused.as_deref()
    }

    /// Returns the fleets by name.
    pub fn fleets(&self) -> &BTreeMap<FleetName, FleetReport> {
        &self.fleets
    }

    /// Returns whether any agent is connected.
    pub fn has_connected_agents(&self) -> bool {
        self.fleets.values().any(|fleet| !fleet.applied_counts.is_empty())
    }

    /// If the last connected agent was lost and is still expected, returns whether it timed out, which suggests a network
    /// partition. An agent whose fleet or pod is gone is not expected.
    pub fn last_agent_timed_out(&self) -> Option<bool> {
        let (fleet, agent, timed_out) = self.last_lost.as_ref()?;
        self.fleets.get(fleet)?.agents.contains_key(agent).then_some(*timed_out)
    }

    /// Returns the number of active objects by kind and namespace.
    pub fn object_counts(&self) -> &ObjectCounts {
        &self.object_counts
    }

    /// Counts the current findings by reason.
    pub fn findings_by_reason(&self) -> BTreeMap<&'static str, usize> {
        let of_objects = self.drafts.values().flat_map(|draft| draft.findings.iter().map(|f| f.reason));
        let of_files = self.files.values().flatten().map(|f| f.reason);
        let mut counts = BTreeMap::new();
        for reason in of_objects.chain(of_files) {
            *counts.entry(reason).or_default() += 1;
        }
        counts
    }

    /// Records why updates are paused, or that they resumed.
    pub fn set_paused(&mut self, paused: Option<String>) {
        if self.paused == paused {
            return;
        }
        match &paused {
            Some(why) => tracing::warn!(why, "mass deletion detected; updates paused"),
            None => tracing::info!("updates resumed"),
        }
        self.paused = paused;
        self.revision += 1;
    }

    /// Records applied changes, and those of their objects that are quarantined.
    pub fn changed(&mut self, changes: &[Change], faults: &[ObjectId]) {
        for change in changes {
            let Some(id) = change.object_id() else { continue };
            self.faults.remove(&id);
            self.status_targets.changes(&id);
            self.acme.object_changed(&id, change);
            if let ("IngressClass", Some(classes)) = (id.kind(), &mut self.classes) {
                classes.apply(change);
            }
            if let Change::Put(object) = change {
                if id.kind() == "ProxyFleet" {
                    self.proxy_fleets.insert(id.clone());
                }
                if matches!(**object, Object::Ingress(_) | Object::Gateway(_)) {
                    self.objects.insert(id.clone(), Arc::clone(object));
                }
                self.unpublished.push((id.clone(), object.metadata().generation));
                if !self.active.contains_key(&id) {
                    self.object_counts.add(&id);
                    self.active.insert(id, 0);
                }
            } else {
                self.proxy_fleets.remove(&id);
                self.objects.remove(&id);
                if self.active.remove(&id).is_some() {
                    self.object_counts.remove(&id);
                }
            }
            self.revision += 1;
        }
        self.faults.extend(faults.iter().cloned());
    }

    /// Records a translation result. Returns the objects whose draft was replaced or removed, for
    /// [`Report::redrafted`].
    pub fn translated(&mut self, delta: &Delta) -> Vec<ObjectId> {
        for (object, generation) in std::mem::take(&mut self.unpublished) {
            self.active.get_mut(&object).into_iter().for_each(|known| *known = generation);
            self.revision += 1;
        }
        let is_few = delta.drafts.len() <= object_log::MAX_LOGGED_OBJECTS;
        let mut redrafted = Vec::new();
        for (reference, draft) in &delta.drafts {
            let old = match draft {
                Some(draft) => self.drafts.insert(reference.clone(), Arc::clone(draft)),
                None => self.drafts.remove(reference),
            };
            self.status_targets.mark_dirty(reference);
            self.users.redrafted(reference, old.as_deref(), draft.as_deref());
            self.acme.redrafted(reference, old.as_deref(), draft.as_deref());
            if reference.kind() == "Gateway" {
                self.provisioning.redrafted(reference.key(), draft.as_deref());
            }
            for name in old.iter().flat_map(|old| &old.fleets) {
                if let Some(fleet) = self.fleets.get_mut(name) {
                    fleet.redrafted.remove(reference);
                    fleet.roots.forget(reference);
                }
            }
            if draft.as_deref().is_some_and(object_log::has_warning) {
                self.warned.insert(reference.clone());
            } else {
                self.warned.remove(reference);
            }
            redrafted.extend(old.is_some().then(|| reference.clone()));
            // All replicas get the same result, so only the leader logs it.
            if is_few && self.leads() {
                object_log::log_draft(reference, old.as_deref(), draft.as_deref());
            }
        }
        if !is_few {
            let refused = delta.drafts.values().flatten().filter(|d| d.served != Served::Full).count();
            tracing::info!(objects = delta.drafts.len(), not_fully_served = refused, "statuses changed");
        }
        for (backend, members) in &delta.backends {
            match members {
                Some(members) => self.backends.insert(backend.clone(), Arc::clone(members)),
                None => self.backends.remove(backend),
            };
            match members.as_deref() {
                Some([]) => self.empty_backends.insert(backend.clone()),
                _ => self.empty_backends.remove(backend),
            };
        }
        if !delta.is_empty() {
            self.revision += 1;
        }
        redrafted
    }

    /// Records that the drafts in `delta` are new with the latest generation, and that those of `objects` were replaced.
    pub fn redrafted(&mut self, delta: &Delta, objects: Vec<ObjectId>) {
        for (object, draft) in &delta.drafts {
            for name in draft.iter().flat_map(|draft| &draft.fleets) {
                if let Some(fleet) = self.fleets.get_mut(name) {
                    fleet.roots.object_changed(object);
                }
            }
        }
        for object in objects {
            for name in self.drafts.get(&object).into_iter().flat_map(|draft| &draft.fleets) {
                if let Some(fleet) = self.fleets.get_mut(name) {
                    fleet.redrafted.insert(object.clone(), fleet.version.generation);
                }
            }
        }
    }

    /// Replaces the findings of the given files.
    pub fn files(&mut self, findings: Vec<(std::path::PathBuf, Vec<FileFinding>)>) {
        for (path, findings) in findings {
            let path = display_path(&path);
            let old = self.files.get(&path).cloned().unwrap_or_default();
            if old == findings {
                continue;
            }
            for object in old.iter().filter_map(|f| f.object.as_ref()) {
                let object = ObjectId::from(object);
                if let Some(paths) = self.files_about.get_mut(&object) {
                    paths.remove(&path);
                    if paths.is_empty() {
                        self.files_about.remove(&object);
                    }
                }
            }
            for finding in &findings {
                if !old.contains(finding) {
                    let FileFinding { document, line, reason, message, .. } = finding;
                    tracing::warn!(file = %path, document, line, reason, why = message, "invalid manifest");
                }
                if let Some(object) = &finding.object {
                    self.files_about.entry(object.into()).or_default().insert(path.clone());
                }
            }
            if findings.is_empty() {
                tracing::info!(file = %path, "manifest errors resolved");
                self.files.remove(&path);
            } else {
                self.files.insert(path, findings);
            }
            self.revision += 1;
        }
    }

    /// Adds a fleet without agents.
    pub fn add_fleet(&mut self, name: &FleetName, version: push::Version) {
        self.revision += 1;
        self.fleets.insert(name.clone(), FleetReport { version, ..FleetReport::default() });
        self.restore_workload_pods(name);
    }

    /// Removes a fleet. Later events from its agents are ignored.
    pub fn remove_fleet(&mut self, name: &FleetName) {
        self.revision += 1;
        self.fleets.remove(name);
        self.certificates.remove_fleet(name);
    }

    /// Returns a fleet for modification and increments the revision.
    pub fn fleet_mut(&mut self, name: &FleetName) -> Option<&mut FleetReport> {
        self.revision += 1;
        self.fleets.get_mut(name)
    }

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
            fleet.roots.published(&published.root);
            objects.iter().for_each(|object| fleet.roots.object_changed(object));
        }
        fleet.version = published.version;
        fleet.root = published.root.short();
        fleet.member_version = published.member_version;
        if grew && !objects.is_empty() {
            fleet.waiting.insert(published.version.generation, PendingGeneration { published_at_us: now_us, objects });
            while fleet.waiting.len() > object_log::GENERATIONS {
                fleet.waiting.pop_first();
            }
        }
    }

    /// Returns the objects that use a resource, given as `kind/name`.
    pub fn users_of<'a>(&'a self, fleet: &FleetName, resource: &str) -> impl Iterator<Item = &'a ObjectId> + use<'a> {
        let id = resource.split_once('/').and_then(|(kind, name)| {
            let kind: Kind = kind.parse().ok()?;
            Some(ResourceId { kind, name: Name::from_wire(name) })
        });
        id.map(|id| self.users.of(fleet, &id)).into_iter().flatten()
    }

    /// Returns the objects that use any of these resources.
    pub fn objects_of<'a>(
        &self,
        fleet: &FleetName,
        resources: impl IntoIterator<Item = &'a ResourceId>,
    ) -> BTreeSet<ObjectId> {
        resources.into_iter().flat_map(|id| self.users.of(fleet, id)).cloned().collect()
    }
}
