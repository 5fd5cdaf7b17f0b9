//! Stores the desired state of a fleet and computes the deltas that bring agents up to date.
//!
//! This module has no I/O or clock. The controller publishes changes, and all sessions of the fleet read them.

mod bodies;
mod deltas;
mod encoding;
mod frames;
mod full_sync_limit;
mod gate;
mod history;
mod members;
mod quarantined;
mod reconnects;
mod refusals;
mod secrets;
mod snapshots;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use proxy_api::digest::{Buckets, leaf};
use proxy_api::{Digest, Key, Tree};

use crate::Version;
use crate::limits::Sizes;
use crate::secret::Secret;

pub use frames::Frames;
pub use full_sync_limit::{FullSyncLimit, FullSyncPermit};
pub use gate::Gate;
pub use members::{EncodedUpdate, MemberSet, MemberSets, SetDelta, Tombstone, UpdateBuffer, UpdateSize};
pub use refusals::{Refusals, Retry};
pub use snapshots::Desired;

use bodies::Bodies;
use frames::FrameCache;
use history::History;
use quarantined::Quarantined;
use reconnects::Reconnects;
use secrets::Secrets;
use snapshots::Snapshots;

/// A resource to create or replace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// Kind and name.
    pub key: Key,
    /// One compact JSON value without bytes below 0x20.
    pub body: Bytes,
    /// Digests of the secrets that the body references.
    pub secrets: Vec<Digest>,
}

/// The members of a set, `address:port` each.
pub type Members = Arc<[Arc<str>]>;

/// An atomic change to a fleet.
#[derive(Clone, Debug, Default)]
pub struct FleetChange {
    /// Resources that are new or whose bytes changed.
    pub puts: Vec<Item>,
    /// Deleted resources.
    pub removes: Vec<Key>,
    /// Secrets referenced by puts in this change or a later one.
    pub secrets: Vec<(Digest, Secret)>,
    /// Secrets to delete once no body references them.
    pub drop_secrets: Vec<Digest>,
    /// Member sets with their members in any order, or `None` to delete the set.
    pub members: Vec<(Arc<str>, Option<Members>)>,
}

/// The state of a fleet after a publication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// The version, which increases only when the root changes.
    pub version: Version,
    /// The configuration root.
    pub root: Digest,
    /// The member version. An agent that reports at least this version has these sets.
    pub member_version: u64,
    /// The member root.
    pub member_root: Digest,
    /// Secrets that are referenced but were never provided, which is a bug in the caller.
    pub missing_secrets: Vec<Digest>,
}

/// What a fleet stores with each leaf of its tree.
#[derive(Clone, Debug, Default)]
pub struct Resource {
    /// Shared with the publisher.
    body: Bytes,
    secrets: Arc<[Digest]>,
    /// The serial that introduced this body.
    since: u64,
}

/// The result of storing a resource.
enum PutOutcome {
    Unchanged,
    Added,
    /// Contains the previous leaf.
    Replaced(Digest),
}

/// The desired state of one fleet.
pub struct Fleet {
    epoch: u64,
    /// Counts published roots. Unlike the generation, it does not reset with the epoch.
    serial: u64,
    /// The serial before the first generation of this epoch.
    epoch_start: u64,
    /// The last generation of a deleted fleet with the same name in this epoch.
    generation_before: u64,
    /// Whether the fleet was deleted.
    ended: bool,
    root: Digest,
    empty_root: Digest,
    tree: Buckets<Key, Resource>,
    secrets: Secrets,
    history: History,
    bodies: Bodies,
    cache: FrameCache,
    members: MemberSets,
    quarantined: Quarantined,
    refusals: BTreeMap<Arc<str>, Refusals>,
    full_sync_limit: Arc<FullSyncLimit>,
    pub(crate) gate: Gate,
    pub(crate) reconnects: Reconnects,
    snapshots: Snapshots,
    sampled: BTreeSet<Arc<str>>,
    pub(crate) sizes: Sizes,
}

/// Maximum number of agents whose rejections are remembered.
const REFUSING_AGENTS: usize = 16_384;

impl Fleet {
    /// Creates an empty, unpublished fleet.
    pub fn new(epoch: u64) -> Fleet {
        let empty_root = Tree::default().root();
        Fleet {
            epoch,
            serial: 0,
            epoch_start: 0,
            generation_before: 0,
            ended: false,
            root: empty_root,
            empty_root,
            tree: Buckets::default(),
            secrets: Secrets::default(),
            history: History::new(empty_root),
            bodies: Bodies::default(),
            cache: FrameCache::default(),
            members: MemberSets::default(),
            quarantined: Quarantined::default(),
            refusals: BTreeMap::new(),
            full_sync_limit: Arc::new(FullSyncLimit::default()),
            gate: Gate::default(),
            reconnects: Reconnects::default(),
            snapshots: Snapshots::default(),
            sampled: BTreeSet::new(),
            sizes: Sizes::default(),
        }
    }

    /// Sets the limit of concurrent full syncs.
    pub fn with_full_sync_limit(mut self, full_sync_limit: Arc<FullSyncLimit>) -> Fleet {
        self.full_sync_limit = full_sync_limit;
        self
    }

    /// Replaces the default sizes. Call this before the first publication.
    pub fn with_sizes(mut self, sizes: Sizes) -> Fleet {
        self.sizes = sizes;
        self.members.sizes = sizes;
        self
    }

    /// Continues from the last generation of a deleted fleet with the same name, whose agents reject older versions.
    pub fn after_generation(mut self, generation: u64) -> Fleet {
        self.generation_before = generation;
        self
    }

    /// Marks the fleet as deleted, which closes its sessions. Agents keep their configuration.
    pub fn end(&mut self) {
        self.ended = true;
    }

    /// Returns whether the fleet was deleted.
    pub fn is_ended(&self) -> bool {
        self.ended
    }

    /// Applies a change to the desired state, in time proportional to the size of the change.
    pub fn publish(&mut self, change: FleetChange) -> Published {
        let serial = self.serial + 1;
        let mut changed = Vec::new();
        for (digest, secret) in change.secrets {
            self.secrets.provide(digest, secret);
        }
        if !change.removes.is_empty() || !change.puts.is_empty() {
            self.take_snapshot();
        }

        // Remove first, so that a put of the same key wins.
        for key in change.removes {
            if let Some((leaf, old)) = self.tree.get_at(&key) {
                self.preserve(&key);
                self.tree.remove(&key);
                self.secrets.release(&old.secrets);
                self.quarantined.gone(&key);
                changed.push((key, Some(leaf)));
            }
        }

        // A bucket is a sorted vector, so it is cheapest to fill in order.
        let mut puts: Vec<&Item> = change.puts.iter().collect();
        puts.sort_by_key(|item| &item.key);
        for item in puts {
            let old_leaf = match self.put(item, serial) {
                PutOutcome::Unchanged => continue,
                PutOutcome::Added => None,
                PutOutcome::Replaced(leaf) => Some(leaf),
            };
            // The first publication needs no history, because the delta from the empty root is the whole tree.
            if self.is_published() {
                changed.push((item.key.clone(), old_leaf));
            }
        }
        drop(change.puts);
        for digest in change.drop_secrets {
            self.secrets.drop_when_unused(&digest);
        }

        let root = self.tree.root();
        for (set, members) in change.members {
            // An earlier configuration that the load gate still sends may use a deleted set.
            if members.is_none() && !self.snapshots.by_serial.is_empty() {
                let deleted_in = if root == self.root { self.serial } else { serial };
                self.snapshots.deleted_sets.insert(set, deleted_in);
            } else {
                self.snapshots.deleted_sets.remove(&set);
                self.members.set(set, members, serial);
            }
        }

        if root != self.root || self.serial == 0 {
            self.history.push(serial, root, changed, &self.sizes);
            self.serial = serial;
            self.root = root;
            self.cache.clear();
            self.members.root_changed();
        }
        self.prune_snapshots();
        self.members.settle(self.serial);
        self.published()
    }

    fn put(&mut self, item: &Item, serial: u64) -> PutOutcome {
        let leaf = leaf(&item.key, &item.body);
        if self.is_published() && self.tree.get(&item.key) == Some(leaf) {
            return PutOutcome::Unchanged;
        }
        self.preserve(&item.key);

        let mut secrets = item.secrets.clone();
        secrets.sort_unstable();
        secrets.dedup();
        // The default needs no allocation.
        let secrets: Arc<[Digest]> = if secrets.is_empty() { Arc::default() } else { secrets.into() };
        self.secrets.acquire(&secrets, serial);

        self.quarantined.desired(&item.key, &leaf);
        let resource = Resource { body: item.body.clone(), secrets, since: serial };
        let Some((old_leaf, old)) = self.tree.insert_at(item.key.clone(), leaf, resource) else {
            return PutOutcome::Added;
        };
        self.secrets.release(&old.secrets);
        self.bodies.insert(old_leaf, old.body);
        PutOutcome::Replaced(old_leaf)
    }

    fn resource(&self, key: &Key) -> Option<&Resource> {
        self.tree.entry(key).map(|(_, resource)| resource)
    }

    /// Iterates over all resources in bucket order.
    fn entries(&self) -> impl Iterator<Item = (&Key, &Digest, &Resource)> {
        (0..=u8::MAX).flat_map(|number| self.tree.entries(number, None))
    }

    /// Returns the current state, as [`Fleet::publish`] does.
    pub fn published(&self) -> Published {
        Published {
            version: self.version(),
            root: self.root,
            member_version: self.members.version(),
            member_root: self.members.root(),
            missing_secrets: self.secrets.missing(),
        }
    }

    /// Returns whether a change, even an empty one, has been published. No agent is served before that.
    pub fn is_published(&self) -> bool {
        self.serial > 0
    }

    /// Returns the epoch.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Raises the epoch, making the current root generation 1. Ignores a lower or equal epoch.
    pub fn raise_epoch(&mut self, epoch: u64) {
        if epoch > self.epoch {
            self.epoch = epoch;
            self.epoch_start = self.serial.saturating_sub(1);
            self.generation_before = 0;
            // Agents may have had newer configurations from another leader.
            let serial = self.serial;
            self.with_gate(|gate| gate.withdraw_before(serial));
        }
    }

    /// Returns the desired version. Before the first publication, the generation is 0 or that of the predecessor.
    pub fn version(&self) -> Version {
        Version::new(self.epoch, self.generation(self.serial))
    }

    /// Converts a serial to a generation of this epoch.
    fn generation(&self, serial: u64) -> u64 {
        self.generation_before + serial.saturating_sub(self.epoch_start)
    }

    /// Returns the root of the desired configuration.
    pub fn root(&self) -> Digest {
        self.root
    }

    /// Returns the root of an empty configuration.
    pub fn empty_root(&self) -> Digest {
        self.empty_root
    }

    /// Returns the member sets.
    pub fn members(&self) -> &MemberSets {
        &self.members
    }

    /// Returns the digests of the 256 member buckets.
    pub fn member_bucket_digests(&mut self) -> Vec<Digest> {
        self.members.bucket_digests()
    }

    /// Returns the member version that includes every set referenced by the current root.
    pub fn member_version_at_root(&self) -> u64 {
        self.members.at_root()
    }

    /// Returns the number of roots published across all epochs.
    pub fn serial(&self) -> u64 {
        self.serial
    }

    /// Returns the latest serial with this root, if it is still in the history.
    pub fn serial_of(&self, root: &Digest) -> Option<u64> {
        self.history.serial_of(root)
    }

    /// Returns the body of a resource.
    pub fn body(&self, key: &Key) -> Option<&Bytes> {
        self.resource(key).map(|resource| &resource.body)
    }

    /// Iterates over all resources in key order. Sorts on every call.
    pub fn resources(&self) -> impl Iterator<Item = (&Key, &Bytes)> {
        let mut all: Vec<_> = self.entries().map(|(key, _, resource)| (key, &resource.body)).collect();
        // The stable sort merges the sorted buckets.
        all.sort_by_key(|(key, _)| *key);
        all.into_iter()
    }

    /// Returns the names of the resources of one kind, without scanning other kinds.
    pub fn names_of(&self, kind: &str) -> Vec<Arc<str>> {
        let first = Key::new(kind, "");
        let of_bucket = |number| self.tree.entries(number, Some(&first)).take_while(|(key, ..)| *key.kind == *kind);
        let mut names: Vec<_> = (0..=u8::MAX).flat_map(of_bucket).map(|(key, ..)| Arc::clone(&key.name)).collect();
        names.sort();
        names
    }

    /// Returns the secrets that a resource references.
    pub fn secrets_of(&self, key: &Key) -> &[Digest] {
        self.resource(key).map_or(&[], |resource| &resource.secrets)
    }

    /// Returns the generation that introduced a resource's current body, or 1 if that was in an earlier epoch.
    pub fn generation_of(&self, key: &Key) -> Option<u64> {
        self.resource(key).map(|resource| self.generation(resource.since).max(1))
    }

    /// Returns the digest tree of the desired configuration.
    pub fn tree(&self) -> &Buckets<Key, Resource> {
        &self.tree
    }

    /// Returns the roots that an agent rejected. They are cleared when its `scalwsd` version changes.
    pub fn refusals(&mut self, agent: &Arc<str>, scalwsd_version: &str) -> &mut Refusals {
        if self.refusals.len() >= REFUSING_AGENTS && !self.refusals.contains_key(agent) {
            // Every pod that ever connected has an entry, but few have rejected anything.
            self.refusals.retain(|_, refusals| !refusals.is_empty());
            if self.refusals.len() >= REFUSING_AGENTS {
                self.refusals.pop_first();
            }
        }
        let refusals = self.refusals.entry(Arc::clone(agent)).or_default();
        refusals.of_version(scalwsd_version);
        refusals
    }

    /// Returns the limit of concurrent full syncs.
    pub fn full_sync_limit(&self) -> &Arc<FullSyncLimit> {
        &self.full_sync_limit
    }
}

impl std::fmt::Debug for Fleet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let count = self.tree.len();
        f.debug_struct("Fleet")
            .field("version", &self.version())
            .field("root", &self.root)
            .field("resources", &count)
            .finish_non_exhaustive()
    }
}
