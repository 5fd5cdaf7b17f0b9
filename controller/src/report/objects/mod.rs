//! Holds what the pipeline knows about objects: their drafts, their findings and the resources that they use.
//!
//! `liveness` decides where an object is live, `rejections` records why a push was rejected, and `events` derives an
//! object's Events.

mod endpoint_slices;
pub(crate) mod events;
pub(super) mod liveness;
pub(super) mod object_log;
pub(crate) mod ownership;
pub(crate) mod provisioning;
mod ranges;
mod rate_limit_store;
mod rejections;
mod resource_users;
mod unclaimed;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Domain, HostName, Kind, Name, ResourceId};
use manifests::FileFinding;
use translate::collections::Table;
use translate::{
    BackendRef, Change, ClusterState, ConditionReason, Draft, FleetName, GatewayStatus, Members, NamespacedName,
    Object, ObjectId, ObjectKind, Reason, Served,
};

use crate::deletion_guard::ObjectCounts;
use endpoint_slices::EndpointSlices;
use resource_users::ResourceUsers;

/// The part of the report that the pipeline writes.
#[derive(Clone, Debug, Default)]
pub struct ObjectReport {
    pub(super) drafts: BTreeMap<ObjectId, Arc<Draft>>,
    /// Objects that have a warning or are not fully served.
    pub(super) warned: BTreeSet<ObjectId>,
    /// All active objects, with the `metadata.generation` that their drafts describe.
    pub(super) active: Table<ObjectId, i64>,
    /// Generations of objects whose translation is not published yet.
    unpublished: Vec<(ObjectId, i64)>,
    object_counts: ObjectCounts,
    /// The active Ingresses and Gateway API objects, to search their hosts and to explain why one has no draft.
    pub(super) sources: BTreeMap<ObjectId, Arc<Object>>,
    /// The settings and the IngressClasses, without any other object.
    pub(super) classes: Option<ClusterState>,
    /// Objects that are quarantined because they crashed or hung translation.
    pub(super) faults: BTreeSet<ObjectId>,
    pub(super) backends: BTreeMap<BackendRef, Members>,
    slices: EndpointSlices,
    /// The keys of `backends` that have no members.
    pub(super) empty_backends: BTreeSet<BackendRef>,
    /// File findings by path, relative to the manifest directory.
    pub(super) files: BTreeMap<String, Vec<FileFinding>>,
    /// Files with a finding about an object.
    pub(super) files_about: BTreeMap<ObjectId, BTreeSet<String>>,
    pub(super) users: ResourceUsers,
    pub(super) proxy_fleets: BTreeSet<ObjectId>,
    pub(super) paused: Option<String>,
    pub(super) unconfirmed: Option<String>,
}

/// Returns whether a draft is of a valid policy that no route uses. It has a draft only in a manifest directory.
pub(super) fn is_unused_policy(draft: &Draft) -> bool {
    let status = draft.gateway.as_ref().map(|gateway| &gateway.status);
    draft.served == Served::Full && matches!(status, Some(GatewayStatus::Policy(ancestors)) if ancestors.is_empty())
}

impl ObjectReport {
    /// Returns the drafts of all translated objects.
    pub fn drafts(&self) -> &BTreeMap<ObjectId, Arc<Draft>> {
        &self.drafts
    }

    /// Returns the active Ingresses and Gateway API objects.
    pub fn sources(&self) -> &BTreeMap<ObjectId, Arc<Object>> {
        &self.sources
    }

    /// Returns whether an object is quarantined because it crashed or hung translation.
    pub fn is_quarantined(&self, object: &ObjectId) -> bool {
        self.faults.contains(object)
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

    /// Returns which deleted classes and CRDs await confirmation, if any do.
    pub fn unconfirmed(&self) -> Option<&str> {
        self.unconfirmed.as_deref()
    }

    /// Returns the number of active objects by kind and namespace.
    pub fn object_counts(&self) -> &ObjectCounts {
        &self.object_counts
    }

    /// Returns the number of a backend's ready endpoints, unless it has a DNS name instead.
    pub(crate) fn endpoint_count(&self, backend: &BackendRef) -> Option<usize> {
        self.backends.get(backend).map(|members| members.len())
    }

    /// Returns the objects that use a backend in any fleet.
    pub(crate) fn users_of_backend(&self, backend: &BackendRef) -> impl Iterator<Item = &ObjectId> {
        self.users.of_backend(backend)
    }

    /// Returns the EndpointSlices of a Service.
    pub(crate) fn endpoint_slices_of(&self, service: &NamespacedName) -> Vec<Arc<Object>> {
        self.slices.of(service)
    }

    /// Returns the backends of an object that have no ready endpoint.
    pub(super) fn empty_backends_of(&self, object: &ObjectId) -> BTreeSet<BackendRef> {
        let Some(draft) = self.drafts.get(object) else { return BTreeSet::new() };
        if self.empty_backends.is_empty() {
            return BTreeSet::new();
        }
        let mut backends = resource_users::backends(&draft.resources);
        backends.retain(|backend| self.empty_backends.contains(backend));
        backends
    }

    /// Returns the objects with a backend that does not exist or has no ready endpoint.
    pub(super) fn without_backend(&self) -> BTreeSet<&ObjectId> {
        let is_missing = |draft: &Arc<Draft>| {
            draft.findings.iter().any(|it| [Reason::ServiceNotFound, Reason::PortNotFound].contains(&it.reason))
                || draft.nested_conditions().iter().any(|it| it.reason == ConditionReason::BackendNotFound.as_str())
        };
        let missing = self.warned.iter().filter(|object| self.drafts.get(object).is_some_and(is_missing));
        missing.chain(self.empty_backends.iter().flat_map(|backend| self.users.of_backend(backend))).collect()
    }

    /// Counts the current findings by reason.
    pub fn findings_by_reason(&self) -> BTreeMap<&'static str, usize> {
        let of_objects = self.drafts.values().flat_map(|draft| draft.findings.iter().map(|f| f.reason.as_str()));
        let of_files = self.files.values().flatten().map(|f| f.reason);
        let mut counts = BTreeMap::new();
        for reason in of_objects.chain(of_files) {
            *counts.entry(reason).or_default() += 1;
        }
        counts
    }

    /// Returns the objects that use a resource, given as `kind/name`.
    pub fn users_of<'a>(&'a self, fleet: &FleetName, resource: &str) -> impl Iterator<Item = &'a ObjectId> + use<'a> {
        let id = resource.split_once('/').and_then(|(kind, name)| {
            let kind: Kind = kind.parse().ok()?;
            Some(ResourceId { kind, name: Name::from_wire(name) })
        });
        id.map(|id| self.users.of(fleet, &id)).into_iter().flatten()
    }

    /// See [`ResourceUsers::of_name`].
    pub(crate) fn users_of_name(
        &self,
        fleet: &FleetName,
        host: &HostName,
        covering: &[Domain],
        namespace: Option<&str>,
    ) -> Option<Vec<ObjectId>> {
        self.users.of_name(fleet, host, covering, namespace)
    }

    /// Returns the objects that use any of these resources.
    pub fn objects_of<'a>(
        &self,
        fleet: &FleetName,
        resources: impl IntoIterator<Item = &'a ResourceId>,
    ) -> BTreeSet<ObjectId> {
        resources.into_iter().flat_map(|id| self.users.of(fleet, id)).cloned().collect()
    }

    /// Records an applied change of the object `id`.
    pub(super) fn apply(&mut self, id: ObjectId, change: &Change) {
        self.faults.remove(&id);
        if let (ObjectKind::IngressClass, Some(classes)) = (id.kind(), &mut self.classes) {
            classes.apply(change);
        }
        if id.kind() == ObjectKind::EndpointSlice {
            self.slices.apply(id.key(), change);
        }
        let Change::Put(object) = change else {
            self.proxy_fleets.remove(&id);
            self.sources.remove(&id);
            if self.active.remove(&id).is_some() {
                self.object_counts.remove(&id);
            }
            return;
        };
        if id.kind() == ObjectKind::ProxyFleet {
            self.proxy_fleets.insert(id.clone());
        }
        if matches!(**object, Object::Ingress(_) | Object::Gateway(_)) {
            self.sources.insert(id.clone(), Arc::clone(object));
        }
        self.unpublished.push((id.clone(), object.metadata().generation));
        if !self.active.contains_key(&id) {
            self.object_counts.add(&id);
            self.active.insert(id, 0);
        }
    }

    pub(super) fn has_unpublished(&self) -> bool {
        !self.unpublished.is_empty()
    }

    /// Records that the drafts now describe the generations that were applied. Returns the ProxyFleets among them.
    pub(super) fn publish_generations(&mut self) -> Vec<ObjectId> {
        let mut fleets = Vec::new();
        for (object, generation) in std::mem::take(&mut self.unpublished) {
            if let Some(known) = self.active.get_mut(&object) {
                *known = generation;
            }
            if object.kind() == ObjectKind::ProxyFleet {
                fleets.push(object);
            }
        }
        fleets
    }

    /// Replaces or removes a draft, and returns the previous one.
    pub(super) fn set_draft(&mut self, object: &ObjectId, draft: Option<&Arc<Draft>>) -> Option<Arc<Draft>> {
        let old = match draft {
            Some(draft) => self.drafts.insert(object.clone(), Arc::clone(draft)),
            None => self.drafts.remove(object),
        };
        let draft = draft.map(Arc::as_ref);
        self.users.redrafted(object, old.as_deref(), draft);
        if draft.is_some_and(object_log::has_warning) {
            self.warned.insert(object.clone());
        } else {
            self.warned.remove(object);
        }
        old
    }

    /// Replaces or removes the members of a backend.
    pub(super) fn set_backend(&mut self, backend: &BackendRef, members: Option<&Members>) {
        match members {
            Some(members) => self.backends.insert(backend.clone(), Arc::clone(members)),
            None => self.backends.remove(backend),
        };
        if members.is_some_and(|members| members.is_empty()) {
            self.empty_backends.insert(backend.clone());
        } else {
            self.empty_backends.remove(backend);
        }
    }

    /// Replaces the findings of a file, and logs the new ones.
    pub(super) fn set_file(&mut self, path: String, findings: Vec<FileFinding>) {
        let old = self.files.get(&path).cloned().unwrap_or_default();
        for object in old.iter().filter_map(|finding| ObjectId::of(finding.object.as_ref()?)) {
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
            if let Some(object) = finding.object.as_ref().and_then(ObjectId::of) {
                self.files_about.entry(object).or_default().insert(path.clone());
            }
        }
        if findings.is_empty() {
            tracing::info!(file = %path, "manifest errors resolved");
            self.files.remove(&path);
        } else {
            self.files.insert(path, findings);
        }
    }
}
