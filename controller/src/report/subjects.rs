//! The objects that are told their status, as the API server has them, and which of them have to be looked at again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use translate::{Addresses, FleetName, NamespacedName, Object, ObjectId, World};

use super::Report;
use crate::source::cluster::{KINDS, Stored};

/// An object at the API server.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub(crate) stored: Arc<Stored>,
    /// Whether the report speaks of this very version. It does not while a change is being published, or is held.
    pub(crate) is_translated: bool,
}

/// What may have another status than when it was looked at last.
#[derive(Clone, Debug, Default)]
struct Touched {
    objects: BTreeSet<ObjectId>,
    /// All objects of a kind after a name: noting that costs the same however many there are.
    kinds: BTreeMap<&'static str, NamespacedName>,
}

/// See the module.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subjects {
    pub(crate) all: BTreeMap<ObjectId, Subject>,
    /// Of every ProxyFleet.
    pub(crate) addresses: BTreeMap<FleetName, Addresses>,
    /// The Gateways of our classes.
    pub(crate) gateways: BTreeSet<NamespacedName>,
    /// None while nobody writes.
    touched: Option<Touched>,
}

impl Subjects {
    /// Something that is said of an object may be different.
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

    /// Another version of an object is about to be published.
    pub(crate) fn changes(&mut self, object: &ObjectId) {
        if let Some(subject) = self.all.get_mut(object) {
            subject.is_translated = false;
        }
    }
}

impl Report {
    /// Notes what the API server has of an object, or that it is gone. `world` is what is published.
    pub(crate) fn set_stored(&mut self, object: &ObjectId, stored: Option<Arc<Stored>>, world: &World) {
        if let Some(stored) = stored {
            self.subjects.all.insert(object.clone(), Subject { stored, is_translated: false });
            self.settle(object, world);
        } else {
            self.subjects.touch(object);
            self.subjects.all.remove(object);
        }
    }

    /// Notes that an object is published as `world` has it.
    pub(crate) fn settle(&mut self, object: &ObjectId, world: &World) {
        let Some(subject) = self.subjects.all.get_mut(object) else { return };
        let both = subject.stored.object.as_ref().zip(world.object(object));
        subject.is_translated = both.is_some_and(|(stored, known)| Arc::ptr_eq(stored, known) || stored == known);
        self.subjects.touch(object);
    }

    /// Notes where fleets are reached.
    pub(crate) fn set_addresses(&mut self, addresses: BTreeMap<FleetName, Addresses>) {
        if self.subjects.addresses != addresses {
            self.subjects.addresses = addresses;
            self.subjects.touch_kinds(|kind| matches!(kind, "Ingress" | "ProxyFleet"));
            self.revision += 1;
        }
    }

    /// Notes which Gateways are of our classes.
    pub(crate) fn set_gateways(&mut self, gateways: BTreeSet<NamespacedName>) {
        if self.subjects.gateways != gateways {
            self.subjects.gateways = gateways;
            self.subjects.touch_kinds(|kind| kind == "Gateway" || kind.ends_with("Route"));
        }
    }

    /// Whether an object at the API server is a Gateway of another controller, or a route to none of ours.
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

    /// The addresses of an object's fleet; none when no ProxyFleet declares that.
    pub(crate) fn addresses_of(&self, object: &ObjectId) -> Option<&[String]> {
        let addresses = self.subjects.addresses.get(self.fleets_of(object).first()?)?;
        Some(addresses.as_deref().unwrap_or_default())
    }

    /// There is a new verdict on these resources (`kind/name`).
    pub(crate) fn touch_users(&mut self, fleet: &FleetName, resources: &[String]) {
        let users: Vec<_> = resources.iter().flat_map(|resource| self.users_of(fleet, resource)).cloned().collect();
        users.iter().for_each(|user| self.subjects.touch(user));
    }

    /// Begins to note what is touched, which is everything at first; or ends that.
    pub(crate) fn note_touched(&mut self, is_wanted: bool) {
        self.subjects.touched = is_wanted.then(Touched::default);
        self.subjects.touch_kinds(Stored::is_kept_of);
    }

    /// Takes out one of the objects that were touched. It may be gone.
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
