//! Pauses suspicious deletions of one kind, or of a whole manifest directory.
//!
//! - Deletions seen as watch events always pass.
//! - A list that drops more than half of at least 10 objects is paused until an identical list arrives 10 s later.
//! - An empty list is paused until confirmed, unless `--allow-empty` is set. If the kind had fewer than 10 objects and
//!   the cluster is verified to be the same, an identical list is enough.
//! - After a restart in the same cluster, the first list of a served kind passes, as it does in a new pod.
//! - An excluded namespace explains the absence of its own objects, so they never require a confirmation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use translate::collections::Table;
use translate::{Change, ObjectId};

/// The delay after which an identical list releases paused deletions, in milliseconds.
pub const EQUAL_LIST_AFTER_MS: u64 = 10_000;
/// Below this many objects, only an empty list is paused.
pub const GUARDED_FROM: usize = 10;

/// What the first list is compared with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Baseline {
    /// The number of active objects before the controller restarted, or 0.
    pub objects: usize,
    /// How many of them were in each namespace, if known.
    pub namespaces: BTreeMap<String, usize>,
    /// The UID of `kube-system` in the cluster that had them, if known.
    pub cluster_id: Option<String>,
}

/// A paused set of deletions, or a paused initial list.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PendingDeletion {
    since_ms: u64,
    /// The list was empty, and no exclusion explains that.
    empty: bool,
    /// An identical list releases it; otherwise only a confirmation does.
    auto_release: bool,
    /// The identical list has arrived; only the cluster's identity is still unverified.
    repeated: bool,
    /// The directory or the kind does not exist.
    missing: bool,
    /// The number of active objects before the list.
    total: usize,
}

/// Applies changes to the objects that wait for the first publication.
pub(super) fn buffer(initial: &mut BTreeMap<ObjectId, Change>, changes: Vec<Change>) {
    let is_list = changes.len() > initial.len() / 8 && changes.iter().all(|change| matches!(change, Change::Put(_)));
    let changes = changes.into_iter().filter_map(|change| Some((change.object_id()?, change)));
    if is_list {
        // A list is sorted, so this takes linear time.
        return initial.append(&mut changes.collect());
    }
    for (id, change) in changes {
        match change {
            Change::Delete(_) => initial.remove(&id),
            change => initial.insert(id, change),
        };
    }
}

/// The guard for one part of the source. It does no I/O and reads no clock.
#[derive(Debug)]
pub struct KindGuard {
    /// The kind, or "" for a directory.
    part: &'static str,
    allow_empty: bool,
    before: Baseline,
    /// The cluster is the one that `before` was counted in.
    is_same_cluster: bool,
    /// The objects of a deleted CRD await confirmation at another replica.
    is_unconfirmed: bool,
    open: bool,
    /// The active objects.
    known: Table<ObjectId, ()>,
    paused: Option<PendingDeletion>,
    /// Active objects that were missing from a list.
    removals: BTreeSet<ObjectId>,
    /// The initial objects, buffered until the guard opens.
    initial: BTreeMap<ObjectId, Change>,
    /// The namespaces that were excluded at the latest list, or at an earlier list of the same pause.
    excluded: BTreeSet<Arc<str>>,
}

impl KindGuard {
    /// Creates a guard that passes nothing before the first list.
    pub fn new(before: Baseline, allow_empty: bool) -> KindGuard {
        KindGuard {
            part: "",
            allow_empty,
            before,
            is_same_cluster: false,
            is_unconfirmed: false,
            open: false,
            known: Table::default(),
            paused: None,
            removals: BTreeSet::new(),
            initial: BTreeMap::new(),
            excluded: BTreeSet::new(),
        }
    }

    /// Sets the guarded kind; "" means a directory.
    pub fn of_part(self, part: &'static str) -> KindGuard {
        KindGuard { part, ..self }
    }

    /// Returns whether the initial list has passed.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// Returns the number of active objects.
    pub fn objects(&self) -> usize {
        self.known.len()
    }

    /// Returns the active objects.
    pub fn active(&self) -> impl Iterator<Item = &ObjectId> {
        self.known.sorted().into_iter().map(|(id, ())| id)
    }

    /// Sets the namespaces that the next list omits because they are excluded (ADR 0005).
    pub fn set_excluded(&mut self, namespaces: &BTreeSet<Arc<str>>) {
        // A namespace can return during the pause without the objects that were withdrawn.
        if self.paused.is_none() {
            self.excluded.clear();
        }
        self.excluded.extend(namespaces.iter().cloned());
    }

    /// Returns why updates are paused, if they are.
    pub fn paused(&self) -> Option<String> {
        let paused = self.paused.as_ref()?;
        let remaining = if self.open { self.known.len() - self.removals.len() } else { self.initial.len() };
        let total = paused.total;
        let (what, source) = match (self.part, paused.missing, paused.empty) {
            ("", true, _) => ("the directory no longer exists".to_owned(), "the directory"),
            ("", _, true) => ("the directory has no objects left".to_owned(), "the directory"),
            ("", ..) => (format!("the directory has only {remaining} of {total} objects left"), "the directory"),
            (part, true, _) => (format!("the API server no longer serves {part}"), "it"),
            (part, _, true) => (format!("the API server has no {part} objects left"), "it"),
            (part, ..) => (format!("the API server has only {remaining} of {total} {part} objects left"), "it"),
        };
        Some(if !paused.auto_release {
            format!("{what}; deletions are paused until {source} has objects again or you confirm them")
        } else {
            format!("{what}; deletions are paused until the list is unchanged for 10 s or you confirm them")
        })
    }

    /// Returns when to list again to verify paused deletions, in milliseconds.
    pub fn list_again_at(&self) -> Option<u64> {
        self.paused.as_ref().filter(|paused| paused.auto_release).map(|paused| paused.since_ms + EQUAL_LIST_AFTER_MS)
    }

    /// Returns since when an empty list has been awaiting verification. Evidence for it must be newer.
    pub fn empty_since(&self) -> Option<u64> {
        self.paused.as_ref().filter(|paused| paused.empty && paused.auto_release).map(|paused| paused.since_ms)
    }

    /// Returns whether only the cluster's identity remains to be verified.
    pub fn is_repeated(&self) -> bool {
        self.paused.as_ref().is_some_and(|paused| paused.repeated)
    }

    /// Returns whether anything other than a small kind's empty list is paused.
    pub fn is_suspect(&self) -> bool {
        self.paused.as_ref().is_some_and(|paused| !(paused.empty && paused.auto_release))
    }

    /// Handles watch events and returns the changes to apply.
    pub fn observed(&mut self, changes: Vec<Change>) -> Vec<Change> {
        if !self.open {
            buffer(&mut self.initial, changes);
            return Vec::new();
        }
        let passed = self.pass(changes, false);
        self.resume_if_restored();
        passed
    }

    /// Handles the differences found by a list of `objects` objects and returns the changes to apply. `known` means
    /// that the cluster's identity was verified after the pause started.
    pub fn listed(
        &mut self,
        now_ms: u64,
        changes: Vec<Change>,
        objects: usize,
        missing: bool,
        known: bool,
    ) -> Vec<Change> {
        if !self.open {
            return self.first_list(now_ms, changes, objects, missing);
        }
        let pending_before = self.removals.clone();
        let passed = self.pass(changes, true);
        if self.removals.is_empty() {
            self.paused = None;
            return passed;
        }
        let total = self.known.len();
        let unexplained = self.removals.iter().filter(|id| !self.excluded.contains(&*id.key().namespace)).count();
        let empty = objects == 0 && unexplained > 0 && !self.allow_empty;
        let shrinks = total >= GUARDED_FROM && self.removals.len() * 2 > total;
        let auto_release = !empty || !missing && !self.part.is_empty() && unexplained < GUARDED_FROM;
        let same =
            self.paused.as_ref().is_some_and(|paused| (paused.empty, paused.auto_release) == (empty, auto_release))
                && pending_before == self.removals;
        let since_ms = match &self.paused {
            Some(paused) if same => paused.since_ms,
            _ => now_ms,
        };
        let equal_later = same && now_ms >= since_ms + EQUAL_LIST_AFTER_MS;
        // Paused deletions need an identical list even if some of the objects came back.
        let released = equal_later && auto_release && (!empty || known);
        let hold = (empty || shrinks || self.paused.is_some()) && !released;
        if !hold {
            return self.release(passed);
        }
        // Schedule another list in case the cluster's identity stays unverified.
        let repeated = equal_later && auto_release;
        let since_ms = if repeated { now_ms } else { since_ms };
        self.paused = Some(PendingDeletion { since_ms, empty, auto_release, repeated, missing, total });
        passed
    }

    /// Records that the cluster is the one of the baseline, and returns the initial objects if that ends a pause.
    pub fn set_same_cluster(&mut self) -> Vec<Change> {
        self.is_same_cluster = !self.is_unconfirmed;
        match &self.paused {
            Some(paused) if !paused.missing && !self.open && self.is_same_cluster => self.pass_initial(),
            _ => Vec::new(),
        }
    }

    /// Sets how many objects of a deleted CRD the leader keeps. This replica cannot serve them, so its first list is
    /// paused. Returns the initial objects when that ends.
    pub fn set_unconfirmed(&mut self, objects: usize) -> Vec<Change> {
        if self.open || objects == 0 && !self.is_unconfirmed {
            return Vec::new();
        }
        self.is_unconfirmed = objects > 0;
        self.before.objects = objects;
        if self.is_unconfirmed { Vec::new() } else { self.confirm() }
    }

    /// Approves the paused changes and returns them.
    pub fn confirm(&mut self) -> Vec<Change> {
        if self.paused.is_none() {
            return Vec::new();
        }
        if !self.open {
            return self.pass_initial();
        }
        self.release(Vec::new())
    }

    fn first_list(&mut self, now_ms: u64, changes: Vec<Change>, objects: usize, missing: bool) -> Vec<Change> {
        let excluded = self.excluded.iter().filter_map(|namespace| self.before.namespaces.get(&**namespace));
        let excluded: usize = excluded.sum();
        // The copy is needed only while paused.
        let before = self.paused.as_ref().map(|_| self.initial.keys().cloned().collect::<BTreeSet<_>>());
        buffer(&mut self.initial, changes);
        let same_objects = before.is_some_and(|before| before.iter().eq(self.initial.keys()));
        let total = self.before.objects.saturating_sub(excluded);
        let empty = objects == 0 && total > 0 && !self.allow_empty;
        // Nothing is published during this pause, not even endpoints, so a deletion must not cause it (ADR 0005).
        let is_trusted = self.is_same_cluster && !missing;
        let shrinks = total >= GUARDED_FROM && objects * 2 < total;
        let equal_later =
            self.paused.as_ref().is_some_and(|paused| same_objects && now_ms >= paused.since_ms + EQUAL_LIST_AFTER_MS);
        if is_trusted || !empty && (!shrinks || equal_later) {
            return self.pass_initial();
        }
        let same = self.paused.as_ref().is_some_and(|paused| paused.empty == empty) && same_objects;
        let since_ms = match &self.paused {
            Some(paused) if same => paused.since_ms,
            _ => now_ms,
        };
        self.paused = Some(PendingDeletion { since_ms, empty, auto_release: !empty, repeated: false, missing, total });
        Vec::new()
    }

    fn pass_initial(&mut self) -> Vec<Change> {
        self.open = true;
        self.paused = None;
        let initial = std::mem::take(&mut self.initial);
        self.pass(initial.into_values().collect(), false)
    }

    /// Returns the changes to apply, diverting deletions found by a list to `removals`.
    fn pass(&mut self, changes: Vec<Change>, by_list: bool) -> Vec<Change> {
        let mut passed = Vec::with_capacity(changes.len());
        for change in changes {
            let Some(reference) = change.object_id() else {
                passed.push(change);
                continue;
            };
            match &change {
                Change::Delete(_) if by_list => {
                    if self.known.contains_key(&reference) {
                        self.removals.insert(reference);
                    }
                    continue;
                }
                Change::Delete(_) => {
                    self.known.remove(&reference);
                    self.removals.remove(&reference);
                }
                _ => {
                    self.removals.remove(&reference);
                    self.known.insert(reference, ());
                }
            }
            passed.push(change);
        }
        passed
    }

    fn resume_if_restored(&mut self) {
        if self.removals.is_empty() {
            self.paused = None;
        }
    }

    fn release(&mut self, mut passed: Vec<Change>) -> Vec<Change> {
        self.paused = None;
        for reference in std::mem::take(&mut self.removals) {
            self.known.remove(&reference);
            passed.push(Change::Delete(reference.reference()));
        }
        passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use translate::Object;

    fn put(number: usize) -> Change {
        let value = serde_json::json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": format!("m{number}") },
        });
        Change::Put(Arc::new(Object::from_value(value).unwrap()))
    }

    fn puts(count: usize) -> Vec<Change> {
        (0..count).map(put).collect()
    }

    fn delete(number: usize) -> Change {
        Change::Delete(put(number).object_id().unwrap().reference())
    }

    fn deletes(numbers: std::ops::Range<usize>) -> Vec<Change> {
        numbers.map(delete).collect()
    }

    fn baseline(objects: usize) -> Baseline {
        Baseline { objects, ..Baseline::default() }
    }

    /// Returns an open guard with `count` active objects.
    fn open(count: usize) -> KindGuard {
        let mut guard = KindGuard::new(Baseline::default(), false);
        assert_eq!(guard.listed(0, puts(count), count, false, false).len(), count);
        assert!(guard.is_open());
        guard
    }

    #[test]
    fn nothing_passes_before_the_first_list() {
        let mut guard = KindGuard::new(Baseline::default(), false);
        assert!(guard.observed(puts(2)).is_empty());
        assert!(!guard.is_open());
        assert_eq!(
            guard.listed(0, vec![put(2)], 3, false, false).len(),
            3,
            "the first list brings what was seen before it too"
        );
    }

    #[test]
    fn an_empty_directory_passes_on_the_first_run() {
        let mut guard = KindGuard::new(Baseline::default(), false);
        assert!(guard.listed(0, Vec::new(), 0, false, false).is_empty());
        assert!(guard.is_open() && guard.paused().is_none());
    }

    #[test]
    fn watched_deletions_always_pass() {
        let mut guard = open(20);
        assert_eq!(guard.observed(deletes(0..20)).len(), 20);
        assert!(guard.paused().is_none());
    }

    #[test]
    fn a_list_may_remove_half_and_not_more() {
        let mut guard = open(20);
        assert_eq!(guard.listed(0, deletes(0..10), 10, false, false).len(), 10);
        let mut guard = open(20);
        assert!(guard.listed(0, deletes(0..11), 9, false, false).is_empty());
        assert!(guard.paused().unwrap().contains("9 of 20 objects"), "{:?}", guard.paused());
        assert_eq!(guard.objects(), 20);
    }

    #[test]
    fn a_small_source_may_shrink_but_not_to_nothing() {
        let mut guard = open(9);
        assert_eq!(guard.listed(0, deletes(0..8), 1, false, false).len(), 8);
        assert!(guard.listed(0, deletes(8..9), 0, false, false).is_empty());
        assert!(guard.paused().is_some());
    }

    #[test]
    fn an_equal_list_ten_seconds_later_releases_and_an_earlier_one_does_not() {
        let mut guard = open(20);
        guard.listed(1_000, deletes(0..15), 5, false, false);
        assert_eq!(guard.list_again_at(), Some(11_000));
        assert!(guard.listed(10_999, Vec::new(), 5, false, false).is_empty());
        assert_eq!(guard.list_again_at(), Some(11_000), "an equal list in between does not restart the delay");
        assert_eq!(guard.listed(11_000, Vec::new(), 5, false, false).len(), 15);
        assert!(guard.paused().is_none() && guard.objects() == 5);
    }

    #[test]
    fn a_different_list_restarts_the_delay() {
        let mut guard = open(20);
        guard.listed(0, deletes(0..15), 5, false, false);
        assert!(guard.listed(10_000, deletes(15..16), 4, false, false).is_empty());
        assert_eq!(guard.list_again_at(), Some(20_000));
        assert_eq!(guard.listed(20_000, Vec::new(), 4, false, false).len(), 16);
    }

    #[test]
    fn restored_objects_end_the_pause_and_edits_pass_meanwhile() {
        let mut guard = open(20);
        guard.listed(0, deletes(0..15), 5, false, false);
        assert_eq!(guard.observed(vec![put(17), put(20)]).len(), 2);
        // Ten objects came back; the rest still need an identical list.
        assert_eq!(guard.listed(5_000, puts(10), 16, false, false).len(), 10);
        assert!(guard.paused().is_some());
        assert_eq!(guard.observed((10..15).map(put).collect()).len(), 5);
        assert!(guard.paused().is_none());
        assert_eq!(guard.objects(), 21);
    }

    #[test]
    fn an_empty_list_waits_for_a_confirmation_however_long() {
        let mut guard = open(20);
        guard.listed(0, deletes(0..20), 0, true, false);
        assert!(guard.paused().unwrap().contains("no longer exists"));
        assert_eq!(guard.list_again_at(), None);
        assert!(guard.listed(1_000_000, Vec::new(), 0, true, false).is_empty());
        assert_eq!(guard.confirm().len(), 20);
        assert!(guard.paused().is_none() && guard.objects() == 0);
    }

    #[test]
    fn an_empty_list_that_was_allowed_waits_only_like_any_other() {
        let mut guard = KindGuard::new(Baseline::default(), true);
        guard.listed(0, puts(20), 20, false, false);
        assert!(guard.listed(0, deletes(0..20), 0, false, false).is_empty());
        assert_eq!(guard.listed(10_000, Vec::new(), 0, false, false).len(), 20);
    }

    #[test]
    fn after_a_restart_the_first_list_is_compared_with_the_baseline() {
        let before = baseline(20);
        let mut guard = KindGuard::new(before.clone(), false);
        assert!(guard.listed(0, puts(9), 9, false, false).is_empty());
        assert!(!guard.is_open() && guard.paused().is_some());
        assert_eq!(guard.listed(10_000, Vec::new(), 9, false, false).len(), 9);
        let mut guard = KindGuard::new(before, false);
        assert_eq!(guard.listed(0, puts(10), 10, false, false).len(), 10);
        let mut guard = KindGuard::new(baseline(1), false);
        assert!(guard.listed(0, Vec::new(), 0, false, false).is_empty());
        assert!(!guard.is_open());
        assert!(guard.listed(60_000, Vec::new(), 0, false, false).is_empty());
        assert!(guard.confirm().is_empty() && guard.is_open());
        let mut guard = KindGuard::new(baseline(1), true);
        guard.listed(0, Vec::new(), 0, false, false);
        assert!(guard.is_open());
    }

    #[test]
    fn a_paused_initial_sync_resumes_when_the_directory_fills() {
        let mut guard = KindGuard::new(baseline(20), false);
        guard.listed(0, puts(3), 3, false, false);
        assert!(guard.observed((3..12).map(put).collect()).is_empty());
        assert_eq!(guard.listed(50, Vec::new(), 12, false, false).len(), 12);
    }
}
