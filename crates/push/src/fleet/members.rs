//! Stores the member sets of a fleet, with a short history for deltas.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use proxy_api::{Digest, MemberTree};

use super::member_batch::MemberBatch;
use crate::limits;

/// Number of previous states kept per set.
const PAST: usize = 4;
/// Maximum number of deleted sets to remember.
const TOMBSTONES: usize = 65_536;
/// Maximum number of shared batches. The agents of a fleet are at few distinct versions.
const BATCHES: usize = 32;
/// Maximum size of a shared batch in bytes.
const BATCH_BYTES: usize = 256 * 1024;

/// A delta between two states of a set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetDelta {
    /// The previous digest.
    pub base: Digest,
    /// Added members, sorted.
    pub add: Vec<Arc<str>>,
    /// Indexes of removed members in the previous state, ascending.
    pub remove: Vec<u32>,
    /// Approximate bytes saved compared with the full set.
    pub saves: usize,
}

struct Snapshot {
    version: u64,
    members: Arc<[Arc<str>]>,
    digest: Digest,
    /// The cached delta to the current state, or `None` if the full set is shorter.
    delta: OnceLock<Option<Arc<SetDelta>>>,
}

/// A record of a deleted set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tombstone {
    /// The serial that an agent must have applied before it may drop the set.
    pub after: u64,
    /// The member version of its last content.
    pub last_version: u64,
    /// The digest of its last content.
    pub last_digest: Digest,
}

/// One member set.
pub struct MemberSet {
    id: u32,
    version: u64,
    /// Sorted and unique.
    members: Arc<[Arc<str>]>,
    digest: Digest,
    past: VecDeque<Snapshot>,
    gone: Option<Box<Tombstone>>,
    /// The set's version when the current root was published, if it has changed since.
    with_root: Option<u64>,
}

impl MemberSet {
    /// Returns the set's ID, which is the same on every stream of the fleet.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// Returns the member version of the last change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the members, sorted and unique.
    pub fn members(&self) -> &Arc<[Arc<str>]> {
        &self.members
    }

    /// Returns the digest of name and members.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Returns whether the full set fits into one message and within the agent's limits.
    pub fn fits(&self) -> bool {
        // Each member has a tag and a length of at most three bytes before it.
        let length: usize = self.members.iter().map(|member| member.len() + 4).sum();
        let members =
            self.members.len() <= limits::MEMBERS && self.members.iter().all(|member| member.len() <= limits::MEMBER);
        members && length <= limits::CONTENT
    }

    /// Returns the tombstone if the set was deleted.
    pub fn gone(&self) -> Option<&Tombstone> {
        self.gone.as_deref()
    }

    /// Returns the delta from the state at member version `version`, or `None` if that state is no longer kept or the
    /// full set is shorter.
    pub fn delta_from(&self, version: u64) -> Option<Arc<SetDelta>> {
        let past = self.past.iter().rev().find(|past| past.version <= version)?;
        past.delta.get_or_init(|| difference(past, &self.members).map(Arc::new)).clone()
    }
}

/// Walks both sorted lists once.
fn difference(past: &Snapshot, now: &[Arc<str>]) -> Option<SetDelta> {
    let mut delta = SetDelta { base: past.digest, add: Vec::new(), remove: Vec::new(), saves: 0 };
    let (mut old, mut new) = ((0..).zip(past.members.iter()).peekable(), now.iter().peekable());
    loop {
        match (old.peek(), new.peek()) {
            (Some((_, a)), Some(b)) if a == b => {
                old.next();
                new.next();
            }
            (Some((_, a)), Some(b)) if a < b => delta.remove.extend(old.next().map(|(at, _)| at)),
            (Some(_), None) => delta.remove.extend(old.next().map(|(at, _)| at)),
            (_, Some(_)) => delta.add.extend(new.next().cloned()),
            (None, None) => break,
        }
    }
    // Estimate the protobuf size: a tag and length per member, and up to three bytes per packed index.
    let members = |all: &[Arc<str>]| all.iter().map(|member| member.len() + 2).sum::<usize>();
    let length = members(&delta.add) + 3 * delta.remove.len() + 2;
    delta.saves = members(now).checked_sub(length).filter(|saves| *saves > 0)?;
    Some(delta)
}

/// All member sets of a fleet.
#[derive(Default)]
pub struct MemberSets {
    /// Boxed, because the nodes of the tree are half empty.
    sets: BTreeMap<Arc<str>, Box<MemberSet>>,
    /// Indexes each set by its latest version and by `with_root`. A session that reaches `at_root` has therefore sent
    /// every set that the current configuration references, even if some changed meanwhile.
    by_version: BTreeMap<u64, Arc<str>>,
    tree: MemberTree,
    root: Option<Digest>,
    version: u64,
    at_root: u64,
    /// Sets that have [`MemberSet::with_root`].
    moved: Vec<Arc<str>>,
    next_id: u32,
    tombstones: BTreeMap<u64, Arc<str>>,
    /// Tombstones up to this version have been evicted.
    forgotten: u64,
    batches: VecDeque<Arc<MemberBatch>>,
}

impl MemberSets {
    /// Updates or deletes a set. `serial` identifies the configuration published with it.
    pub(super) fn set(&mut self, name: Arc<str>, members: Option<Arc<[Arc<str>]>>, serial: u64) {
        match members {
            Some(members) => self.put(name, sorted(members)),
            None => self.remove(name, serial),
        }
    }

    fn put(&mut self, name: Arc<str>, members: Arc<[Arc<str>]>) {
        let digest = proxy_api::digest::members(&name, members.iter().map(|member| &**member));
        let version = self.version + 1;
        match self.sets.get_mut(&name) {
            Some(set) if set.gone.is_none() && set.digest == digest => return,
            Some(set) => {
                if set.gone.is_none() && set.version <= self.at_root {
                    set.with_root = Some(set.version);
                    self.moved.push(Arc::clone(&name));
                } else {
                    self.by_version.remove(&set.version);
                }
                if set.gone.take().is_some() {
                    // A recreated set is always sent in full.
                    self.tombstones.remove(&set.version);
                    set.past.clear();
                } else {
                    let past = Snapshot {
                        version: set.version,
                        members: Arc::clone(&set.members),
                        digest: set.digest,
                        delta: OnceLock::new(),
                    };
                    set.past.push_back(past);
                    if set.past.len() > PAST {
                        set.past.pop_front();
                    }
                    set.past.iter_mut().for_each(|past| past.delta = OnceLock::new());
                }
                (set.version, set.members, set.digest) = (version, members, digest);
            }
            None => {
                let id = self.next_id;
                self.next_id += 1;
                let set =
                    MemberSet { id, version, members, digest, past: VecDeque::new(), gone: None, with_root: None };
                self.sets.insert(Arc::clone(&name), Box::new(set));
            }
        }
        self.version = version;
        self.by_version.insert(version, Arc::clone(&name));
        self.tree.insert(name, digest);
        self.root = None;
    }

    fn remove(&mut self, name: Arc<str>, serial: u64) {
        let Some(set) = self.sets.get_mut(&name) else { return };
        if set.gone.is_some() {
            return;
        }
        let version = self.version + 1;
        self.by_version.remove(&set.version);
        set.with_root.take().into_iter().for_each(|version| drop(self.by_version.remove(&version)));
        set.gone = Some(Box::new(Tombstone { after: serial, last_version: set.version, last_digest: set.digest }));
        set.past.clear();
        set.members = Arc::new([]);
        set.version = version;
        self.version = version;
        self.by_version.insert(version, Arc::clone(&name));
        self.tombstones.insert(version, Arc::clone(&name));
        self.tree.remove(&name);
        self.root = None;
        if self.tombstones.len() > TOMBSTONES
            && let Some((version, name)) = self.tombstones.pop_first()
        {
            self.by_version.remove(&version);
            self.sets.remove(&name);
            self.forgotten = version;
        }
    }

    /// Finishes a publication and computes the root. If the configuration did not change, new tombstones are moved back
    /// to the current serial.
    pub(super) fn settle(&mut self, serial: u64) {
        self.batches.clear();
        for (_, name) in self.tombstones.iter().rev() {
            match self.sets.get_mut(name).and_then(|set| set.gone.as_mut()) {
                Some(gone) if gone.after > serial => gone.after = serial,
                _ => break,
            }
        }
        if self.root.is_none() {
            self.root = Some(self.tree.root());
        }
    }

    /// Keeps a batch until the next publication, unless it passes a deletion, which each session must track itself.
    pub(super) fn share(&mut self, batch: &Arc<MemberBatch>) {
        if batch.encoded.len() <= BATCH_BYTES && self.tombstones.range(batch.from + 1..).next().is_none() {
            self.batches.truncate(BATCHES - 1);
            self.batches.push_front(Arc::clone(batch));
        }
    }

    /// Returns the batches that sessions have encoded for the current version, newest first.
    pub fn batches(&self) -> &VecDeque<Arc<MemberBatch>> {
        &self.batches
    }

    /// Records that a new configuration references the sets in their current state.
    pub(super) fn root_changed(&mut self) {
        self.at_root = self.version;
        for name in self.moved.drain(..) {
            let version = self.sets.get_mut(&name).and_then(|set| set.with_root.take());
            version.into_iter().for_each(|version| drop(self.by_version.remove(&version)));
        }
    }

    /// Returns the member version that includes every set referenced by the current configuration.
    pub fn at_root(&self) -> u64 {
        self.at_root
    }

    /// Returns the member version, which increases with every change to a set.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the member root.
    pub fn root(&self) -> Digest {
        self.root.unwrap_or_else(|| self.tree.root_after(&BTreeMap::new()))
    }

    /// Returns the digest tree.
    pub fn tree(&self) -> &MemberTree {
        &self.tree
    }

    /// Returns the digests of the 256 buckets.
    pub fn bucket_digests(&mut self) -> Vec<Digest> {
        self.tree.bucket_digests().to_vec()
    }

    /// Returns a set, even if it was deleted.
    pub fn get(&self, name: &str) -> Option<&MemberSet> {
        self.sets.get(name).map(Box::as_ref)
    }

    /// Iterates over the existing sets in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &MemberSet)> {
        self.sets.iter().filter(|(_, set)| set.gone.is_none()).map(|(name, set)| (name, &**set))
    }

    /// Returns the first change after version `cursor`.
    pub fn next_after(&self, cursor: u64) -> Option<(u64, &Arc<str>)> {
        self.by_version.range(cursor + 1..).next().map(|(version, name)| (*version, name))
    }

    /// Returns whether all changes after version `cursor` are still known.
    pub fn remembers(&self, cursor: u64) -> bool {
        cursor >= self.forgotten
    }
}

fn sorted(members: Arc<[Arc<str>]>) -> Arc<[Arc<str>]> {
    if members.is_sorted_by(|a, b| a < b) {
        return members;
    }
    let mut members = members.to_vec();
    members.sort_unstable();
    members.dedup();
    members.into()
}
