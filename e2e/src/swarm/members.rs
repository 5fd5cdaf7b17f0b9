//! Holds the member sets of a swarm agent.
//!
//! One thread runs thousands of agents, and all of them pass through the same states. The result of each update and
//! each root is therefore computed and verified once, and shared.

use std::cell::RefCell;
use std::sync::Arc;

use foldhash::HashMap;
use proxy_api::members::MemberSet;
use proxy_api::{Digest, MemberTree};
use push::Prefix;
use push::agent_session::MembersChange;

use super::manifest_set;

/// A verified set and the highest serial number among its members.
struct SharedSet {
    set: MemberSet,
    serial: u64,
}

/// The digest of the previous set, if there was one, and that of the result.
type Transition = (Option<Digest>, Prefix);

thread_local! {
    static RESULTS: RefCell<HashMap<Transition, (MembersChange, Arc<SharedSet>)>> = RefCell::default();
    /// Member roots by [`SwarmMembers::checksum`].
    static ROOTS: RefCell<HashMap<[u8; 32], Digest>> = RefCell::default();
}

/// The number of entries at which a cache is cleared.
const CACHED: usize = 131_072;

/// The member sets of one agent. Its digest tree is updated only on demand.
#[derive(Clone, Default)]
pub(super) struct SwarmMembers {
    /// Each set, and whether it is in `changed`.
    sets: HashMap<Arc<str>, (Arc<SharedSet>, bool)>,
    /// The sets whose leaves in the tree are outdated.
    changed: Vec<Arc<str>>,
    /// The XOR of the digests of all sets.
    checksum: [u8; 32],
}

impl SwarmMembers {
    pub(super) fn len(&self) -> usize {
        self.sets.len()
    }

    /// Returns the set's old and new serial numbers, or `None` if the base or the digest does not match.
    pub(super) fn change(&mut self, name: &Arc<str>, change: &MembersChange, digest: Prefix) -> Option<(u64, u64)> {
        if *change == MembersChange::Drop {
            if let Some((old, _)) = self.sets.remove(name) {
                toggle(&mut self.checksum, &old);
                self.changed.push(Arc::clone(name));
            }
            return Some((0, 0));
        }
        let entry = self.sets.get_mut(name);
        let new = result(name, entry.as_ref().map(|(old, _)| &old.set), change, digest)?;
        toggle(&mut self.checksum, &new);
        let now = new.serial;
        let (was, is_listed) = match entry {
            Some(entry) => {
                let (old, is_listed) = std::mem::replace(entry, (new, true));
                toggle(&mut self.checksum, &old);
                (old.serial, is_listed)
            }
            None => {
                self.sets.insert(Arc::clone(name), (new, true));
                (0, false)
            }
        };
        if !is_listed {
            self.changed.push(Arc::clone(name));
        }
        Some((was, now))
    }

    /// Brings `tree` up to date and returns its root.
    pub(super) fn update_tree(&mut self, tree: &mut MemberTree) -> Digest {
        for name in std::mem::take(&mut self.changed) {
            match self.sets.get_mut(&name) {
                Some((shared, is_listed)) => {
                    *is_listed = false;
                    tree.insert(name, shared.set.digest)
                }
                None => tree.remove(&name),
            };
        }
        tree.root()
    }

    /// Returns the member root. `tree` is updated only if no other agent has been in this state.
    pub(super) fn root(&mut self, tree: &mut MemberTree) -> Digest {
        ROOTS.with_borrow_mut(|roots| {
            if roots.len() >= CACHED {
                roots.clear();
            }
            *roots.entry(self.checksum).or_insert_with(|| self.update_tree(tree))
        })
    }
}

fn toggle(checksum: &mut [u8; 32], shared: &SharedSet) {
    checksum.iter_mut().zip(shared.set.digest.0).for_each(|(sum, byte)| *sum ^= byte);
}

/// Applies a change and verifies the digest, unless another agent applied the same change to the same set.
fn result(name: &str, old: Option<&MemberSet>, change: &MembersChange, digest: Prefix) -> Option<Arc<SharedSet>> {
    RESULTS.with_borrow_mut(|results| {
        let transition = (old.map(|old| old.digest), digest);
        if let Some((_, shared)) = results.get(&transition).filter(|(known, _)| known == change) {
            return Some(Arc::clone(shared));
        }
        let set = change.result(name, old).filter(|set| digest.fits(&set.digest))?;
        let serial = manifest_set::highest_serial(&set);
        let shared = Arc::new(SharedSet { set, serial });
        if results.len() >= CACHED {
            results.clear();
        }
        results.insert(transition, (change.clone(), Arc::clone(&shared)));
        Some(shared)
    })
}
