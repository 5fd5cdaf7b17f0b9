//! Caches the API server's copy of objects that get a status, and tracks which ones the status writer must recheck.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use translate::{Addresses, ClusterState, FleetName, NamespacedName, ObjectId, ObjectKind};

use crate::report::Report;
use crate::source::cluster::Stored;

/// An object whose status the controller may write.
#[derive(Clone, Debug)]
pub(crate) struct StatusTarget {
    pub(crate) stored: Arc<Stored>,
    /// Whether the report describes exactly this version. False while a change is being published or is paused.
    pub(crate) is_translated: bool,
}

/// One of the status writer's queues. Each has its own rate, so that no kind waits behind a more numerous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WriteQueue {
    /// The status of GatewayClasses, Gateways and ListenerSets.
    Parents,
    /// The status of Ingresses, routes and policies.
    Routes,
    /// The Events of all objects.
    Events,
}

impl WriteQueue {
    /// Returns the queue that writes the status of a kind.
    pub(crate) fn of_status(kind: ObjectKind) -> WriteQueue {
        match kind {
            ObjectKind::GatewayClass | ObjectKind::Gateway | ObjectKind::ListenerSet => WriteQueue::Parents,
            _ => WriteQueue::Routes,
        }
    }

    fn covers(self, kind: ObjectKind) -> bool {
        self == WriteQueue::Events || self == WriteQueue::of_status(kind)
    }
}

/// Objects whose status may have changed since it was last checked.
#[derive(Clone, Debug, Default)]
struct DirtySet {
    objects: BTreeSet<ObjectId>,
    /// A cursor per kind: all later objects are dirty. This marks a whole kind in constant time.
    kinds: BTreeMap<ObjectKind, NamespacedName>,
}

impl DirtySet {
    fn mark_kinds(&mut self, queue: WriteQueue, which: impl Fn(ObjectKind) -> bool) {
        let kinds = ObjectKind::ALL.into_iter().filter(|kind| queue.covers(*kind) && which(*kind));
        self.kinds.extend(kinds.map(|kind| (kind, NamespacedName::default())));
    }
}

/// The inputs of the status writer that are not part of the translation result.
#[derive(Clone, Debug, Default)]
pub(crate) struct StatusTargets {
    pub(crate) all: BTreeMap<ObjectId, StatusTarget>,
    /// The addresses of each ProxyFleet and of each Gateway's own fleet.
    pub(crate) addresses: BTreeMap<FleetName, Addresses>,
    /// One set per running queue.
    dirty: BTreeMap<WriteQueue, DirtySet>,
}

impl StatusTargets {
    /// Returns whether any queue has objects to check.
    pub(in crate::report) fn has_dirty(&self) -> bool {
        self.dirty.values().any(|dirty| !dirty.objects.is_empty() || !dirty.kinds.is_empty())
    }

    /// Marks an object's status as possibly changed.
    pub(in crate::report) fn mark_dirty(&mut self, object: &ObjectId) {
        if self.dirty.is_empty() || !self.all.contains_key(object) {
            return;
        }
        for (_, dirty) in self.dirty.iter_mut().filter(|(queue, _)| queue.covers(object.kind())) {
            dirty.objects.insert(object.clone());
        }
    }

    fn mark_kinds_dirty(&mut self, which: impl Fn(ObjectKind) -> bool) {
        self.dirty.iter_mut().for_each(|(queue, dirty)| dirty.mark_kinds(*queue, &which));
    }

    /// Marks the Gateways and ListenerSets that a fleet may serve.
    pub(in crate::report) fn mark_gateways_dirty(&mut self, fleet: &FleetName) {
        match fleet.gateway() {
            Some(gateway) => self.mark_dirty(&ObjectId::new(ObjectKind::Gateway, gateway)),
            None => self.mark_kinds_dirty(|kind| kind == ObjectKind::Gateway),
        }
        self.mark_kinds_dirty(|kind| kind == ObjectKind::ListenerSet);
    }

    /// Marks the RoutePolicies of a namespace.
    pub(in crate::report) fn mark_policies_dirty(&mut self, namespace: &str) {
        let first = ObjectId::new(ObjectKind::RoutePolicy, NamespacedName::new(namespace, ""));
        let objects = self.all.range(first..).map(|(object, _)| object);
        let policies =
            objects.take_while(|it| it.kind() == ObjectKind::RoutePolicy && *it.key().namespace == *namespace);
        for policy in policies.cloned().collect::<Vec<_>>() {
            self.mark_dirty(&policy);
        }
    }

    /// Records that a new version of an object is about to be published.
    pub(crate) fn changes(&mut self, object: &ObjectId) {
        if let Some(target) = self.all.get_mut(object) {
            target.is_translated = false;
        }
    }
}

impl Report {
    /// Records the API server's copy of an object, or its deletion. `state` must be published.
    pub(crate) fn set_stored(&mut self, object: &ObjectId, stored: Option<Arc<Stored>>, state: &ClusterState) {
        if let Some(stored) = stored {
            self.status_targets
                .edit_silently()
                .all
                .insert(object.clone(), StatusTarget { stored, is_translated: false });
            self.mark_published(object, state);
        } else {
            let targets = self.status_targets.edit_silently();
            targets.mark_dirty(object);
            targets.all.remove(object);
        }
    }

    /// Records that an object is published in the version that `state` has.
    pub(crate) fn mark_published(&mut self, object: &ObjectId, state: &ClusterState) {
        let targets = self.status_targets.edit_silently();
        let Some(target) = targets.all.get_mut(object) else { return };
        let both = target.stored.object.as_ref().zip(state.object(object));
        // A ProxyFleet may be translated with its last good settings.
        let is_fleet = object.kind() == ObjectKind::ProxyFleet;
        target.is_translated = both.is_some_and(|(stored, known)| {
            Arc::ptr_eq(stored, known) || stored == known || is_fleet && stored.metadata() == known.metadata()
        });
        targets.mark_dirty(object);
    }

    /// Sets the addresses of the fleets.
    pub(crate) fn set_addresses(&mut self, addresses: BTreeMap<FleetName, Addresses>) {
        if self.status_targets.addresses == addresses {
            return;
        }
        let targets = self.status_targets.edit();
        let old = std::mem::replace(&mut targets.addresses, addresses);
        let new = &targets.addresses;
        let changed = old.keys().chain(new.keys()).filter(|fleet| old.get(fleet) != new.get(fleet));
        for gateway in changed.map(FleetName::gateway).collect::<BTreeSet<_>>() {
            match gateway {
                Some(gateway) => targets.mark_dirty(&ObjectId::new(ObjectKind::Gateway, gateway)),
                None => targets.mark_kinds_dirty(|kind| {
                    matches!(kind, ObjectKind::Ingress | ObjectKind::ProxyFleet | ObjectKind::Gateway)
                }),
            }
            targets.mark_kinds_dirty(|kind| kind == ObjectKind::ListenerSet);
        }
    }

    /// Returns the addresses of an object's fleet, or `None` if no ProxyFleet declares the fleet.
    pub(crate) fn addresses_of(&self, object: &ObjectId) -> Option<&[String]> {
        let addresses = self.status_targets.addresses.get(self.objects.fleets_of(object).first()?)?;
        Some(addresses.as_deref().unwrap_or_default())
    }

    /// Marks the users of these resources (`kind/name`) as dirty.
    pub(crate) fn mark_users_dirty(&mut self, fleet: &FleetName, resources: &[String]) {
        let users: Vec<_> =
            resources.iter().flat_map(|resource| self.objects.users_of(fleet, resource)).cloned().collect();
        for user in &users {
            self.status_targets.edit_silently().mark_dirty(user);
        }
    }

    /// Starts tracking dirty objects for a queue. All objects start out dirty.
    pub(crate) fn track_dirty(&mut self, queue: WriteQueue) {
        self.status_targets.edit_silently().dirty.entry(queue).or_default().mark_kinds(queue, Stored::has_status);
    }

    /// Stops tracking dirty objects.
    pub(crate) fn forget_dirty(&mut self) {
        self.status_targets.edit_silently().dirty.clear();
    }

    /// Removes and returns an object that was marked as dirty by itself. It may have been deleted.
    pub(crate) fn pop_dirty(&mut self, queue: WriteQueue) -> Option<ObjectId> {
        self.status_targets.edit_silently().dirty.get_mut(&queue)?.objects.pop_first()
    }

    /// Returns the next object of the kinds that were marked as dirty, and advances past it.
    pub(crate) fn next_of_dirty_kinds(&mut self, queue: WriteQueue) -> Option<ObjectId> {
        let targets = self.status_targets.edit_silently();
        let dirty = targets.dirty.get_mut(&queue)?;
        while let Some((kind, after)) = dirty.kinds.pop_first() {
            let next = targets.all.range((Bound::Excluded(ObjectId::new(kind, after)), Bound::Unbounded)).next();
            if let Some((object, _)) = next.filter(|(object, _)| object.kind() == kind) {
                dirty.kinds.insert(kind, object.key().clone());
                return Some(object.clone());
            }
        }
        None
    }
}
