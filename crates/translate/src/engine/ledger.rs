//! The ledger stores the current translation and derives a delta from the writes of each step.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;
use std::sync::Arc;

use config::{MemberSetName, Resource, ResourceId, SecretDigest};

use crate::cluster::FleetName;
use crate::collections::Table;
use crate::model::{BackendRef, Delta, Draft, FleetConfig, FleetDelta, Members, Translation};
use crate::objects::{ObjectId, SecretBytes};

/// The values of the written keys before the step; `None` if a key was absent.
type Before<K, V> = BTreeMap<K, Option<V>>;

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    fleets: BTreeMap<FleetName, FleetLedger>,
    /// Fleets that were removed in this step.
    ended: BTreeSet<FleetName>,
    /// Fleets that were written to in this step.
    written: BTreeSet<FleetName>,
    drafts: Table<ObjectId, Arc<Draft>>,
    backends: Table<BackendRef, Members>,
    drafts_before: Before<ObjectId, Arc<Draft>>,
    backends_before: Before<BackendRef, Members>,
}

#[derive(Debug, Default)]
struct FleetLedger {
    resources: Table<ResourceId, Resource>,
    secrets: Table<SecretDigest, SecretBytes>,
    members: Table<MemberSetName, Members>,
    resources_before: Before<ResourceId, Resource>,
    secrets_before: Before<SecretDigest, SecretBytes>,
    members_before: Before<MemberSetName, Members>,
}

/// Sets or removes a value, and remembers the value from before the step.
fn write<K: Ord + Hash + Clone, V: PartialEq>(
    now: &mut Table<K, V>,
    before: &mut Before<K, V>,
    key: &K,
    value: Option<V>,
) {
    if now.get(key) == value.as_ref() {
        return;
    }
    let old = match value {
        Some(value) => now.insert(key.clone(), value),
        None => now.remove(key),
    };
    before.entry(key.clone()).or_insert(old);
}

/// Returns the keys that changed in this step with their new values; `None` if removed.
fn changed<K: Ord + Hash, V: Clone + PartialEq>(before: &mut Before<K, V>, now: &Table<K, V>) -> Vec<(K, Option<V>)> {
    let before = std::mem::take(before).into_iter();
    before
        .filter_map(|(key, old)| {
            let new = now.get(&key);
            (new != old.as_ref()).then(|| {
                let new = new.cloned();
                (key, new)
            })
        })
        .collect()
}

fn copy<K: Ord + Hash + Clone, V: Clone>(table: &Table<K, V>) -> BTreeMap<K, V> {
    table.sorted().into_iter().map(|(key, value)| (key.clone(), value.clone())).collect()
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

    pub(crate) fn resource(&mut self, fleet: &FleetName, id: &ResourceId, value: Option<Resource>) {
        if let Some(fleet) = self.for_writing(fleet) {
            write(&mut fleet.resources, &mut fleet.resources_before, id, value);
        }
    }

    pub(crate) fn secret(&mut self, fleet: &FleetName, digest: &SecretDigest, value: Option<SecretBytes>) {
        if let Some(fleet) = self.for_writing(fleet) {
            write(&mut fleet.secrets, &mut fleet.secrets_before, digest, value);
        }
    }

    pub(crate) fn members(&mut self, fleet: &FleetName, set: &MemberSetName, value: Option<Members>) {
        if let Some(fleet) = self.for_writing(fleet) {
            write(&mut fleet.members, &mut fleet.members_before, set, value);
        }
    }

    pub(crate) fn draft(&mut self, object: &ObjectId, value: Option<Arc<Draft>>) {
        write(&mut self.drafts, &mut self.drafts_before, object, value);
    }

    pub(crate) fn backend(&mut self, backend: &BackendRef, value: Option<Members>) {
        write(&mut self.backends, &mut self.backends_before, backend, value);
    }

    pub(crate) fn translation(&self) -> Translation {
        let fleets = self.fleets.iter().map(|(name, fleet)| {
            let config = FleetConfig {
                resources: copy(&fleet.resources),
                members: copy(&fleet.members),
                secrets: copy(&fleet.secrets),
            };
            (name.clone(), config)
        });
        Translation { fleets: fleets.collect(), drafts: copy(&self.drafts), backends: copy(&self.backends) }
    }

    /// Finishes the step and returns its net changes.
    pub(crate) fn finish(&mut self) -> Delta {
        let ended = std::mem::take(&mut self.ended).into_iter().map(|name| (name, FleetDelta::ended()));
        let written = std::mem::take(&mut self.written).into_iter();
        let fleets = written.filter_map(|name| self.fleets.get_mut(&name).map(|fleet| (name, fleet.finish())));
        Delta {
            fleets: fleets.filter(|(_, delta)| !delta.is_empty()).chain(ended).collect(),
            drafts: changed(&mut self.drafts_before, &self.drafts).into_iter().collect(),
            backends: changed(&mut self.backends_before, &self.backends).into_iter().collect(),
        }
    }
}

impl FleetLedger {
    fn finish(&mut self) -> FleetDelta {
        let sets = changed(&mut self.members_before, &self.members).into_iter().collect();
        let mut delta = FleetDelta { sets, ..FleetDelta::default() };
        for (id, resource) in changed(&mut self.resources_before, &self.resources) {
            match resource {
                Some(resource) => delta.puts.push(resource),
                None => delta.removes.push(id),
            }
        }
        for (digest, bytes) in changed(&mut self.secrets_before, &self.secrets) {
            match bytes {
                Some(bytes) => drop(delta.secrets_added.insert(digest, bytes)),
                None => delta.secrets_removed.push(digest),
            }
        }
        delta
    }
}
