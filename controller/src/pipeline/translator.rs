//! Runs the translation engine, and finds the objects that make it panic, crash or hang (ADR 0013).

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use translate::{Change, ClusterState, Delta, Engine, Object, ObjectId, ObjectKind, OwnerTable, Settings, Shares};

use super::quarantine::{BACKOFF_SECONDS, Quarantine};
use super::step_file::{Step, StepFile};
use super::watchdog::{self, Watchdog};

/// More attempts than an object and its stand-in need.
const MAX_ATTEMPTS: usize = 3;

/// The result of translating a batch of changes.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The deltas to publish, in order.
    pub deltas: Vec<Delta>,
    /// The changes that were applied, with stand-ins or deletions in place of quarantined objects.
    pub applied: Vec<Change>,
    /// The objects in `applied` that are quarantined.
    pub faults: Vec<ObjectId>,
}

/// An [`Engine`] that is rebuilt after a panic.
#[derive(Debug)]
pub struct Translator {
    engine: Engine,
    has_started: bool,
    is_cluster: bool,
    pub(super) quarantine: Quarantine,
    step_file: StepFile,
    /// When this process started, if the previous one died during a step.
    restarted: Option<Instant>,
    watchdog: Watchdog,
}

/// The previous versions of changed objects; `None` for new objects.
type Before = BTreeMap<ObjectId, Option<Arc<Object>>>;

impl Translator {
    /// Creates a translator with an empty cluster state.
    pub fn new(settings: Settings) -> Translator {
        Translator {
            engine: Engine::new(settings),
            has_started: false,
            is_cluster: false,
            quarantine: Quarantine::default(),
            step_file: StepFile::default(),
            restarted: None,
            watchdog: Watchdog::default(),
        }
    }

    /// Sets whether the changes come from a cluster.
    pub(super) fn for_cluster(self, is_cluster: bool) -> Translator {
        Translator { is_cluster, ..self }
    }

    /// Restores the quarantine and records each step in `step_file`, before the first changes. The caller must run the
    /// returned watchdog.
    pub(super) fn track_crashes(&mut self, quarantine: Quarantine, step_file: &Path) -> Watchdog {
        let (file, unfinished) = StepFile::open(step_file);
        self.step_file = file;
        self.restarted = unfinished.is_some().then(Instant::now);
        if let Some(entry) = unfinished.and_then(|step| step.entry) {
            quarantine.add(entry);
        }
        self.quarantine = quarantine;
        self.watchdog.clone()
    }

    /// See [`Engine::restore_owner_table`].
    pub(super) fn restore_owner_table(&mut self, table: &OwnerTable) -> Delta {
        self.set_time();
        self.engine.restore_owner_table(table)
    }

    /// See [`Engine::restore_fleet_shares`].
    pub(super) fn restore_fleet_shares(&mut self, shares: &Arc<Shares>) -> Delta {
        self.set_time();
        self.engine.restore_fleet_shares(Arc::clone(shares))
    }

    fn set_time(&mut self) {
        self.engine.set_time(u32::try_from(Timestamp::now().as_second()).unwrap_or_default());
    }

    /// See [`Engine::take_changed_references`].
    pub(super) fn take_changed_references(&mut self) -> BTreeSet<ObjectId> {
        self.engine.take_changed_references()
    }

    /// See [`Engine::take_owner_changes`].
    pub(super) fn take_owner_changes(&mut self) -> Vec<translate::OwnerChange> {
        self.engine.take_owner_changes()
    }

    /// Returns the active objects.
    pub fn cluster(&self) -> &ClusterState {
        self.engine.cluster()
    }

    /// Returns the engine.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Applies changes as one batch, and quarantines the objects that make translation panic.
    ///
    /// # Panics
    /// Panics if a stand-in does too and its object cannot be left out safely.
    pub fn apply(&mut self, changes: Vec<Change>) -> Outcome {
        let settings = self.engine.cluster().settings();
        // At an ordinary start, the objects are not new, and most of them are being served.
        let backs_off = self.has_started || self.restarted.is_some();
        let filter = |change| self.quarantine.filter(change, settings, backs_off);
        let mut applied: Vec<_> = changes.into_iter().map(filter).collect();
        self.quarantine.prune();

        let before = self.has_started.then(|| self.before(&applied));
        let deltas = if !self.has_started && self.restarted.is_some() {
            tracing::warn!("the previous process ended during translation; translating one object at a time");
            vec![self.recover(None, &mut applied)]
        } else if let Some(deltas) = self.attempt_batch(&applied) {
            deltas
        } else {
            tracing::error!("translation panicked; translating one object at a time");
            vec![self.recover(before, &mut applied)]
        };
        self.has_started = true;

        let faults = applied.iter().filter_map(Change::object_id).filter(|id| self.quarantine.contains(id)).collect();
        Outcome { deltas, applied, faults }
    }

    /// After a recent crash, each change from a cluster is a step of its own. The next crash is then counted even if
    /// its object is deleted before the restart. A scan of a directory stays atomic.
    fn attempt_batch(&mut self, changes: &[Change]) -> Option<Vec<Delta>> {
        let has_crashed = self.restarted.is_some_and(|at| at.elapsed().as_secs() < BACKOFF_SECONDS.into());
        if has_crashed && self.is_cluster {
            return changes.iter().map(|change| self.attempt(vec![change.clone()], None)).collect();
        }
        Some(vec![self.attempt(changes.to_vec(), None)?])
    }

    fn before(&self, changes: &[Change]) -> Before {
        let ids = changes.iter().filter_map(Change::object_id);
        ids.map(|id| (id.clone(), self.cluster().object(&id).cloned())).collect()
    }

    /// Runs one step, and returns `None` if it panics. The engine must then be discarded.
    fn attempt(&mut self, changes: Vec<Change>, limit: Option<Duration>) -> Option<Delta> {
        let entry = match &changes[..] {
            [Change::Put(object)] if !is_low_on_memory() => Some(self.quarantine.entry_for(object, 1)),
            _ => None,
        };

        self.step_file.set(Some(&Step { entry }));
        self.watchdog.arm(limit.unwrap_or_else(|| watchdog::limit(self.cluster(), &changes)));
        self.set_time();
        let delta = catch_unwind(AssertUnwindSafe(|| {
            #[cfg(all(feature = "poison", debug_assertions))]
            crate::poison::trigger(&changes);
            self.engine.apply(changes)
        }));

        self.watchdog.disarm();
        self.step_file.set(None);
        delta.ok()
    }

    /// Replaces the engine as a restart would, after a search for the objects that crash it. Appends their replacements
    /// to `changes`, and returns the difference from what is published. `before` is `None` if nothing is.
    fn recover(&mut self, before: Option<Before>, changes: &mut Vec<Change>) -> Delta {
        let owners = self.cluster().owner_table().clone();
        let failed = self.engine.cluster();
        let mut state = ClusterState::new(failed.settings().clone());
        let shares = Arc::clone(failed.fleet_shares.latest());
        let mut kept = failed.kept_certificates.clone();

        let mut published = None;
        if let Some(before) = before {
            let untouched = failed.iter().filter(|object| !before.contains_key(&object.id()));
            let objects = puts(untouched.chain(before.values().flatten()));
            for change in objects.iter() {
                state.apply(change);
            }
            // Translation is deterministic, so this is what was published.
            self.engine = Engine::new(state.settings().clone());
            self.restore_owner_table(&owners);
            self.engine.restore_fleet_shares(Arc::clone(&shares));
            self.engine.restore_kept_certificates(kept.clone());
            self.engine.apply(objects);
            published = Some(self.engine.translation());
        }

        for change in changes.iter() {
            state.apply(change);
            // The step may have failed before it saw that a Secret was deleted or repaired.
            if let Some(id) = change.object_id()
                && id.kind() == ObjectKind::Secret
            {
                kept.remove(id.key());
            }
        }
        for replacement in self.search(&state) {
            state.apply(&replacement);
            changes.push(replacement);
        }

        // The search has given hosts to whichever object it added first.
        self.engine = Engine::new(state.settings().clone());
        self.restore_owner_table(&owners);
        self.engine.restore_fleet_shares(shares);
        self.engine.restore_kept_certificates(kept);

        // Each object has kept its limit. If all together take long, another restart would not help.
        let Some(whole) = self.attempt(puts(state.iter()), Some(Duration::MAX)) else {
            // Only the full translation panics, so keep the engine of a search.
            changes.extend(self.search(&state));
            self.restore_owner_table(&owners);
            return published.unwrap_or_default().difference(&self.engine.translation());
        };
        published.map_or(whole, |published| published.difference(&self.engine.translation()))
    }

    /// Adds the objects to a new engine one at a time, and returns the replacements of those that make it panic. If the
    /// process dies instead, the next one counts a crash on the object.
    fn search(&mut self, state: &ClusterState) -> Vec<Change> {
        let settings = state.settings();
        let mut objects: Vec<_> = state.iter().cloned().collect();
        // If two objects crash only together, the one that refers to the other is found, or else the newer one.
        objects.sort_by_key(|object| (rank(object.kind()), object.metadata().creation_timestamp));

        let mut accepted = Vec::new();
        let mut replacements = Vec::new();
        self.restart_search(settings, &accepted);
        for mut object in objects {
            for attempt in 1.. {
                let change = Change::Put(Arc::clone(&object));
                if self.attempt(vec![change.clone()], None).is_some() {
                    accepted.push(change);
                    break;
                }

                let replacement = self.quarantine.replace(&object, settings);
                replacements.push(replacement.clone());
                self.restart_search(settings, &accepted);
                let Change::Put(stand_in) = replacement else { break };
                assert!(attempt < MAX_ATTEMPTS, "{} makes translation panic and cannot be left out", object.id());
                object = stand_in;
            }
        }
        replacements
    }

    fn restart_search(&mut self, settings: &Settings, accepted: &[Change]) {
        self.engine = Engine::new(settings.clone());
        self.engine.apply(Vec::new());
        self.engine.apply(accepted.to_vec());
    }
}

fn puts<'a>(objects: impl Iterator<Item = &'a Arc<Object>>) -> Vec<Change> {
    objects.cloned().map(Change::Put).collect()
}

/// Sorts a kind after those that it depends on.
fn rank(kind: ObjectKind) -> u8 {
    match kind {
        ObjectKind::Namespace
        | ObjectKind::ProxyFleetTemplate
        | ObjectKind::Secret
        | ObjectKind::ConfigMap
        | ObjectKind::Service
        | ObjectKind::EndpointSlice => 0,
        ObjectKind::ProxyFleet | ObjectKind::ReferenceGrant => 1,
        ObjectKind::IngressClass | ObjectKind::GatewayClass => 2,
        ObjectKind::Gateway => 3,
        ObjectKind::ListenerSet => 4,
        ObjectKind::RoutePolicy | ObjectKind::BackendTlsPolicy => 5,
        _ => 6,
    }
}

/// Returns whether an ordinary object could exhaust the memory, because the cluster is too large for the limit.
fn is_low_on_memory() -> bool {
    static LIMIT: LazyLock<Option<u64>> = LazyLock::new(process::usage::memory_limit);
    let usage = process::usage::resident_bytes().zip(*LIMIT);
    usage.is_some_and(|(used, limit)| used.unsigned_abs() > limit / 4 * 3)
}

#[cfg(test)]
#[cfg(debug_assertions)]
mod tests;
