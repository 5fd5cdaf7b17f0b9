//! Stores the member sets of a fleet, with a short history for deltas.

mod bucket_history;
mod small_updates;
mod update;
mod update_buffer;

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use proxy_api::digest::Bucketed;
use proxy_api::{Digest, MemberTree};

use crate::limits::{self, Sizes};
use bucket_history::BucketHistory;
use small_updates::SmallUpdates;
pub use update::{EncodedUpdate, UpdateSize};
pub use update_buffer::UpdateBuffer;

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
    name: Arc<str>,
    id: u32,
    bucket: u8,
    version: u64,
    /// Sorted and unique.
    members: Arc<[Arc<str>]>,
    digest: Digest,
    is_too_large: bool,
    /// The earlier states, oldest first.
    past: VecDeque<Snapshot>,
    /// The version of the last of them, so that most updates need not read it.
    previous: Option<u64>,
    gone: Option<Box<Tombstone>>,
    /// The set's version when the current root was published, if it has changed since.
    with_root: Option<u64>,
    /// The updates that batches have used since the last change.
    encoded: RefCell<Vec<EncodedUpdate>>,
}

impl MemberSet {
    /// Returns the name.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Returns the set's ID, which is the same on every stream. It is reused once the tombstone is evicted.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// Returns the set's bucket in the digest tree.
    pub fn bucket(&self) -> u8 {
        self.bucket
    }

    /// Returns the member version of the last change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the member versions of the earlier states from which a delta can start, newest first.
    pub fn earlier_versions(&self) -> impl Iterator<Item = u64> {
        self.previous.into_iter().chain(self.past.iter().rev().skip(1).map(|past| past.version))
    }

    /// Returns the members, sorted and unique.
    pub fn members(&self) -> &Arc<[Arc<str>]> {
        &self.members
    }

    /// Returns the digest of name and members.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Returns the tombstone if the set was deleted.
    pub fn gone(&self) -> Option<&Tombstone> {
        self.gone.as_deref()
    }

    /// Returns the delta from the state at member version `version`, or `None` if that state is no longer kept or the
    /// full set is shorter.
    pub fn delta_from(&self, version: u64) -> Option<Arc<SetDelta>> {
        self.base_and_delta(version).map(|(_, delta)| Arc::clone(delta))
    }

    /// Like [`MemberSet::delta_from`], with the member version of the delta's base.
    fn base_and_delta(&self, version: u64) -> Option<(u64, &Arc<SetDelta>)> {
        let past = self.past.iter().rev().find(|past| past.version <= version)?;
        Some((past.version, past.delta.get_or_init(|| difference(past, &self.members).map(Arc::new)).as_ref()?))
    }
}

/// Returns whether a full set exceeds one message or the agent's limits.
fn is_too_large(members: &[Arc<str>]) -> bool {
    // Each member has a tag and a length of at most three bytes before it.
    let length: usize = members.iter().map(|member| member.len() + 4).sum();
    let has_long_member = members.iter().any(|member| member.len() > limits::MEMBER);
    members.len() > limits::MEMBERS || has_long_member || length > limits::CONTENT
}

/// Walks both sorted lists once.
fn difference(past: &Snapshot, now: &[Arc<str>]) -> Option<SetDelta> {
    let mut delta = SetDelta { base: past.digest, add: Vec::new(), remove: Vec::new(), saves: 0 };
    let mut old = (0..).zip(past.members.iter()).peekable();
    let mut new = now.iter().peekable();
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
    /// The other fields refer to a set by its slot in this vector, which is also its ID.
    sets: Vec<MemberSet>,
    by_name: BTreeMap<Arc<str>, usize>,
    /// The slots of evicted tombstones.
    free: Vec<usize>,
    /// Indexes each set by its latest version and by `with_root`. A session that reaches `at_root` has therefore sent
    /// every set that the current configuration references, even if some changed meanwhile.
    by_version: BTreeMap<u64, usize>,
    tree: MemberTree,
    root: Option<Digest>,
    /// The roots of recent publications and their versions, oldest first.
    roots: VecDeque<(Digest, u64)>,
    buckets: BucketHistory,
    version: u64,
    at_root: u64,
    /// Sets that have [`MemberSet::with_root`].
    moved: Vec<usize>,
    tombstones: BTreeMap<u64, usize>,
    /// Tombstones up to this version have been evicted.
    forgotten: u64,
    small_updates: RefCell<SmallUpdates>,
    pub(super) sizes: Sizes,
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
        let slot = match self.by_name.get(&name).map(|slot| (*slot, &mut self.sets[*slot])) {
            Some((_, set)) if set.gone.is_none() && set.digest == digest => return,
            Some((slot, set)) => {
                if set.gone.is_none() && set.version <= self.at_root {
                    set.with_root = Some(set.version);
                    self.moved.push(slot);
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
                    if set.past.len() > self.sizes.set_states {
                        set.past.pop_front();
                    }
                    set.past.iter_mut().for_each(|past| past.delta = OnceLock::new());
                }
                set.previous = set.past.back().map(|past| past.version);
                set.version = version;
                set.is_too_large = is_too_large(&members);
                set.members = members;
                set.digest = digest;
                set.encoded.get_mut().clear();
                slot
            }
            None => self.insert(&name, version, members, digest),
        };
        self.version = version;
        self.by_version.insert(version, slot);
        self.small_updates.get_mut().remove(slot);
        self.tree.insert(name, digest);
        self.root = None;
    }

    /// Stores a new set and returns its slot.
    fn insert(&mut self, name: &Arc<str>, version: u64, members: Arc<[Arc<str>]>, digest: Digest) -> usize {
        let slot = self.free.pop().unwrap_or(self.sets.len());
        let set = MemberSet {
            name: Arc::clone(name),
            id: slot as u32,
            bucket: name.bucket_number(),
            is_too_large: is_too_large(&members),
            version,
            members,
            digest,
            past: VecDeque::new(),
            previous: None,
            gone: None,
            with_root: None,
            encoded: RefCell::default(),
        };
        match self.sets.get_mut(slot) {
            Some(evicted) => *evicted = set,
            None => self.sets.push(set),
        }
        self.by_name.insert(Arc::clone(name), slot);
        slot
    }

    fn remove(&mut self, name: Arc<str>, serial: u64) {
        let Some(&slot) = self.by_name.get(&name) else { return };
        let set = &mut self.sets[slot];
        if set.gone.is_some() {
            return;
        }
        let version = self.version + 1;
        self.by_version.remove(&set.version);
        if let Some(version) = set.with_root.take() {
            self.by_version.remove(&version);
        }
        set.gone = Some(Box::new(Tombstone { after: serial, last_version: set.version, last_digest: set.digest }));
        set.past = VecDeque::new();
        set.previous = None;
        set.encoded = RefCell::default();
        set.members = Arc::default();
        set.version = version;
        self.version = version;
        self.by_version.insert(version, slot);
        self.tombstones.insert(version, slot);
        self.tree.remove(&name);
        self.root = None;
        if self.tombstones.len() > self.sizes.tombstones
            && let Some((version, slot)) = self.tombstones.pop_first()
        {
            self.by_version.remove(&version);
            self.by_name.remove(&self.sets[slot].name);
            self.free.push(slot);
            self.forgotten = version;
        }
    }

    /// Finishes a publication and computes the root. If the configuration did not change, new tombstones are moved back
    /// to the current serial.
    pub(super) fn settle(&mut self, serial: u64) {
        for slot in self.tombstones.values().rev() {
            match &mut self.sets[*slot].gone {
                Some(gone) if gone.after > serial => gone.after = serial,
                _ => break,
            }
        }
        if self.root.is_none() {
            let root = *self.root.insert(self.tree.root());
            if self.roots.len() >= self.sizes.member_roots {
                self.roots.pop_front();
            }
            self.roots.push_back((root, self.version));
            self.buckets.record(self.tree.bucket_digests(), self.version, self.sizes.bucket_digests);
        }
    }

    /// Records that a new configuration references the sets in their current state.
    pub(super) fn root_changed(&mut self) {
        self.at_root = self.version;
        for slot in self.moved.drain(..) {
            if let Some(version) = self.sets[slot].with_root.take() {
                self.by_version.remove(&version);
            }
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

    /// Returns the latest member version with this root, if it is the current or a recent one.
    pub fn version_of(&self, root: Digest) -> Option<u64> {
        let recent = || self.roots.iter().rev().find(|(earlier, _)| *earlier == root).map(|(_, version)| *version);
        (root == self.root()).then_some(self.version).or_else(recent)
    }

    /// Returns, for each bucket, a recent member version at which it had the agent's digest and since which all changes
    /// are known.
    pub fn bucket_versions(&self, agent: &[Digest]) -> [Option<u64>; 256] {
        self.buckets.versions_of(agent).map(|version| version.filter(|version| self.remembers(*version)))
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
        self.by_name.get(name).map(|slot| &self.sets[*slot])
    }

    /// Iterates over the existing sets in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &MemberSet)> {
        self.by_name.iter().map(|(name, slot)| (name, &self.sets[*slot])).filter(|(_, set)| set.gone.is_none())
    }

    /// Returns all sets, including deleted ones, indexed by their IDs.
    pub fn by_id(&self) -> &[MemberSet] {
        &self.sets
    }

    /// Iterates over the changes after version `cursor`, oldest first.
    pub fn changes_after(&self, cursor: u64) -> impl Iterator<Item = (u64, &MemberSet)> {
        self.by_version.range(cursor + 1..).map(|(version, slot)| (*version, &self.sets[*slot]))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_stay_bounded_while_sets_come_and_go() {
        let mut sets = MemberSets { sizes: Sizes { tombstones: 10, ..Sizes::default() }, ..MemberSets::default() };
        for name in (0..100).map(|number| Arc::<str>::from(number.to_string())) {
            sets.set(Arc::clone(&name), Some([].into()), 1);
            assert_eq!(sets.by_id()[sets.get(&name).unwrap().id() as usize].name(), &name);
            sets.set(name, None, 1);
        }
        assert!(sets.get("89").is_none() && sets.get("90").is_some());
        assert_eq!(sets.by_id().len(), 11);
    }
}
