//! Keeps the earlier configurations that the load gate may still send, and records the gate's inputs.
//!
//! A snapshot stores only the resources that have changed since, so it usually has a few entries for one round trip.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proxy_api::{Digest, Key};

use super::{Fleet, Gate, Resource};
use crate::Version;
use crate::secret::Secret;

/// A configuration that an agent should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Desired {
    /// See [`Fleet::serial`].
    pub serial: u64,
    /// The version.
    pub version: Version,
    /// The root.
    pub root: Digest,
}

/// A resource with everything that a transfer needs.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) leaf: Digest,
    pub(super) resource: Resource,
    pub(super) secrets: Vec<(Digest, Secret, u64)>,
}

pub(super) struct Snapshot {
    root: Digest,
    pub(super) buckets: Vec<Digest>,
    /// What the changed keys had, or `None` for those that were added.
    pub(super) replaced: BTreeMap<Key, Option<Entry>>,
}

#[derive(Default)]
pub(super) struct Snapshots {
    pub(super) by_serial: BTreeMap<u64, Snapshot>,
    /// The member sets that only snapshots refer to, with the serial that deleted them.
    pub(super) deleted_sets: BTreeMap<Arc<str>, u64>,
}

impl Fleet {
    /// Returns the newest configuration.
    pub fn newest(&self) -> Desired {
        Desired { serial: self.serial, version: self.version(), root: self.root }
    }

    fn desired(&self, serial: u64) -> Option<Desired> {
        let root = if serial == self.serial { self.root } else { self.snapshots.by_serial.get(&serial)?.root };
        Some(Desired { serial, version: Version::new(self.epoch, self.generation(serial)), root })
    }

    /// Returns the newest configuration that the load gate has released to an agent.
    pub fn released(&self, agent: &str) -> Option<Desired> {
        self.desired(self.gate.released(agent)?)
    }

    /// Changes the load gate, and drops the snapshots that it no longer needs.
    pub(crate) fn with_gate<T>(&mut self, step: impl FnOnce(&mut Gate) -> T) -> T {
        let value = step(&mut self.gate);
        if self.prune_snapshots() {
            self.members.settle(self.serial);
        }
        value
    }

    /// Passes an ACK to the load gate. One of an earlier epoch says nothing about this leader's configurations.
    pub(crate) fn acknowledged(&mut self, agent: &str, version: Version, root: &Digest) {
        let serial = version.generation.saturating_add(self.epoch_start).saturating_sub(self.generation_before);
        match self.desired(serial) {
            Some(desired) if (desired.version, desired.root) == (version, *root) => {
                self.with_gate(|gate| gate.acknowledged(agent, serial));
            }
            _ if version.epoch == self.epoch => self.with_gate(|gate| gate.declined(agent)),
            _ => {}
        }
    }

    /// Sends the configurations that are published from now on only to `agents`.
    pub fn begin_trial(&mut self, agents: BTreeSet<Arc<str>>) {
        self.gate.begin_trial(self.serial + 1, agents);
    }

    /// Ends a trial, after its result is published. The other agents never get an earlier configuration of the trial.
    pub fn end_trial(&mut self) {
        let newest = self.serial;
        self.with_gate(|gate| gate.end_trial(newest));
    }

    /// Sets the agents that are asked for samples of their traffic. Their sessions must be woken.
    pub fn sample(&mut self, agents: BTreeSet<Arc<str>>) {
        self.sampled = agents;
    }

    pub(crate) fn is_sampled(&self, agent: &str) -> bool {
        self.sampled.contains(agent)
    }

    /// Takes a snapshot of the newest configuration if the load gate needs it. Call this before changing the tree.
    pub(super) fn take_snapshot(&mut self) {
        if self.gate.needs(self.serial) {
            let buckets = self.tree.bucket_digests().to_vec();
            let snapshot = Snapshot { root: self.root, buckets, replaced: BTreeMap::new() };
            self.snapshots.by_serial.insert(self.serial, snapshot);
        }
    }

    /// Copies a resource into the snapshots before it changes.
    pub(super) fn preserve(&mut self, key: &Key) {
        if self.snapshots.by_serial.is_empty() {
            return;
        }
        let entry = self.entry_at(self.serial, key);
        for snapshot in self.snapshots.by_serial.values_mut() {
            snapshot.replaced.entry(key.clone()).or_insert_with(|| entry.clone());
        }
    }

    /// Returns a resource of a snapshot, or else of the newest configuration.
    pub(super) fn entry_at(&self, serial: u64, key: &Key) -> Option<Entry> {
        if serial < self.serial
            && let Some(replaced) = self.snapshots.by_serial.get(&serial).and_then(|it| it.replaced.get(key))
        {
            return replaced.clone();
        }
        let (leaf, resource) = self.tree.get_at(key)?;
        Some(Entry { leaf, secrets: self.secrets.known(&resource.secrets), resource })
    }

    /// Drops the unneeded snapshots and deletes their member sets. Returns whether there were any such sets.
    pub(super) fn prune_snapshots(&mut self) -> bool {
        if self.snapshots.deleted_sets.len() > self.sizes.snapshot_sets {
            self.gate.withdraw_before(self.serial);
        }
        let Snapshots { by_serial, deleted_sets } = &mut self.snapshots;
        let before = by_serial.len();
        by_serial.retain(|serial, _| *serial < self.serial && self.gate.needs(*serial));
        if by_serial.len() == before {
            return false;
        }
        let oldest = by_serial.keys().next().copied().unwrap_or(u64::MAX);
        let before = deleted_sets.len();
        for (set, serial) in deleted_sets.extract_if(.., |_, serial| *serial <= oldest) {
            self.members.set(set, None, serial);
        }
        deleted_sets.len() < before
    }
}
