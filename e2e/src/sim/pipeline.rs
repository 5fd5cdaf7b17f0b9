//! From what the watches tell to the fleets, as the shipped worker does: gates, translation, hub.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use controller::deletion_guard::{Baseline, DeletionGuard};
use controller::fleets::convert;
use controller::pipeline::{Publisher, Translator};
use controller::source::Listing;
use controller::source::cluster::Out;
use proxy_api::Key;
use proxy_api::digest::leaf;
use push::fleet::Fleet;
use translate::{Change, FleetName, Translation};

use super::{api, manifests};

/// How many objects of each kind were in force: what a controller remembers of its last life.
pub(crate) type SavedCounts = BTreeMap<String, usize>;

/// One controller's pipeline.
pub(crate) struct Pipeline {
    /// Its fleets.
    pub(crate) publisher: Publisher,
    gates: DeletionGuard,
    translator: Translator,
    published: bool,
}

impl Pipeline {
    /// A pipeline that has seen nothing yet, in no epoch.
    pub(crate) fn new(saved_counts: &SavedCounts) -> Pipeline {
        let before = |kind: &str| Baseline { objects: saved_counts.get(kind).copied().unwrap_or(0) };
        Pipeline {
            publisher: Publisher::new(manifests::fleets(), 0, &mut Default::default()),
            gates: DeletionGuard::new(&api::KINDS, before, false),
            translator: Translator::new(manifests::settings()),
            published: false,
        }
    }

    /// Whether something is held back by the shrink guard.
    pub(crate) fn is_held(&self) -> bool {
        self.gates.paused().is_some()
    }

    /// Takes in what the watches tell, as one step. Gives what is to be remembered from now on.
    pub(crate) fn take(&mut self, own_ms: u64, outs: Vec<(&'static str, Out)>) -> Option<SavedCounts> {
        let mut passed = Vec::new();
        for (part, out) in outs {
            match out {
                Out::Observed(changes) => passed.extend(self.gates.observed(part, changes)),
                Out::Listed { changes, objects, missing } => {
                    passed.extend(self.gates.listed(own_ms, part, Listing { changes, objects, missing }));
                }
                Out::Findings(findings) => panic!("every object of the simulation can be read: {findings:?}"),
                Out::Stored(_) | Out::Agreed(_) => {}
            }
        }
        self.publish(passed)
    }

    fn publish(&mut self, passed: Vec<Change>) -> Option<SavedCounts> {
        if !self.gates.is_open() || (passed.is_empty() && self.published) {
            return None;
        }
        let saved_counts = (!std::mem::replace(&mut self.published, true)).then(|| self.gates.objects());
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

    /// When [`Pipeline::due`] has something to say, by its own clock.
    pub(crate) fn next_own_ms(&self) -> Option<u64> {
        self.gates.list_again_at()
    }

    /// One step with a fleet.
    pub(crate) fn with<T>(&self, fleet: &FleetName, step: impl FnOnce(&mut Fleet) -> T) -> T {
        self.publisher.fleets.get(fleet).expect("both fleets are declared").with(step)
    }

    /// Why the desired state is not what a cold start gives; nothing when it is. What is quarantined is left aside on both
    /// sides.
    pub(crate) fn differs_from(&self, cold: &Translation) -> Option<String> {
        for (name, wanted) in &cold.fleets {
            let difference = self.with(name, |fleet| {
                // What killed a proxy stands as claims only; a cold start learns of it from the agents.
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
