//! Quarantines leaves that crashed `scalwsd`, unless they are live on another proxy.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use proxy_api::{Digest, Key};

use super::Fleet;

/// Maximum number of quarantined leaves. The oldest are evicted first. A tenant can fill this for each Gateway.
const QUARANTINED: usize = 4_096;

/// The quarantined leaves, and what is live on each agent.
#[derive(Debug, Default)]
pub(super) struct Quarantined {
    leaves: BTreeSet<Digest>,
    /// `leaves` in insertion order.
    order: VecDeque<Digest>,
    /// Desired resources whose leaf is quarantined.
    desired: BTreeMap<Key, Digest>,
    /// The last reported state of each connected agent.
    live: BTreeMap<Arc<str>, Live>,
}

#[derive(Debug)]
struct Live {
    serial: u64,
    not_live: BTreeSet<String>,
}

impl Quarantined {
    /// Returns whether the leaf is new.
    fn add(&mut self, leaf: Digest, limit: usize) -> bool {
        if !self.leaves.insert(leaf) {
            return false;
        }
        self.order.push_back(leaf);
        while self.order.len() > limit {
            if let Some(oldest) = self.order.pop_front() {
                self.leaves.remove(&oldest);
            }
        }
        true
    }

    /// Records the new leaf of a desired resource.
    pub(super) fn desired(&mut self, key: &Key, leaf: &Digest) {
        if self.leaves.contains(leaf) {
            self.desired.insert(key.clone(), *leaf);
        } else {
            self.desired.remove(key);
        }
    }

    /// Records that a resource was deleted.
    pub(super) fn gone(&mut self, key: &Key) {
        self.desired.remove(key);
    }
}

impl Fleet {
    /// Quarantines leaves that crashed `scalwsd` and returns the desired resources that have them. Pushes are blocked
    /// until the controller replaces those resources with their claims only.
    pub fn quarantine(&mut self, leaves: &[Digest]) -> Vec<Key> {
        let new: BTreeSet<Digest> =
            leaves.iter().copied().filter(|leaf| self.quarantined.add(*leaf, QUARANTINED)).collect();
        if !new.is_empty() {
            let desired = self.tree.iter().filter(|(_, leaf)| new.contains(leaf));
            self.quarantined.desired.extend(desired.map(|(key, leaf)| (key.clone(), *leaf)));
        }
        if !self.may_push() {
            let replacement = self.serial + 1;
            self.with_gate(|gate| gate.withdraw_before(replacement));
        }
        let requested = |leaf: &Digest| leaves.contains(leaf);
        self.quarantined.desired.iter().filter(|(_, leaf)| requested(leaf)).map(|(key, _)| key.clone()).collect()
    }

    /// Returns whether any leaf is quarantined.
    pub fn quarantines(&self) -> bool {
        !self.quarantined.leaves.is_empty()
    }

    /// Returns whether a leaf is quarantined.
    pub fn is_quarantined(&self, leaf: &Digest) -> bool {
        self.quarantined.leaves.contains(leaf)
    }

    /// Returns whether pushes may start.
    pub fn may_push(&self) -> bool {
        self.is_published() && self.quarantined.desired.is_empty()
    }

    /// Records the root that an agent applied and its resources (`kind/name`) that are not live.
    pub fn agent_runs(&mut self, agent: &Arc<str>, root: &Digest, not_live: impl Iterator<Item = String>) {
        match self.history.serial_of(root) {
            Some(serial) => {
                let live = Live { serial, not_live: not_live.collect() };
                self.quarantined.live.insert(Arc::clone(agent), live);
            }
            None => drop(self.quarantined.live.remove(agent)),
        }
    }

    /// Removes the record made by [`Fleet::agent_runs`], and the agent's place at the load gate.
    pub fn agent_left(&mut self, agent: &str) {
        self.quarantined.live.remove(agent);
        self.with_gate(|gate| gate.leave(agent));
    }

    /// Returns those `leaves` that are live on another agent. A crash on such a leaf has a local cause and does not
    /// justify a fleet-wide quarantine.
    pub fn live_elsewhere(&self, agent: &str, leaves: &[Digest]) -> BTreeSet<Digest> {
        let others = || self.quarantined.live.iter().filter(|(name, _)| &***name != agent).map(|(_, live)| live);
        if leaves.is_empty() || others().next().is_none() {
            return BTreeSet::new();
        }
        let requested: BTreeSet<&Digest> = leaves.iter().collect();
        let live = |key: &Key, since: u64| {
            let name = key.to_string();
            others().any(|other| other.serial >= since && !other.not_live.contains(&name))
        };
        let desired = self.entries().filter(|(_, leaf, _)| requested.contains(leaf));
        desired.filter(|(key, _, resource)| live(key, resource.since)).map(|(_, leaf, _)| *leaf).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_quarantined_leaves_are_evicted_first() {
        let mut quarantined = Quarantined::default();
        // Insert in descending order so that digest order differs from age order.
        for byte in (1..=5).rev() {
            assert!(quarantined.add(Digest([byte; 32]), 3));
        }
        assert!(!quarantined.add(Digest([1; 32]), 3), "a duplicate is not new");
        let left: Vec<u8> = quarantined.leaves.iter().map(|leaf| leaf.0[0]).collect();
        assert_eq!(left, [1, 2, 3]);
        assert_eq!(quarantined.order.len(), 3);
    }
}
