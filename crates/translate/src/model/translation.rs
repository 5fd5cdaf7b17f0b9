//! What a translation gives: configuration by fleet, findings, and the drafts of statuses; and the difference of two.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{MemberSetName, Resource, ResourceId, SecretDigest};

use super::Draft;
use crate::cluster::FleetName;
use crate::objects::{ObjectId, SecretBytes};

/// The members of a set: `address:port`, IPv6 in brackets; sorted, each once.
pub type Members = Arc<[Arc<str>]>;

/// Everything that follows from a world.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Translation {
    /// The configuration of every fleet.
    pub fleets: BTreeMap<FleetName, FleetConfig>,
    /// What is to be said about objects that are ours. Objects that are none of our business have none.
    pub drafts: BTreeMap<ObjectId, Arc<Draft>>,
    /// Every Service port that an Ingress of ours refers to, with the addresses that may get traffic now.
    pub backends: BTreeMap<BackendRef, Members>,
}

/// The configuration of one fleet.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FleetConfig {
    /// Its resources.
    pub resources: BTreeMap<ResourceId, Resource>,
    /// Its member sets.
    pub members: BTreeMap<MemberSetName, Members>,
    /// Its secrets, by digest.
    pub secrets: BTreeMap<SecretDigest, SecretBytes>,
}

/// A port of a Service.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct BackendRef {
    /// The namespace of the Service.
    pub namespace: String,
    /// The name of the Service.
    pub service: String,
    /// The Service's port.
    pub port: u16,
}

impl std::fmt::Display for BackendRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}:{}", self.namespace, self.service, self.port)
    }
}

/// What changed between two translations.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Delta {
    /// By fleet; only fleets of which something changed.
    pub fleets: BTreeMap<FleetName, FleetDelta>,
    /// New drafts; none for objects that are gone or no longer ours.
    pub drafts: BTreeMap<ObjectId, Option<Arc<Draft>>>,
    /// New addresses of backends; none for those that nothing refers to any more.
    pub backends: BTreeMap<BackendRef, Option<Members>>,
}

/// What changed in one fleet.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FleetDelta {
    /// The fleet is none any more, and nothing else is said of it: whoever has its configuration is told no removals.
    pub ended: bool,
    /// New or changed resources, sorted by id.
    pub puts: Vec<Resource>,
    /// Resources that are gone, sorted.
    pub removes: Vec<ResourceId>,
    /// New secrets.
    pub secrets_added: BTreeMap<SecretDigest, SecretBytes>,
    /// Secrets that nothing names any more, sorted.
    pub secrets_removed: Vec<SecretDigest>,
    /// Member sets that changed; none for those that are gone.
    pub sets: BTreeMap<MemberSetName, Option<Members>>,
}

impl FleetDelta {
    /// That a fleet is none any more.
    pub(crate) fn ended() -> FleetDelta {
        FleetDelta { ended: true, ..FleetDelta::default() }
    }

    /// Whether nothing changed.
    pub fn is_empty(&self) -> bool {
        *self == FleetDelta::default()
    }
}

impl Delta {
    /// Whether nothing changed.
    pub fn is_empty(&self) -> bool {
        self.fleets.is_empty() && self.drafts.is_empty() && self.backends.is_empty()
    }
}

impl Translation {
    /// Takes in a delta.
    pub fn apply(&mut self, delta: &Delta) {
        for (name, change) in &delta.fleets {
            if change.ended {
                self.fleets.remove(name);
                continue;
            }
            let fleet = self.fleets.entry(name.clone()).or_default();
            for resource in &change.puts {
                fleet.resources.insert(resource.id.clone(), resource.clone());
            }
            for id in &change.removes {
                fleet.resources.remove(id);
            }
            for (digest, bytes) in &change.secrets_added {
                fleet.secrets.insert(digest.clone(), bytes.clone());
            }
            for digest in &change.secrets_removed {
                fleet.secrets.remove(digest);
            }
            apply_map(&mut fleet.members, &change.sets);
        }
        apply_map(&mut self.drafts, &delta.drafts);
        apply_map(&mut self.backends, &delta.backends);
    }

    /// What turns this translation into the other. Costs what both are large; the engine does it in the size of the change.
    pub fn difference(&self, other: &Translation) -> Delta {
        let empty = FleetConfig::default();
        let ended = self.fleets.keys().filter(|name| !other.fleets.contains_key(*name));
        let mut fleets: BTreeMap<_, _> = ended.map(|name| (name.clone(), FleetDelta::ended())).collect();
        for (name, new) in &other.fleets {
            let old = self.fleets.get(name).unwrap_or(&empty);
            let mut delta = FleetDelta { sets: difference(&old.members, &new.members), ..FleetDelta::default() };
            for (id, resource) in difference(&old.resources, &new.resources) {
                match resource {
                    Some(resource) => delta.puts.push(resource),
                    None => delta.removes.push(id),
                }
            }
            for (digest, bytes) in difference(&old.secrets, &new.secrets) {
                match bytes {
                    Some(bytes) => drop(delta.secrets_added.insert(digest, bytes)),
                    None => delta.secrets_removed.push(digest),
                }
            }
            if !delta.is_empty() {
                fleets.insert(name.clone(), delta);
            }
        }
        Delta {
            fleets,
            drafts: difference(&self.drafts, &other.drafts),
            backends: difference(&self.backends, &other.backends),
        }
    }
}

fn apply_map<K: Ord + Clone, V: Clone>(map: &mut BTreeMap<K, V>, changes: &BTreeMap<K, Option<V>>) {
    for (key, value) in changes {
        match value {
            Some(value) => map.insert(key.clone(), value.clone()),
            None => map.remove(key),
        };
    }
}

fn difference<K: Ord + Clone, V: Clone + PartialEq>(
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) -> BTreeMap<K, Option<V>> {
    let gone = old.keys().filter(|key| !new.contains_key(*key)).map(|key| (key.clone(), None));
    let changed = new.iter().filter(|(key, value)| old.get(*key) != Some(*value));
    gone.chain(changed.map(|(key, value)| (key.clone(), Some(value.clone())))).collect()
}
