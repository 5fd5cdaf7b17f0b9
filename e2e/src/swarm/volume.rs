//! Fake agents keep their resources and member sets in memory.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use proxy_api::members::MemberSet;
use proxy_api::packed::Digests;
use proxy_api::{Digest, Key, MemberTree, Tree};
use push::Prefix;
use push::agent_session::{LocalState, MembersChange, Transfer};

/// An in-memory volume, which claims to have every secret.
#[derive(Clone, Debug, Default)]
pub struct MemoryVolume {
    /// The digests of the configuration.
    pub tree: Tree,
    /// The digests of the member sets.
    pub members: MemberTree,
    /// The member sets.
    pub sets: BTreeMap<Arc<str>, MemberSet>,
    /// The resource bodies.
    pub bodies: HashMap<Key, Bytes>,
    /// Replaces `tree` and `bodies` between [`MemoryVolume::share`] and the next transfer.
    shared: Option<Arc<(Tree, HashMap<Key, Bytes>)>>,
}

impl LocalState for MemoryVolume {
    fn tree(&self) -> &dyn Digests<Key> {
        match &self.shared {
            Some(shared) => &shared.0,
            None => &self.tree,
        }
    }

    fn members(&self) -> &dyn Digests<Arc<str>> {
        &self.members
    }

    fn has_secret(&self, _: &Digest) -> bool {
        true
    }

    fn body(&self, key: &Key) -> Option<Bytes> {
        self.shared.as_ref().map_or(&self.bodies, |shared| &shared.1).get(key).cloned()
    }
}

thread_local! {
    /// Interns bodies by leaf digest, because thousands of agents hold the same ones.
    static BODIES: RefCell<HashMap<Digest, Bytes>> = RefCell::default();
}

const MOST_BODIES: usize = 131_072;

fn shared(leaf: Digest, body: Bytes) -> Bytes {
    BODIES.with_borrow_mut(|bodies| {
        if bodies.len() >= MOST_BODIES {
            bodies.clear();
        }
        bodies.entry(leaf).or_insert(body).clone()
    })
}

impl MemoryVolume {
    /// Makes clones share the configuration until it changes.
    pub fn share(&mut self) {
        self.shared.get_or_insert_with(|| Arc::new((std::mem::take(&mut self.tree), std::mem::take(&mut self.bodies))));
    }

    /// Applies a transfer.
    pub fn apply(&mut self, transfer: Transfer) {
        if let Some(shared) = self.shared.take() {
            (self.tree, self.bodies) = Arc::unwrap_or_clone(shared);
        }
        for key in &transfer.removes {
            self.tree.remove(key);
            self.bodies.remove(key);
        }
        for put in transfer.puts.iter() {
            self.tree.insert(put.key.clone(), put.leaf);
            self.bodies.insert(put.key, shared(put.leaf, put.body));
        }
        self.tree.root();
    }

    /// Updates a member set. Returns `false` and changes nothing if the base or the digest does not match.
    pub fn change(&mut self, name: &Arc<str>, change: &MembersChange, digest: Prefix) -> bool {
        if *change == MembersChange::Drop {
            self.sets.remove(name);
            self.members.remove(name);
            return true;
        }
        let result = change.result(name, self.sets.get(name)).filter(|set| digest.fits(&set.digest));
        let Some(set) = result else { return false };
        self.members.insert(Arc::clone(name), set.digest);
        self.sets.insert(Arc::clone(name), set);
        true
    }
}
