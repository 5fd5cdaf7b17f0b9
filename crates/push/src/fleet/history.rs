//! Keeps a bounded history of the keys that changed between roots.

use std::collections::{BTreeMap, VecDeque};

use proxy_api::{Digest, Key};

use crate::limits::Sizes;

struct Step {
    serial: u64,
    before: Digest,
    /// Each changed key with its previous leaf. The first entry of a key counts.
    changed: Vec<(Key, Option<Digest>)>,
}

pub(super) struct History {
    steps: VecDeque<Step>,
    keys: usize,
    newest: Digest,
    /// The latest serial of each root that can be the base of a delta.
    serials: BTreeMap<Digest, u64>,
}

impl History {
    pub(super) fn new(root: Digest) -> History {
        History { steps: VecDeque::new(), keys: 0, newest: root, serials: BTreeMap::from([(root, 0)]) }
    }

    pub(super) fn push(&mut self, serial: u64, root: Digest, changed: Vec<(Key, Option<Digest>)>, sizes: &Sizes) {
        self.keys += changed.len();
        self.steps.push_back(Step { serial, before: self.newest, changed });
        self.newest = root;
        self.serials.insert(root, serial);
        while self.steps.len() > sizes.history_steps || (self.keys > sizes.history_keys && self.steps.len() > 1) {
            let Some(oldest) = self.steps.pop_front() else { break };
            self.keys -= oldest.changed.len();
            // Keep the entry if the same root recurred later.
            if self.serials.get(&oldest.before).is_some_and(|newest| *newest < oldest.serial) {
                self.serials.remove(&oldest.before);
            }
        }
    }

    pub(super) fn serial_of(&self, root: &Digest) -> Option<u64> {
        self.serials.get(root).copied()
    }

    /// Returns every key that changed after `serial`, with its leaf at that serial.
    pub(super) fn changed_since(&self, serial: u64) -> BTreeMap<&Key, Option<Digest>> {
        let mut changed = BTreeMap::new();
        // Serials are consecutive, so the index can be computed.
        let first = self.steps.front().map_or(0, |step| step.serial);
        let skip = usize::try_from((serial + 1).saturating_sub(first)).unwrap_or(usize::MAX);
        for (key, before) in self.steps.iter().skip(skip).flat_map(|step| &step.changed) {
            changed.entry(key).or_insert(*before);
        }
        changed
    }
}
