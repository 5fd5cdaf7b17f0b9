//! Caches the API server's copy of objects that get a status, and tracks which ones the status writer must recheck.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use translate::{Addresses, FleetName, NamespacedName, Object, ObjectId, World};

use super::Report;
use crate::source::cluster::{KINDS, Stored};

/// An object whose status the controller may write.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub(crate) stored: Arc<Stored>,
    /// Whether the report describes exactly this version. False while a change is being published or is paused.
    pub(crate) is_translated: bool,
}

/// Objects whose status may have changed since it was last checked.
#[derive(Clone, Debug, Default)]
struct Touched {
    objects: BTreeSet<ObjectId>,
    /// A cursor per kind: all later objects are dirty. This marks a whole kind in constant time.
    kinds: BTreeMap<&'static str, NamespacedName>,
}

/// The inputs of the status writer that are not part of the translation result.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subjects {
    pub(crate) all: BTreeMap<ObjectId, Subject>,
    /// The addresses of each ProxyFleet.
    pub(crate) addresses: BTreeMap<FleetName, Addresses>,
    /// The Gateways of this controller's classes.
    pub(crate) gateways: BTreeSet<NamespacedName>,
    /// `None` while the status writer is not running.
    touched: Option<Touched>,
}

impl Subjects {
    /// Marks an object's status as possibly changed.
    pub(crate) fn touch(&mut self, object: &ObjectId) {
        if let Some(touched) = &mut self.touched
            && self.all.contains_key(object)
        {
            touched.objects.insert(object.clone());
        }
    }

    fn touch_kinds(&mut self, which: impl Fn(&str) -> bool) {
        let Some(touched) = &mut self.touched else { return };
        let kinds = KINDS.iter().map(|kind| kind.name).filter(|kind| which(kind));
        touched.kinds.extend(kinds.map(|kind| (kind, NamespacedName::default())));
    }

    /// Records that a new version of an object is about to be published.
    pub(crate) fn changes(&mut self, object: &ObjectId) {
        if let Some(subject) = self.all.get_mut(object) {
            subject.is_translated = false;
        }
    }
}

impl Report {
    /// Records the API server's copy of an object, or its deletion. `state` must be published.
    pub(crate) fn set_stored(&mut self, object: &ObjectId, stored: Option<Arc<Stored>>, world: &World) {
        if let Some(stored) = stored {
            self.subjects.all.insert(object.clone(), Subject { stored, is_translated: false });
            self.settle(object, world);
        } else {
            self.subjects.touch(object);
            self.subjects.all.remove(object);
        }
    }

    /// Records that an object is published in the version that `state` has.
    pub(crate) fn settle(&mut self, object: &ObjectId, world: &World) {
        let Some(subject) = self.subjects.all.get_mut(object) else { return };
        let both = subject.stored.object.as_ref().zip(world.object(object));
        subject.is_translated = both.is_some_and(|(stored, known)| Arc::ptr_eq(stored, known) || stored == known);
        self.subjects.touch(object);
    }

    /// Sets the addresses of the fleets.
    pub(crate) fn set_addresses(&mut self, addresses: BTreeMap<FleetName, Addresses>) {
        if self.subjects.addresses != addresses {
            self.subjects.addresses = addresses;
            self.subjects.touch_kinds(|kind| matches!(kind, "Ingress" | "ProxyFleet"));
            self.revision += 1;
        }
    }

    /// Sets the Gateways of this controller's classes.
    pub(crate) fn set_gateways(&mut self, gateways: BTreeSet<NamespacedName>) {
        if self.subjects.gateways != gateways {
            self.subjects.gateways = gateways;
            self.subjects.touch_kinds(|kind| kind == "Gateway" || kind.ends_with("Route"));
        }
    }

    /// Returns whether an object is another controller's Gateway, or a route that attaches to none of this
    /// controller's.
    pub(crate) fn is_foreign(&self, object: &ObjectId) -> bool {
        let subject = (object.kind() != "Ingress").then(|| self.subjects.all.get(object)).flatten();
        let Some(Object::Gateway(it)) = subject.and_then(|subject| subject.stored.object.as_deref()) else {
            return false;
        };
        let Some(parents) = it.parents() else { return !self.subjects.gateways.contains(object.key()) };
        !parents.iter().any(|parent| {
            let namespace = parent.namespace.as_deref().unwrap_or(it.metadata.namespace());
            self.subjects.gateways.contains(&NamespacedName::new(namespace, &parent.name))
        })
    }

    /// Returns the addresses of an object's fleet, or `None` if no ProxyFleet declares the fleet.
    pub(crate) fn addresses_of(&self, object: &ObjectId) -> Option<&[String]> {
        let addresses = self.subjects.addresses.get(self.fleets_of(object).first()?)?;
        Some(addresses.as_deref().unwrap_or_default())
    }

    /// Marks the users of these resources (`kind/name`) as dirty.
    pub(crate) fn touch_users(&mut self, fleet: &FleetName, resources: &[String]) {
        let users: Vec<_> = resources.iter().flat_map(|resource| self.users_of(fleet, resource)).cloned().collect();
        users.iter().for_each(|user| self.subjects.touch(user));
    }

    /// Starts or stops tracking dirty objects. All objects start out dirty.
    pub(crate) fn note_touched(&mut self, is_wanted: bool) {
        self.subjects.touched = is_wanted.then(Touched::default);
        self.subjects.touch_kinds(Stored::is_kept_of);
    }

    /// Removes and returns a dirty object, which may have been deleted.
    pub(crate) fn next_touched(&mut self) -> Option<ObjectId> {
        let touched = self.subjects.touched.as_mut()?;
        while let Some((kind, after)) = touched.kinds.pop_first() {
            let next = self.subjects.all.range((Bound::Excluded(ObjectId::new(kind, after)), Bound::Unbounded)).next();
            if let Some((object, _)) = next.filter(|(object, _)| object.kind() == kind) {
                touched.kinds.insert(kind, object.key().clone());
                return Some(object.clone());
            }
        }
        touched.objects.pop_first()
    }
}
