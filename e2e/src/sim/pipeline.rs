//! The pipeline passes watch events through the mass-deletion guard, the rollouts and translation to the fleets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use controller::deletion_guard::{Baseline, DeletionGuard};
use controller::fleets::convert;
use controller::fleets::declared::Declared;
use controller::pipeline::{Publisher, Safeguards, StoredState, Translator};
use controller::report::ProxyPod;
use controller::source::Listing;
use controller::source::cluster::Output;
use proxy_api::Key;
use proxy_api::digest::leaf;
use push::fleet::{Fleet, FullSyncLimit};
use push::limits::Sizes;
use push::server_session::Role;
use status::RolloutState;
use translate::{Change, Engine, FleetName, Object};

use super::{api, manifests};

/// The object count per kind that a controller persists across restarts.
pub(crate) type SavedCounts = BTreeMap<String, usize>;

pub(crate) struct Pipeline {
    pub(crate) publisher: Publisher,
    gates: DeletionGuard,
    translator: Translator,
    safeguards: Safeguards,
    published: bool,
    /// What was last passed to the report and the safeguards.
    role: Option<Role>,
    pods: Vec<Arc<str>>,
    restored: Option<StoredState>,
}

impl Pipeline {
    pub(crate) fn new(saved_counts: &SavedCounts) -> Pipeline {
        let before =
            |kind: &str| Baseline { objects: saved_counts.get(kind).copied().unwrap_or(0), ..Baseline::default() };
        let publisher = Publisher::new(manifests::fleets(), 0, &mut Default::default());
        Pipeline {
            safeguards: Safeguards::new(publisher.status()),
            publisher,
            role: None,
            pods: Vec::new(),
            restored: None,
            gates: DeletionGuard::new(&api::KINDS, before, false),
            translator: Translator::new(manifests::settings()),
            published: false,
        }
    }

    /// Replaces the fleets, which must be unpublished. A small window comes with the fewest permits.
    pub(crate) fn set_sizes(&self, sizes: Sizes) {
        let is_small = sizes.member_window < Sizes::default().member_window;
        for name in manifests::fleets() {
            let full_sync_limit = Arc::new(if is_small { FullSyncLimit::new(2) } else { FullSyncLimit::default() });
            self.with(&name, |fleet| *fleet = Fleet::new(0).with_sizes(sizes).with_full_sync_limit(full_sync_limit));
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
        self.publish(own_ms, passed)
    }

    fn publish(&mut self, own_ms: u64, mut passed: Vec<Change>) -> Option<SavedCounts> {
        if !self.gates.is_open() {
            return None;
        }
        self.safeguards.prepare(own_ms, &mut passed, self.translator.engine());
        let is_first = !std::mem::replace(&mut self.published, true);
        if is_first || !passed.is_empty() {
            let outcome = self.translator.apply(passed);
            assert!(outcome.faults.is_empty(), "the engine panicked on {:?}", outcome.faults);
            self.publisher.changed(&outcome.applied, &outcome.faults);
            outcome.deltas.into_iter().for_each(|delta| self.publisher.publish(delta));
            self.publisher.fleets.declare(Declared::of(self.translator.cluster()));
        }
        self.safeguards.published(self.translator.engine());
        is_first.then(|| self.gates.objects().by_kind())
    }

    /// Passes the role and the pods of the second fleet to the report.
    pub(crate) fn set_environment(&mut self, role: &Role, pods: &[Arc<str>]) {
        if self.role.as_ref() != Some(role) {
            self.role = Some(role.clone());
            self.restored = None;
            self.publisher.report.set_role(role.clone());
        }
        if self.pods != pods {
            self.pods = pods.to_vec();
            let pods = pods.iter().map(|pod| (pod.to_string(), ProxyPod { ready: true, ..ProxyPod::default() }));
            self.publisher.report.set_expected_pods(&manifests::fleets()[1], pods.collect());
        }
    }

    /// Takes what the leader has stored, as a follower does.
    pub(crate) fn restore(&mut self, own_ms: u64, store: &StoredState) {
        if self.restored.as_ref() != Some(store) {
            self.restored = Some(store.clone());
            let confirmed = self.safeguards.restore(Some(store.clone()));
            if self.published {
                self.publish(own_ms, confirmed);
            }
        }
    }

    pub(crate) fn store(&self, store: &mut StoredState) {
        if let Some(state) = &self.safeguards.subscribe().borrow().state {
            store.clone_from(state);
        }
    }

    /// Returns the state of the second fleet's rollout.
    pub(crate) fn rollout(&self) -> RolloutState {
        self.publisher
            .report
            .read(|report| report.rollout(&manifests::fleets()[1]).map(|it| it.state))
            .unwrap_or_default()
    }

    /// Returns the ProxyFleet as it is translated.
    pub(crate) fn active_fleet(&self) -> Option<Arc<Object>> {
        self.translator.cluster().iter().find(|object| matches!(***object, Object::ProxyFleet(_))).cloned()
    }

    /// The kinds that have to be listed again now.
    pub(crate) fn due(&mut self, own_ms: u64) -> Vec<&'static str> {
        self.gates.due(own_ms)
    }

    /// Returns the local time of the next relist or step of a rollout.
    pub(crate) fn next_own_ms(&self) -> Option<u64> {
        self.gates.list_again_at().into_iter().chain(self.safeguards.next_step_ms()).min()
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
