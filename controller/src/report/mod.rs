//! Combines translation findings with the agents' ACKs and NACKs to report what is live.
//!
//! [`Report`] has one part for each task that writes it: `objects`, `proxies`, `certificates`, `acme`, `provisioning`
//! and `status_targets`. They share one lock, [`SharedReport`], because a status must describe all of them at one
//! moment.
//!
//! | module | subject |
//! |---|---|
//! | `proxies` | what each fleet was sent, what its agents applied, and their health |
//! | `objects` | the findings and Events of objects, where they are live, and why a push was rejected |
//! | `certificates` | the expiry of certificates and CRLs, and ACME orders |
//! | `conditions` | the status of Gateway API objects and ProxyFleets, with the conditions for GitOps tools |
//! | `queries` | the status API's documents and the metrics; [`StatusView`] is the handle for readers |
//! | `history` | the latest changes |
//! | `rollouts` | the state of new fleet settings |

pub(crate) mod certificates;
pub(crate) mod conditions;
pub(crate) mod history;
pub(crate) mod objects;
mod proxies;
pub(crate) mod queries;
mod rollouts;
mod shared;
mod tracked;

use std::collections::BTreeMap;
use std::path::PathBuf;

use manifests::{FileFinding, display_path};
use push::server_session::Role;
use translate::{Change, ClusterState, Delta, FleetName, ObjectId, ObjectKind, Served, Settings};

use certificates::acme::AcmeHosts;
use certificates::revocation_lists;
use conditions::gateway_status;
use conditions::status_targets::StatusTargets;
pub use objects::ObjectReport;
use objects::{object_log, ownership, provisioning};
pub use proxies::agents::{Agent, AgentEvent, AgentSample, ExpectedPods, ProxyPod, Rejection};
pub use proxies::{FleetReport, ProxyReport, WorkloadPods};
pub use queries::view::StatusView;
pub use shared::SharedReport;
use tracked::Tracked;

/// The result of publishing the CA bundle's ConfigMap, by namespace.
pub(crate) type CaBundleStatus = BTreeMap<String, Result<(), String>>;

/// The maximum number of failing objects in a response, and of rejections per agent.
pub(crate) const MAX_LISTED: usize = 100;

/// Kinds that the status document lists even if they belong to another controller.
const LISTED_KINDS: [ObjectKind; 10] = [
    ObjectKind::Ingress,
    ObjectKind::GatewayClass,
    ObjectKind::Gateway,
    ObjectKind::ListenerSet,
    ObjectKind::HttpRoute,
    ObjectKind::GrpcRoute,
    ObjectKind::TlsRoute,
    ObjectKind::TcpRoute,
    ObjectKind::UdpRoute,
    ObjectKind::BackendTlsPolicy,
];

/// The status of all objects, fleets and agents. It does no I/O except logging, and takes time as an argument.
#[derive(Clone, Debug, Default)]
pub struct Report {
    objects: Tracked<ObjectReport>,
    proxies: Tracked<ProxyReport>,
    certificates: Tracked<certificates::Certificates>,
    revocation_lists: Tracked<revocation_lists::RevocationLists>,
    acme: Tracked<AcmeHosts>,
    provisioning: Tracked<provisioning::Provisioning>,
    /// The status writer's view of the API server.
    status_targets: Tracked<StatusTargets>,
    ca_bundles: Tracked<CaBundleStatus>,
    rollouts: Tracked<BTreeMap<FleetName, status::Rollout>>,
    /// The budgets that are nearly full.
    pub(crate) budgets: Vec<translate::BudgetUsage>,
    history: history::History,
    owner_changes: ownership::OwnerChanges,
    /// The ProxyFleets whose new version is being published.
    changed_fleets: Vec<ObjectId>,
    leading_since_us: u64,
    /// This replica's role, or `None` without leader election.
    role: Tracked<Option<Role>>,
    /// Whether the proxies run on this machine, so that Gateways have the loopback address.
    is_local: bool,
}

impl Report {
    /// Applies the settings of translation, before any object is recorded.
    pub(crate) fn configure(&mut self, settings: &Settings) {
        self.is_local = settings.opens_ports;
        self.objects.edit().classes = Some(ClusterState::new(settings.clone()));
        self.acme.edit().namespace.clone_from(&settings.acme_namespace);
    }

    /// Returns what is known about objects.
    pub fn objects(&self) -> &ObjectReport {
        &self.objects
    }

    /// Returns what is known about fleets and their agents.
    pub fn proxies(&self) -> &ProxyReport {
        &self.proxies
    }

    pub(crate) fn acme(&self) -> &AcmeHosts {
        &self.acme
    }

    pub(crate) fn status_targets(&self) -> &StatusTargets {
        &self.status_targets
    }

    /// Returns a counter that increases whenever the status changes.
    pub fn revision(&self) -> u64 {
        self.agent_revision()
            + self.objects.revision()
            + self.certificates.revision()
            + self.revocation_lists.revision()
            + self.acme.revision()
            + self.status_targets.revision()
            + self.ca_bundles.revision()
            + self.rollouts.revision()
            + self.role.revision()
    }

    /// Returns a counter that increases with every event that can complete an object's wait for its proxies.
    pub(crate) fn agent_revision(&self) -> u64 {
        self.proxies.revision() + self.provisioning.revision()
    }

    /// Returns whether this replica is the leader. Only the leader receives ACKs.
    pub fn leads(&self) -> bool {
        self.role.as_ref().is_none_or(|role| *role == Role::Leading)
    }

    /// Sets this replica's role. An agent owes a new leader an ACK only from now on.
    pub fn set_role(&mut self, role: Role, now_us: u64) {
        let follows = |role: &Role| matches!(role, Role::NotLeader { .. });
        if follows(&role) || self.role.as_ref().is_some_and(follows) {
            self.forget_progress();
        }
        if !self.leads() {
            self.leading_since_us = now_us;
            for agent in self.proxies.edit().fleets.values_mut().flat_map(|fleet| fleet.agents.values_mut()) {
                agent.connected_us = now_us;
            }
        }
        *self.role.edit() = Some(role);
    }

    /// Records why updates are paused, or that they resumed.
    pub fn set_paused(&mut self, paused: Option<String>) {
        if self.objects.paused == paused {
            return;
        }
        match &paused {
            Some(why) => tracing::warn!(why, "updates paused"),
            None => tracing::info!("updates resumed"),
        }
        self.objects.edit().paused = paused;
    }

    /// Records which deleted classes and CRDs await confirmation.
    pub(crate) fn set_unconfirmed(&mut self, first_and_why: Option<(ObjectId, String)>, now: history::Now) {
        let (first, unconfirmed) = first_and_why.unzip();
        if self.objects.unconfirmed == unconfirmed {
            return;
        }
        if let Some((first, why)) = first.zip(unconfirmed.as_ref())
            && self.objects.unconfirmed.is_none()
        {
            tracing::warn!(why, "a deletion awaits `scalwsctl confirm`");
            self.record_unconfirmed(&first, why, now);
        }
        self.objects.edit().unconfirmed = unconfirmed;
    }

    /// Records applied changes, and those of their objects that are quarantined.
    pub fn changed(&mut self, changes: &[Change], faults: &[ObjectId]) {
        for change in changes {
            let Some(id) = change.object_id() else { continue };
            if matches!(change, Change::Delete(_)) {
                self.owner_changes.forget(&id);
            }
            self.status_targets.edit().changes(&id);
            self.acme.edit().object_changed(&id, change);
            self.objects.edit().apply(id, change);
        }
        for object in faults {
            self.objects.edit().faults.insert(object.clone());
        }
    }

    /// Records a translation result. Returns the objects whose draft was replaced or removed, for
    /// [`Report::redrafted`].
    pub fn translated(&mut self, delta: &Delta) -> Vec<ObjectId> {
        let is_leader = self.leads();
        let objects = self.objects.edit_if(self.objects.has_unpublished() || !delta.is_empty());
        self.changed_fleets = objects.publish_generations();
        for (backend, members) in &delta.backends {
            objects.set_backend(backend, members.as_ref());
            if objects.empty_backends.contains(backend) {
                objects.users.of_backend(backend).for_each(|user| self.status_targets.edit().mark_dirty(user));
            }
        }
        let is_few = delta.drafts.len() <= object_log::MAX_LOGGED_OBJECTS;
        let mut redrafted = Vec::new();
        for (object, draft) in &delta.drafts {
            let old = objects.set_draft(object, draft.as_ref());
            self.status_targets.edit().mark_dirty(object);
            self.acme.edit().redrafted(object, old.as_deref(), draft.as_deref());
            if object.kind() == ObjectKind::Gateway {
                self.provisioning.edit().redrafted(object.key(), draft.as_deref());
            }
            if old.is_some() != draft.is_some() && old.iter().chain(draft).any(|it| gateway_status::is_affected(it)) {
                self.status_targets.edit().mark_policies_dirty(&object.key().namespace);
            }
            if let Some(old) = &old {
                self.proxies.edit_silently().forget_draft(object, &old.fleets);
                redrafted.push(object.clone());
            }
            // All replicas get the same result, so only the leader logs it.
            if is_few && is_leader {
                object_log::log_draft(object, old.as_deref(), draft.as_deref());
            }
        }
        if !is_few {
            let refused = delta.drafts.values().flatten().filter(|d| d.served != Served::Full).count();
            tracing::info!(objects = delta.drafts.len(), not_fully_served = refused, "statuses changed");
        }
        redrafted
    }

    /// Records that the drafts in `delta` are new with the latest generation, and that those of `objects` were
    /// replaced.
    pub fn redrafted(&mut self, delta: &Delta, objects: Vec<ObjectId>) {
        // `translated` has announced the change.
        let fleets = &mut self.proxies.edit_silently().fleets;
        for object in std::mem::take(&mut self.changed_fleets) {
            if let Some(fleet) = fleets.get_mut(&FleetName::new(&object.key().namespace, &object.key().name)) {
                fleet.settings_version = fleet.version;
            }
        }
        for (object, draft) in &delta.drafts {
            for name in draft.iter().flat_map(|draft| &draft.fleets) {
                if let Some(fleet) = fleets.get_mut(name) {
                    fleet.roots.object_changed(object);
                }
            }
        }
        for object in objects {
            for name in self.objects.drafts.get(&object).into_iter().flat_map(|draft| &draft.fleets) {
                if let Some(fleet) = fleets.get_mut(name) {
                    fleet.redrafted.insert(object.clone(), fleet.version.generation);
                }
            }
        }
    }

    /// Replaces the findings of the given files.
    pub fn files(&mut self, findings: Vec<(PathBuf, Vec<FileFinding>)>) {
        for (path, findings) in findings {
            let path = display_path(&path);
            if self.objects.files.get(&path).map_or(&[][..], Vec::as_slice) != findings {
                self.objects.edit().set_file(path, findings);
            }
        }
    }

    /// Adds a fleet without agents.
    pub fn add_fleet(&mut self, name: &FleetName, version: push::Version) {
        self.proxies.edit().fleets.insert(name.clone(), FleetReport { version, ..FleetReport::default() });
        self.restore_workload_pods(name);
    }

    /// Removes a fleet. Later events from its agents are ignored.
    pub fn remove_fleet(&mut self, name: &FleetName) {
        self.proxies.edit().fleets.remove(name);
        self.certificates.edit().remove_fleet(name);
        self.revocation_lists.edit().remove_fleet(name);
    }

    /// Returns a fleet for modification.
    pub fn fleet_mut(&mut self, name: &FleetName) -> Option<&mut FleetReport> {
        self.proxies.edit().fleets.get_mut(name)
    }
}
