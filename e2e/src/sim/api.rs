//! The simulated API server stores versioned objects and an event log per kind.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::ObjectRef;
use controller::source::cluster::{Event, Item, ObjectVersion, Uid, Version};
use translate::Object;

use super::manifests::Objects;

pub(crate) const KINDS: [&str; 6] = ["ProxyFleet", "Ingress", "IngressClass", "Service", "EndpointSlice", "Secret"];

#[derive(Debug)]
struct Stored {
    object: Arc<Object>,
    uid: u64,
    version: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Api {
    /// Counts every write.
    pub(crate) revision: u64,
    uids: u64,
    held: BTreeMap<ObjectRef, Stored>,
    log: BTreeMap<&'static str, Vec<(u64, Event)>>,
}

/// How complete a list response is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum List {
    Whole,
    /// Up to three objects from this offset, which is less than half of any guarded kind.
    Part(usize),
    Empty,
}

impl Api {
    /// Updates the store to match `objects` and logs the events.
    pub(crate) fn follow(&mut self, objects: &Objects) {
        // Most turns change no object, and the lookups below would take a third of a run.
        let stored = self.held.values().map(|stored| Arc::as_ptr(&stored.object));
        if stored.eq(objects.values().map(Arc::as_ptr)) {
            return;
        }
        let gone = |reference: &&ObjectRef| !objects.contains_key(*reference);
        let gone: Vec<ObjectRef> = self.held.keys().filter(gone).cloned().collect();
        for reference in gone {
            self.revision += 1;
            if let Some(Stored { object, uid, .. }) = self.held.remove(&reference) {
                let trace = trace(&object, uid, self.revision);
                self.happens(&reference.kind, Event::Deleted(trace));
            }
        }
        for (reference, object) in objects {
            if let Some(known) = self.held.get_mut(reference)
                && known.object == *object
            {
                known.object = Arc::clone(object);
                continue;
            }
            self.revision += 1;
            let uid = self.held.get(reference).map(|known| known.uid).unwrap_or_else(|| {
                self.uids += 1;
                self.uids
            });
            let stored = Stored { object: Arc::clone(object), uid, version: self.revision };
            self.happens(&reference.kind, Event::Put(item(&stored)));
            self.held.insert(reference.clone(), stored);
        }
    }

    fn happens(&mut self, kind: &str, event: Event) {
        let kind = KINDS.into_iter().find(|known| *known == kind).expect("a kind of the simulation");
        self.log.entry(kind).or_default().push((self.revision, event));
    }

    fn of<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Stored> {
        self.held.iter().filter(move |(reference, _)| reference.kind == kind).map(|(_, stored)| stored)
    }

    pub(crate) fn list(&self, kind: &str, list: List) -> Vec<Item> {
        let all: Vec<Item> = self.of(kind).map(item).collect();
        match list {
            List::Whole => all,
            List::Empty => Vec::new(),
            List::Part(which) => {
                let count = all.len().max(1);
                (0..3.min(count)).filter_map(|n| all.get((which + n) % count).cloned()).collect()
            }
        }
    }

    pub(crate) fn versions(&self, kind: &str) -> Vec<ObjectVersion> {
        self.of(kind).map(|stored| trace(&stored.object, stored.uid, stored.version)).collect()
    }

    /// Returns a kind's events with their revisions.
    pub(crate) fn log(&self, kind: &str) -> &[(u64, Event)] {
        self.log.get(kind).map_or(&[], Vec::as_slice)
    }
}

fn item(stored: &Stored) -> Item {
    let ObjectVersion { key, uid, version } = trace(&stored.object, stored.uid, stored.version);
    Item { key, uid, version, written: None, writer: None, stored: None, object: Ok(Arc::clone(&stored.object)) }
}

fn trace(object: &Object, uid: u64, version: u64) -> ObjectVersion {
    ObjectVersion { key: object.key().clone(), uid: Uid::Uuid(uid.into()), version: Version::Number(version) }
}
