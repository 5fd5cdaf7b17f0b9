//! The pipeline passes watch events through the mass-deletion guard and translation to the fleets.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use controller::deletion_guard::{Baseline, DeletionGuard};
use controller::fleets::convert;
use controller::pipeline::{Publisher, Translator};
use controller::source::Listing;
use controller::source::cluster::Output;
use proxy_api::Key;
use proxy_api::digest::leaf;
use push::fleet::Fleet;
use translate::{Change, Engine, FleetName};

use super::{api, manifests};

/// The object count per kind that a controller persists across restarts.
pub(crate) type SavedCounts = BTreeMap<String, usize>;

pub(crate) struct Pipeline {
    pub(crate) publisher: Publisher,
    gates: DeletionGuard,
    translator: Translator,
    published: bool,
}

impl Pipeline {
    pub(crate) fn new(saved_counts: &SavedCounts) -> Pipeline {
        let before =
            |kind: &str| Baseline { objects: saved_counts.get(kind).copied().unwrap_or(0), ..Baseline::default() };
        Pipeline {
            publisher: Publisher::new(manifests::fleets(), 0, &mut Default::default()),
            gates: DeletionGuard::new(&api::KINDS, before, false),
            translator: Translator::new(manifests::settings()),
            published: false,
        }
    }

    /// Returns whether the mass-deletion guard has paused updates.
    pub(crate) fn is_held(&self) -> bool {
        self.gates.paused().is_some()
    }

    /// Processes a batch of watch output, and returns the counts to persist, if any.
    pub(crate) fn take(&mut self, own_ms: u64, outs: Vec<(&'static str, Output)>) -> Option<SavedCounts> {
        let mut passed = Vec::new();
        for (part, out) in outs {
            match out {
                Output::Observed(changes) => passed.extend(self.gates.observed(part, changes)),
                Output::Listed { changes, objects, missing } => {
                    passed.extend(self.gates.listed(own_ms, part, Listing { changes, objects, missing }));
                }
                Output::Findings(findings) => panic!("every object of the simulation can be read: {findings:?}"),
                Output::Stored(_) | Output::Synced(_) => {}
            }
        }
        self.publish(passed)
    }

    fn publish(&mut self, passed: Vec<Change>) -> Option<SavedCounts> {
        if !self.gates.is_open() || (passed.is_empty() && self.published) {
            return None;
        }
        let saved_counts = (!std::mem::replace(&mut self.published, true)).then(|| self.gates.objects().by_kind());
        let outcome = self.translator.apply(passed);
        assert!(outcome.faults.is_empty(), "the engine panicked on {:?}", outcome.faults);
        self.publisher.changed(&outcome.applied, &outcome.faults);
        outcome.deltas.into_iter().for_each(|delta| self.publisher.publish(delta));
        saved_counts
    }

    /// The kinds that have to be listed again now.
    pub(crate) fn due(&mut self, own_ms: u64) -> Vec<&'static str> {
        self.gates.due(own_ms)
    }

    /// Returns the local time of the next relist.
    pub(crate) fn next_own_ms(&self) -> Option<u64> {
        self.gates.list_again_at()
    }

    pub(crate) fn with<T>(&self, fleet: &FleetName, step: impl FnOnce(&mut Fleet) -> T) -> T {
        self.publisher.fleets.get(fleet).expect("both fleets are declared").with(step)
    }

    /// Describes how the desired state differs from a cold start with its owner table, ignoring quarantined resources.
    pub(crate) fn differs_from_cold_start(&self, objects: Vec<Change>) -> Option<String> {
        let mut cold = Engine::new(manifests::settings());
        cold.restore_owner_table(self.translator.cluster().owner_table());
        cold.apply(objects);
        for (name, wanted) in &translate::translate(cold.cluster()).fleets {
            let difference = self.with(name, |fleet| {
                // A cold start learns about quarantined resources only from the agents.
                let wants = wanted.resources.values().map(|r| (convert::key(&r.id), r.bytes.clone()));
                let wants: BTreeMap<Key, Bytes> = wants.collect();
                let quarantined: BTreeSet<Key> =
                    wants.iter().filter(|(k, b)| fleet.is_quarantined(&leaf(k, b))).map(|(k, _)| k.clone()).collect();
                let has = fleet.resources().filter(|(key, _)| !quarantined.contains(key));
                let has: BTreeMap<Key, Bytes> = has.map(|(key, body)| (key.clone(), body.clone())).collect();
                let wants: BTreeMap<Key, Bytes> =
                    wants.into_iter().filter(|(key, _)| !quarantined.contains(key)).collect();
                let differs = |key: &&Key| has.get(*key) != wants.get(*key);
                let first = has.keys().chain(wants.keys()).find(differs);
                first.map(|key| format!("fleet {name}: {key} is not what a cold start gives"))
            });
            if difference.is_some() {
                return difference;
            }
        }
        None
    }
}
