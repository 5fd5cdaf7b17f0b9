//! The ledger stores the current translation and derives a delta from the writes of each step.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;
use std::sync::Arc;

use bytes::Bytes;
use config::{Resource, ResourceId, SecretDigest};

use crate::cluster::FleetName;
use crate::collections::Table;
use crate::model::{
    BackendRef, Delta, Draft, FleetConfig, FleetDelta, GatewayStatus, Members, ParentDraft, Translation,
};
use crate::objects::{ObjectId, SecretBytes};

#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    fleets: BTreeMap<FleetName, FleetLedger>,
    /// Fleets that were removed in this step.
    ended: BTreeSet<FleetName>,
    /// Fleets that were written to in this step.
    written: BTreeSet<FleetName>,
    drafts: Tracked<ObjectId, Arc<Draft>>,
    backends: Tracked<BackendRef, Members>,
    /// The names in the drafts of this step whose resources were not stored yet.
    new_names: Table<ResourceId, ()>,
}

#[derive(Clone, Debug, Default)]
struct FleetLedger {
    resources: Tracked<ResourceId, Contents>,
    secrets: Tracked<SecretDigest, SecretBytes>,
    /// A [`BackendRef`] has the parts of a set's name, and shares them with the other tables.
    members: Tracked<BackendRef, Members>,
}

/// A [`Resource`] without its ID. Most have no secrets, and then need no more room than their bytes.
#[derive(Clone, Debug, PartialEq)]
enum Contents {
    Plain(Bytes),
    WithSecrets(Box<(Bytes, Vec<SecretDigest>)>),
}

impl Contents {
    fn new(Resource { bytes, secrets, .. }: Resource) -> Contents {
        if secrets.is_empty() { Contents::Plain(bytes) } else { Contents::WithSecrets(Box::new((bytes, secrets))) }
    }

    fn resource(&self, id: &ResourceId) -> Resource {
        let (bytes, secrets) = match self {
            Contents::Plain(bytes) => (bytes.clone(), Vec::new()),
            Contents::WithSecrets(both) => (**both).clone(),
        };
        Resource { id: id.clone(), bytes, secrets }
    }
}

/// A table that reports what a step has changed.
#[derive(Clone, Debug)]
struct Tracked<K: Ord + Hash, V> {
    now: Table<K, V>,
    /// The replaced value of each write, in order. `None` during the first step, in which everything is new.
    replaced: Option<Vec<(K, Option<V>)>>,
}

impl<K: Ord + Hash, V> Default for Tracked<K, V> {
    fn default() -> Tracked<K, V> {
        Tracked { now: Table::default(), replaced: None }
    }
}

impl<K: Ord + Hash + Clone, V: Clone + PartialEq> Tracked<K, V> {
    /// Sets or removes a value.
    fn write(&mut self, key: &K, value: Option<V>) {
        if self.now.get(key) != value.as_ref() {
            let old = self.now.set(key, value);
            if let Some(replaced) = &mut self.replaced {
                replaced.push((key.clone(), old));
            }
        }
    }

    /// Finishes the step, and passes each changed key with its new value to `report`, in key order.
    fn finish(&mut self, mut report: impl FnMut(&K, Option<&V>)) {
        let Some(mut replaced) = self.replaced.replace(Vec::new()) else {
            for (key, value) in self.now.sorted() {
                report(key, Some(value));
            }
            return;
        };

        // The sort is stable, so the first entry of a key has its value from before the step.
        replaced.sort_by(|(one, _), (other, _)| one.cmp(other));
        replaced.dedup_by(|(later, _), (first, _)| later == first);

        for (key, old) in replaced {
            let new = self.now.get(&key);
            if new != old.as_ref() {
                report(&key, new);
            }
        }
    }

    /// Finishes the step and returns its changes, with each key converted by `name`.
    fn changes<N: Ord>(&mut self, name: fn(&K) -> N) -> BTreeMap<N, Option<V>> {
        let mut changes = Vec::new();
        self.finish(|key, value| changes.push((name(key), value.cloned())));
        changes.into_iter().collect()
    }

    fn copy<N: Ord, T>(&self, entry: fn(&K, &V) -> (N, T)) -> BTreeMap<N, T> {
        self.now.sorted().into_iter().map(|(key, value)| entry(key, value)).collect()
    }
}

fn cloned<K: Clone, V: Clone>(key: &K, value: &V) -> (K, V) {
    (key.clone(), value.clone())
}

impl Ledger {
    /// Adds a fleet. Writes to unknown fleets are ignored.
    pub(crate) fn fleet(&mut self, fleet: &FleetName) {
        self.fleets.entry(fleet.clone()).or_default();
    }

    /// Removes a fleet with all its contents.
    pub(crate) fn end_fleet(&mut self, fleet: &FleetName) {
        if self.fleets.remove(fleet).is_some() {
            self.ended.insert(fleet.clone());
        }
    }

    fn for_writing(&mut self, fleet: &FleetName) -> Option<&mut FleetLedger> {
        self.written.insert(fleet.clone());
        self.fleets.get_mut(fleet)
    }

    pub(crate) fn put(&mut self, fleet: &FleetName, resource: Resource) {
        self.resource(fleet, &resource.id.clone(), Some(resource));
    }

    pub(crate) fn resource(&mut self, fleet: &FleetName, id: &ResourceId, value: Option<Resource>) {
        let shared = self.new_names.key(id).cloned();
        if let Some(fleet) = self.for_writing(fleet) {
            fleet.resources.write(shared.as_ref().unwrap_or(id), value.map(Contents::new));
        }
    }

    pub(crate) fn secret(&mut self, fleet: &FleetName, digest: &SecretDigest, value: Option<SecretBytes>) {
        if let Some(fleet) = self.for_writing(fleet) {
            fleet.secrets.write(digest, value);
        }
    }

    pub(crate) fn members(&mut self, fleet: &FleetName, set: &BackendRef, value: Option<Members>) {
        if let Some(fleet) = self.for_writing(fleet) {
            fleet.members.write(set, value);
        }
    }

    pub(crate) fn draft(&mut self, object: &ObjectId, value: Option<Arc<Draft>>) {
        self.drafts.write(object, value);
    }

    /// Makes a new draft share the names of its resources with the ledger, instead of holding copies.
    pub(crate) fn share_names(&mut self, draft: &mut Arc<Draft>) {
        let Some(draft) = Arc::get_mut(draft) else { return };
        let mut share = |fleet: &FleetName, id: &mut ResourceId| {
            let stored = self.fleets.get(fleet).and_then(|fleet| fleet.resources.now.key(id));
            match stored.or_else(|| self.new_names.key(id)) {
                Some(stored) => id.clone_from(stored),
                None => {
                    self.new_names.insert(id.clone(), ());
                }
            }
        };

        for (fleet, id) in draft.resources.iter_mut() {
            share(fleet, id);
        }
        if let Some(GatewayStatus::Route(parents)) = draft.gateway.as_mut().map(|gateway| &mut gateway.status) {
            for ParentDraft { fleet, resources, .. } in parents {
                let Some(fleet) = fleet else { continue };
                for id in resources.iter_mut() {
                    share(fleet, id);
                }
            }
        }
    }

    pub(crate) fn backend(&mut self, backend: &BackendRef, value: Option<Members>) {
        self.backends.write(backend, value);
    }

    pub(crate) fn drafts(&self) -> &Table<ObjectId, Arc<Draft>> {
        &self.drafts.now
    }

    pub(crate) fn fleets(&self) -> impl Iterator<Item = &FleetName> {
        self.fleets.keys()
    }

    pub(crate) fn bytes(&self, fleet: &FleetName, id: &ResourceId) -> Option<Bytes> {
        Some(self.fleets.get(fleet)?.resources.now.get(id)?.resource(id).bytes)
    }

    pub(crate) fn ids(&self, fleet: &FleetName) -> impl Iterator<Item = &ResourceId> + use<'_> {
        self.fleets.get(fleet).into_iter().flat_map(|fleet| fleet.resources.now.sorted()).map(|(id, _)| id)
    }

    pub(crate) fn translation(&self) -> Translation {
        let fleets = self.fleets.iter().map(|(name, fleet)| {
            let config = FleetConfig {
                resources: fleet.resources.copy(|id, contents| (id.clone(), contents.resource(id))),
                members: fleet.members.copy(|set, members| (set.set_name(), members.clone())),
                secrets: fleet.secrets.copy(cloned),
            };
            (name.clone(), config)
        });
        Translation { fleets: fleets.collect(), drafts: self.drafts.copy(cloned), backends: self.backends.copy(cloned) }
    }

    /// Finishes the step and returns its net changes.
    pub(crate) fn finish(&mut self) -> Delta {
        self.new_names = Table::default();

        let ended = std::mem::take(&mut self.ended).into_iter().map(|name| (name, FleetDelta::ended()));
        let written = std::mem::take(&mut self.written).into_iter();
        let fleets = written.filter_map(|name| self.fleets.get_mut(&name).map(|fleet| (name, fleet.finish())));
        Delta {
            fleets: fleets.filter(|(_, delta)| !delta.is_empty()).chain(ended).collect(),
            drafts: self.drafts.changes(ObjectId::clone),
            backends: self.backends.changes(BackendRef::clone),
        }
    }
}

impl FleetLedger {
    fn finish(&mut self) -> FleetDelta {
        let mut delta = FleetDelta { sets: self.members.changes(BackendRef::set_name), ..FleetDelta::default() };
        self.resources.finish(|id, contents| match contents {
            Some(contents) => delta.puts.push(contents.resource(id)),
            None => delta.removes.push(id.clone()),
        });
        self.secrets.finish(|digest, bytes| match bytes {
            Some(bytes) => {
                delta.secrets_added.insert(digest.clone(), bytes.clone());
            }
            None => delta.secrets_removed.push(digest.clone()),
        });
        delta
    }
}
