//! A translation is the configuration of every fleet and the status of every object; a delta is a change to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{MemberSetName, PoolName, Resource, ResourceId, SecretDigest, Transport};

use super::Draft;
use crate::cluster::FleetName;
use crate::objects::{NamespacedName, ObjectId, SecretBytes};

/// The members of a set as `address:port`, with IPv6 in brackets; sorted and unique.
pub type Members = Arc<[Arc<str>]>;

/// The result of translating a cluster state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Translation {
    /// The configuration of every fleet.
    pub fleets: BTreeMap<FleetName, FleetConfig>,
    /// The status drafts of the objects that this controller handles.
    pub drafts: BTreeMap<ObjectId, Arc<Draft>>,
    /// Every referenced Service port, with the addresses that may receive traffic.
    pub backends: BTreeMap<BackendRef, Members>,
}

/// The configuration of one fleet.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FleetConfig {
    /// The resources, by ID.
    pub resources: BTreeMap<ResourceId, Resource>,
    /// The member sets, by name.
    pub members: BTreeMap<MemberSetName, Members>,
    /// The secret files, by digest.
    pub secrets: BTreeMap<SecretDigest, SecretBytes>,
}

/// A port of a Service.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct BackendRef {
    /// The Service.
    pub service: NamespacedName,
    /// The Service's port.
    pub port: u16,
    /// The protocol of the port. A Service may have one number for both.
    pub transport: Transport,
}

impl BackendRef {
    pub(crate) fn new(service: &NamespacedName, transport: Transport, port: u16) -> BackendRef {
        BackendRef { service: service.clone(), port, transport }
    }

    /// Returns the name of the member set with the endpoints of the port.
    pub(crate) fn set_name(&self) -> MemberSetName {
        let namespace = self.service.namespace.as_str().into();
        let service = self.service.name.as_str().into();
        MemberSetName { namespace, service, port: self.port, transport: self.transport }
    }

    /// Returns the name of the pool with default options.
    pub(crate) fn plain_pool(&self) -> PoolName {
        let MemberSetName { namespace, service, port, .. } = self.set_name();
        PoolName { namespace, service, port, variant: String::new() }
    }
}

impl From<&MemberSetName> for BackendRef {
    fn from(set: &MemberSetName) -> BackendRef {
        BackendRef {
            service: NamespacedName::new(&set.namespace, &set.service),
            port: set.port,
            transport: set.transport,
        }
    }
}

impl std::fmt::Display for BackendRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let suffix = if self.transport == Transport::Udp { "/UDP" } else { "" };
        write!(f, "{}:{}{suffix}", self.service, self.port)
    }
}

/// The difference between two translations.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Delta {
    /// The fleets that changed.
    pub fleets: BTreeMap<FleetName, FleetDelta>,
    /// Changed drafts; `None` if the object was deleted or is no longer handled.
    pub drafts: BTreeMap<ObjectId, Option<Arc<Draft>>>,
    /// Changed backends; `None` if no longer referenced.
    pub backends: BTreeMap<BackendRef, Option<Members>>,
}

/// The changes to one fleet.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FleetDelta {
    /// Whether the fleet was deleted or rejected. All other fields are then empty, so proxies get no removals.
    pub ended: bool,
    /// New or changed resources, sorted by id.
    pub puts: Vec<Resource>,
    /// Removed resources, sorted.
    pub removes: Vec<ResourceId>,
    /// New secrets.
    pub secrets_added: BTreeMap<SecretDigest, SecretBytes>,
    /// Secrets that are no longer referenced, sorted.
    pub secrets_removed: Vec<SecretDigest>,
    /// Changed member sets; `None` if removed.
    pub sets: BTreeMap<MemberSetName, Option<Members>>,
}

impl FleetDelta {
    pub(crate) fn ended() -> FleetDelta {
        FleetDelta { ended: true, ..FleetDelta::default() }
    }

    /// Returns whether nothing changed.
    pub fn is_empty(&self) -> bool {
        *self == FleetDelta::default()
    }
}

impl Delta {
    /// Returns whether nothing changed.
    pub fn is_empty(&self) -> bool {
        self.fleets.is_empty() && self.drafts.is_empty() && self.backends.is_empty()
    }
}

impl Translation {
    /// Applies a delta.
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

    /// Returns the delta from `self` to `other`, by comparing both in full.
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
