//! Holds the member sets of a swarm agent.
//!
//! One thread runs thousands of agents, and all of them pass through the same states. The result of each update and
//! the digest of each bucket are therefore computed once. A checksum of its sets identifies the state of a bucket.

use std::sync::{Arc, LazyLock};

use foldhash::HashMap;
use parking_lot::Mutex;
use proxy_api::digest::{Bucketed, root_of};
use proxy_api::members::MemberSet;
use proxy_api::packed::{Digests, KeyRef};
use proxy_api::{Digest, MemberTree};
use push::Prefix;
use push::agent_session::MembersChange;

use super::manifest_set;

/// The number of entries at which a cache is cleared.
pub(super) const CACHED: usize = 131_072;

/// A verified state of a set. Each exists once and is never freed, so agents compare and copy only its address.
pub(super) struct SharedSet {
    pub(super) name: Arc<str>,
    /// The position of this name in every agent's list of sets.
    slot: usize,
    bucket: u8,
    set: MemberSet,
    /// The highest serial number among the members.
    serial: u64,
}

impl SharedSet {
    fn digest(&self) -> Digest {
        self.set.digest
    }
}

/// The digest of the previous set, if there was one, and that of the result.
type Transition = (Option<Digest>, Prefix);

/// What the agents of this process share.
#[derive(Default)]
struct Cache {
    slots: HashMap<Arc<str>, usize>,
    states: HashMap<Digest, &'static SharedSet>,
    results: HashMap<Transition, (MembersChange, &'static SharedSet)>,
    /// Member roots by [`SwarmMembers::checksum`].
    roots: HashMap<u64, Digest>,
    /// The digests of buckets by their checksums.
    buckets: HashMap<u64, Digest>,
    slots_by_bucket: HashMap<u8, Vec<usize>>,
}

static CACHE: LazyLock<Mutex<Cache>> = LazyLock::new(Mutex::default);

impl Cache {
    /// Applies a change and verifies the digest, unless another agent applied the same change to the same set.
    fn result(
        &mut self,
        members: &SwarmMembers,
        name: &Arc<str>,
        change: &MembersChange,
        digest: Prefix,
    ) -> Option<&'static SharedSet> {
        let next = self.slots.len();
        let slot = *self.slots.entry(Arc::clone(name)).or_insert(next);
        if slot == next {
            self.slots_by_bucket.entry(name.bucket_number()).or_default().push(slot);
        }
        let old = members.get(slot).map(|old| &old.set);
        let transition = (old.map(|old| old.digest), digest);
        if let Some((known, shared)) = self.results.get(&transition)
            && known == change
            && shared.slot == slot
        {
            return Some(shared);
        }
        let set = change.result(name, old).filter(|set| digest.fits(&set.digest))?;
        let state = SharedSet {
            name: Arc::clone(name),
            slot,
            bucket: name.bucket_number(),
            serial: manifest_set::highest_serial(&set),
            set,
        };
        let shared = *self.states.entry(state.digest()).or_insert_with(|| Box::leak(Box::new(state)));
        if self.results.len() >= CACHED {
            self.results.clear();
        }
        self.results.insert(transition, (change.clone(), shared));
        Some(shared)
    }

    fn tree_of_bucket(&self, members: &SwarmMembers, bucket: u8) -> MemberTree {
        let mut tree = MemberTree::default();
        for set in self.slots_by_bucket.get(&bucket).into_iter().flatten().filter_map(|slot| members.get(*slot)) {
            tree.insert(Arc::clone(&set.name), set.digest());
        }
        tree
    }

    fn bucket_digests(&mut self, members: &SwarmMembers) -> Vec<Digest> {
        if self.buckets.len() >= CACHED {
            self.buckets.clear();
        }
        let digest = |bucket: u8| {
            let checksum = members.bucket_checksums.get(usize::from(bucket)).copied().unwrap_or(0);
            if let Some(digest) = self.buckets.get(&checksum) {
                return *digest;
            }
            let digest = self.tree_of_bucket(members, bucket).bucket_digests()[usize::from(bucket)];
            self.buckets.insert(checksum, digest);
            digest
        };
        (0..=u8::MAX).map(digest).collect()
    }
}

/// The member sets of one agent.
#[derive(Clone, Default)]
pub(super) struct SwarmMembers {
    /// Indexed by [`SharedSet::slot`].
    sets: Vec<Option<&'static SharedSet>>,
    len: usize,
    /// The XOR of the first bytes of the digests of all sets.
    checksum: u64,
    /// The same for each bucket, or empty before the first set.
    bucket_checksums: Vec<u64>,
    /// Makes the session see a root of zeros. Agents that are catching up are each in another state, and hashing those
    /// for replies in which the controller ignores the root would saturate the thread.
    pub(super) hides_root: bool,
}

impl SwarmMembers {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn root(&self) -> Digest {
        let mut cache = CACHE.lock();
        if let Some(root) = cache.roots.get(&self.checksum) {
            return *root;
        }
        if cache.roots.len() >= CACHED {
            cache.roots.clear();
        }
        let root = root_of(&cache.bucket_digests(self));
        cache.roots.insert(self.checksum, root);
        root
    }

    fn get(&self, slot: usize) -> Option<&'static SharedSet> {
        *self.sets.get(slot)?
    }

    /// Returns the address of the state that `new` would replace.
    pub(super) fn base_of(&self, new: &SharedSet) -> Option<usize> {
        self.get(new.slot).map(|old| std::ptr::from_ref(old).addr())
    }

    /// Returns the digest of a set.
    pub(super) fn digest_of(&self, name: &str) -> Option<Digest> {
        self.get(*CACHE.lock().slots.get(name)?).map(SharedSet::digest)
    }

    /// Returns the result of a change other than a drop, or `None` if the base or the digest does not match.
    pub(super) fn verify(&self, name: &Arc<str>, change: &MembersChange, digest: Prefix) -> Option<&'static SharedSet> {
        CACHE.lock().result(self, name, change, digest)
    }

    /// Stores a set, and returns its old and new serial numbers.
    pub(super) fn insert(&mut self, new: &'static SharedSet) -> (u64, u64) {
        let now = new.serial;
        (self.replace(new.slot, Some(new)).map_or(0, |old| old.serial), now)
    }

    pub(super) fn remove(&mut self, name: &str) {
        if let Some(slot) = CACHE.lock().slots.get(name) {
            self.replace(*slot, None);
        }
    }

    fn replace(&mut self, slot: usize, new: Option<&'static SharedSet>) -> Option<&'static SharedSet> {
        self.sets.resize(self.sets.len().max(slot + 1), None);
        self.len += usize::from(new.is_some());
        let old = std::mem::replace(&mut self.sets[slot], new);
        self.len -= usize::from(old.is_some());
        for set in old.iter().chain(&self.sets[slot]) {
            let checksum = u64::from_le_bytes(std::array::from_fn(|at| set.set.digest.0[at]));
            self.checksum ^= checksum;
            self.bucket_checksums.resize(256, 0);
            self.bucket_checksums[usize::from(set.bucket)] ^= checksum;
        }
        old
    }
}

impl Digests<Arc<str>> for SwarmMembers {
    fn current_root(&self) -> Digest {
        if self.hides_root { Digest([0; 32]) } else { self.root() }
    }

    fn current_buckets(&self) -> Vec<Digest> {
        CACHE.lock().bucket_digests(self)
    }

    fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn leaf(&self, name: &Arc<str>) -> Option<Digest> {
        self.digest_of(name)
    }

    fn for_each_leaf(&self, bucket: u8, visit: &mut dyn FnMut(KeyRef<'_>, Digest)) {
        CACHE.lock().tree_of_bucket(self, bucket).for_each_leaf(bucket, visit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_in_different_states_each_report_their_own_digests() {
        let mut agents = [(); 3].map(|()| (SwarmMembers::default(), MemberTree::default()));
        for step in 0..200_usize {
            let (members, tree) = &mut agents[step % 3];
            let name: Arc<str> = format!("set-{}", step % 7).into();
            if step % 5 == 0 {
                members.remove(&name);
                tree.remove(&name);
            } else {
                let change = MembersChange::Full(vec![manifest_set::member_of(step as u64 % 4).into()]);
                let digest = change.result(&name, None).unwrap().digest;
                assert!(members.verify(&"other".into(), &change, Prefix::of(&digest)).is_none());
                members.insert(members.verify(&name, &change, Prefix::of(&digest)).unwrap());
                tree.insert(name, digest);
            }
            assert_eq!((members.len(), members.current_root()), (tree.len(), tree.root()));
            assert_eq!(members.current_buckets(), tree.current_buckets());
        }
    }
}
