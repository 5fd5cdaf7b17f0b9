//! Combines the guards of all kinds and passes nothing until each has accepted its first list.
//!
//! An empty kind is accepted only if the cluster's identity is unchanged and no other kind is suspect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use translate::{Change, ObjectId};

use super::kind::{Baseline, KindGuard, buffer};
use super::saved_counts::ObjectCounts;
use crate::source::Listing;

/// A cluster is identified by the UID of the Namespace [`CLUSTER_ID_NAME`], which lives as long as the cluster.
const CLUSTER_ID_KIND: &str = "Namespace";
const CLUSTER_ID_NAME: &str = "kube-system";

/// The mass-deletion guard for a whole source. It does no I/O and reads no clock.
#[derive(Debug)]
pub struct DeletionGuard {
    guards: BTreeMap<&'static str, KindGuard>,
    open: bool,
    /// Objects buffered until all kinds are open.
    initial: BTreeMap<ObjectId, Change>,
    /// Parts with an outstanding verification list.
    relisting: BTreeSet<&'static str>,
    /// The UID of `kube-system`, once seen.
    cluster_id: Option<Box<str>>,
    /// The UID before the controller restarted, until Namespaces are first listed.
    saved_cluster_id: Option<String>,
    /// `kube-system` was replaced or deleted, and no operator has confirmed that.
    cluster_changed: bool,
    /// When Namespaces were last listed.
    namespaces_listed_ms: u64,
    /// The namespaces that lists omit.
    excluded: BTreeSet<Arc<str>>,
}

impl DeletionGuard {
    /// Creates a closed guard for each part. `before` returns a part's size before the controller restarted.
    pub fn new(parts: &[&'static str], before: impl Fn(&str) -> Baseline, allow_empty: bool) -> DeletionGuard {
        let guards = parts.iter().map(|part| (*part, KindGuard::new(before(part), allow_empty).of_part(part)));
        DeletionGuard {
            guards: guards.collect(),
            open: false,
            initial: BTreeMap::new(),
            relisting: BTreeSet::new(),
            cluster_id: None,
            saved_cluster_id: if parts.contains(&CLUSTER_ID_KIND) { before(CLUSTER_ID_KIND).cluster_id } else { None },
            cluster_changed: false,
            namespaces_listed_ms: 0,
            excluded: BTreeSet::new(),
        }
    }

    /// Returns whether the initial cluster state has passed.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// Returns the number of active objects by kind and namespace.
    pub fn objects(&self) -> ObjectCounts {
        let mut counts = ObjectCounts::default();
        self.guards.values().flat_map(KindGuard::active).for_each(|object| counts.add(object));
        counts
    }

    /// Returns the UID that identifies the cluster, once it is known.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Sets the namespaces that lists omit from now on because they are excluded (ADR 0005).
    pub fn set_excluded(&mut self, namespaces: BTreeSet<Arc<str>>) {
        self.excluded = namespaces;
    }

    /// Returns why updates are paused, if they are.
    pub fn paused(&self) -> Option<String> {
        if self.saved_cluster_id.is_some() {
            // The list of Namespaces decides whether an empty kind is suspicious.
            return None;
        }
        let paused: Vec<String> = self.guards.values().filter_map(KindGuard::paused).collect();
        (!paused.is_empty()).then(|| paused.join("; "))
    }

    /// Like [`DeletionGuard::paused`], but `None` if only the last objects of small kinds wait for their second list.
    /// That is an ordinary deletion behind a broken watch, so it must not stop ACME orders or raise an alert.
    pub fn suspicion(&self) -> Option<String> {
        if self.open && self.can_trust("") { None } else { self.paused() }
    }

    /// Returns when to call [`DeletionGuard::due`] next, in milliseconds.
    pub fn list_again_at(&self) -> Option<u64> {
        let waiting = self.guards.iter().filter(|(part, _)| !self.relisting.contains(*part));
        waiting.filter_map(|(_, guard)| guard.list_again_at()).min()
    }

    /// Returns the parts to list again to verify paused deletions. Each is returned once.
    pub fn due(&mut self, now_ms: u64) -> Vec<&'static str> {
        let due = self.guards.iter().filter(|(_, guard)| guard.list_again_at().is_some_and(|at| at <= now_ms));
        let mut due: Vec<_> = due.map(|(part, _)| *part).filter(|part| !self.relisting.contains(part)).collect();
        self.relisting.extend(&due);

        // An empty kind is accepted only if the cluster is still the same, so Namespaces are listed with it.
        let has_empty_part =
            due.iter().any(|part| self.guards.get(part).is_some_and(|guard| guard.empty_since().is_some()));
        if has_empty_part && self.guards.contains_key(CLUSTER_ID_KIND) {
            due.push(CLUSTER_ID_KIND);
        }
        due
    }

    /// Returns whether the cluster's identity is unchanged and no other part is suspect.
    fn can_trust(&self, part: &str) -> bool {
        let suspect = self.guards.iter().any(|(other, guard)| *other != part && guard.is_suspect());
        self.cluster_id.is_some() && !self.cluster_changed && !suspect
    }

    fn track_cluster_id(&mut self, part: &str, changes: &[Change]) {
        if part != CLUSTER_ID_KIND {
            return;
        }
        for change in changes {
            match change {
                Change::Put(object) if &*object.key().name == CLUSTER_ID_NAME => {
                    let uid = object.metadata().uid.clone();
                    self.cluster_changed |= self.cluster_id.replace(uid.clone()).is_some_and(|before| before != uid);
                }
                Change::Delete(object) if object.name == CLUSTER_ID_NAME => self.cluster_changed = true,
                _ => {}
            }
        }
    }

    /// Handles a part's watch events and returns the changes to apply.
    pub fn observed(&mut self, part: &str, changes: Vec<Change>) -> Vec<Change> {
        self.track_cluster_id(part, &changes);
        let passed = self.guards.get_mut(part).map(|guard| guard.observed(changes)).unwrap_or_default();
        self.buffer_until_open(passed)
    }

    /// Handles a part's list and returns the changes to apply.
    pub fn listed(&mut self, now_ms: u64, part: &str, listing: Listing) -> Vec<Change> {
        self.relisting.remove(part);
        let Listing { changes, objects, missing } = listing;
        self.track_cluster_id(part, &changes);

        // The cluster's identity counts only if it was read after this part became empty.
        let since_ms = self.guards.get(part).and_then(KindGuard::empty_since);
        let known = since_ms.is_some_and(|since_ms| self.namespaces_listed_ms > since_ms) && self.can_trust(part);
        let mut passed = Vec::new();
        if let Some(guard) = self.guards.get_mut(part) {
            guard.set_excluded(&self.excluded);
            passed = guard.listed(now_ms, changes, objects, missing, known);
        }

        if part == CLUSTER_ID_KIND {
            self.namespaces_listed_ms = now_ms;
            passed.extend(self.release_for_cluster_id());
        }
        self.buffer_until_open(passed)
    }

    /// Returns the changes of the kinds that were waiting for the cluster's identity, after Namespaces were listed.
    fn release_for_cluster_id(&mut self) -> Vec<Change> {
        let mut passed = Vec::new();
        let saved_cluster_id = self.saved_cluster_id.take();
        if saved_cluster_id.is_some() && saved_cluster_id.as_deref() == self.cluster_id() {
            passed.extend(self.guards.values_mut().flat_map(KindGuard::set_same_cluster));
        }

        let repeated = self.guards.iter().filter(|(_, guard)| guard.is_repeated()).map(|(part, _)| *part);
        let trusted: Vec<_> = repeated.filter(|part| self.can_trust(part)).collect();
        for part in trusted {
            passed.extend(self.guards.get_mut(part).map(KindGuard::confirm).unwrap_or_default());
        }
        passed
    }

    /// Approves all paused changes and returns them.
    pub fn confirm(&mut self) -> Vec<Change> {
        self.cluster_changed = false;
        let passed = self.guards.values_mut().flat_map(KindGuard::confirm).collect();
        self.buffer_until_open(passed)
    }

    /// See [`KindGuard::set_unconfirmed`]. `kinds` has the number of objects by kind.
    pub fn set_unconfirmed(&mut self, kinds: &BTreeMap<String, usize>) -> Vec<Change> {
        let guards = self.guards.iter_mut();
        let passed =
            guards.flat_map(|(part, guard)| guard.set_unconfirmed(kinds.get(*part).copied().unwrap_or(0))).collect();
        self.buffer_until_open(passed)
    }

    /// Buffers changes until all kinds are open.
    fn buffer_until_open(&mut self, passed: Vec<Change>) -> Vec<Change> {
        if self.open {
            return passed;
        }
        buffer(&mut self.initial, passed);
        self.open = self.guards.values().all(KindGuard::is_open);
        if self.open { std::mem::take(&mut self.initial).into_values().collect() } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use translate::Object;

    fn put(kind: &str, name: usize) -> Change {
        let value = serde_json::json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": format!("o{name}") } });
        Change::Put(Arc::new(Object::from_value(value).unwrap()))
    }

    fn delete(change: &Change) -> Change {
        Change::Delete(change.object_id().unwrap().reference())
    }

    fn list(changes: Vec<Change>, objects: usize) -> Listing {
        Listing { changes, objects, missing: false }
    }

    fn guards() -> DeletionGuard {
        DeletionGuard::new(&["Secret", "ConfigMap"], |_| Baseline::default(), false)
    }

    #[test]
    fn nothing_passes_before_every_kind_has_listed() {
        let mut guards = guards();
        let maps: Vec<_> = (0..3).map(|name| put("ConfigMap", name)).collect();
        assert!(guards.listed(0, "ConfigMap", list(maps.clone(), 3)).is_empty());
        assert!(guards.observed("ConfigMap", vec![delete(&maps[0])]).is_empty());
        assert!(guards.observed("Secret", vec![put("Secret", 0)]).is_empty());
        assert!(!guards.is_open());
        let initial = guards.listed(0, "Secret", list(Vec::new(), 1));
        assert_eq!(initial.len(), 3, "two ConfigMaps and the Secret that was seen before its list: {initial:?}");
        assert!(guards.is_open());
        assert_eq!(guards.observed("Secret", vec![put("Secret", 1)]).len(), 1);
    }

    #[test]
    fn each_kind_is_guarded_by_itself() {
        let mut guards = guards();
        let secrets: Vec<_> = (0..20).map(|name| put("Secret", name)).collect();
        guards.listed(0, "Secret", list(secrets.clone(), 20));
        guards.listed(0, "ConfigMap", list((0..20).map(|name| put("ConfigMap", name)).collect(), 20));
        let gone: Vec<_> = secrets[..11].iter().map(delete).collect();
        assert!(guards.listed(0, "Secret", list(gone, 9)).is_empty());
        assert!(guards.paused().unwrap().contains("Secret"), "{:?}", guards.paused());
        assert_eq!(guards.observed("ConfigMap", vec![put("ConfigMap", 30)]).len(), 1, "the other kind is not paused");
        assert_eq!((guards.list_again_at(), guards.due(9_999)), (Some(10_000), Vec::new()));
        assert_eq!(guards.due(10_000), ["Secret"]);
        assert_eq!((guards.list_again_at(), guards.due(10_001)), (None, Vec::new()), "it is asked for once");
        assert_eq!(guards.listed(10_050, "Secret", list(Vec::new(), 9)).len(), 11);
        assert_eq!(guards.paused(), None);
    }

    #[test]
    fn a_first_list_far_below_the_baseline_is_paused() {
        let before = |part: &str| Baseline { objects: if part == "Secret" { 20 } else { 0 }, ..Baseline::default() };
        let mut guards = DeletionGuard::new(&["Secret", "ConfigMap"], before, false);
        guards.listed(0, "ConfigMap", list(Vec::new(), 0));
        assert!(guards.listed(0, "Secret", list(vec![put("Secret", 1)], 1)).is_empty());
        assert!(!guards.is_open() && guards.paused().is_some());
        assert_eq!(guards.confirm().len(), 1);
        assert!(guards.is_open());
    }

    fn namespace(name: &str, uid: &str) -> Change {
        let metadata = serde_json::json!({ "name": name, "uid": uid });
        let value = serde_json::json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata });
        Change::Put(Arc::new(Object::from_value(value).unwrap()))
    }

    /// Returns a guard that had `secrets` Secrets and then received an empty list of them.
    fn without_secrets(secrets: usize) -> DeletionGuard {
        let mut guards = DeletionGuard::new(&["Secret", "ConfigMap", "Namespace"], |_| Baseline::default(), false);
        let all: Vec<_> = (0..secrets).map(|name| put("Secret", name)).collect();
        guards.listed(0, "ConfigMap", list((0..20).map(|name| put("ConfigMap", name)).collect(), 20));
        guards.listed(0, "Namespace", list(vec![namespace("kube-system", "u1"), namespace("shop", "u2")], 2));
        assert_eq!(guards.listed(0, "Secret", list(all.clone(), secrets)).len(), 22 + secrets);
        assert!(guards.listed(1_000, "Secret", list(all.iter().map(delete).collect(), 0)).is_empty());
        assert!(guards.paused().unwrap().contains("no Secret objects left"), "{:?}", guards.paused());
        guards
    }

    #[test]
    fn a_small_kind_may_become_empty_after_two_lists_from_the_same_cluster() {
        let mut guards = without_secrets(9);
        assert_eq!((guards.list_again_at(), guards.suspicion()), (Some(11_000), None));
        assert!(guards.listed(10_999, "Secret", list(Vec::new(), 0)).is_empty(), "not before the time");
        assert_eq!(guards.due(11_000), ["Secret", "Namespace"], "the cluster has to show that it is the same");
        assert!(guards.listed(11_010, "Namespace", list(Vec::new(), 2)).is_empty());
        assert_eq!(guards.listed(11_020, "Secret", list(Vec::new(), 0)).len(), 9);
        assert_eq!(guards.paused(), None);
    }

    #[test]
    fn namespaces_may_come_after_the_equal_list() {
        let mut guards = without_secrets(1);
        guards.due(11_000);
        assert!(guards.listed(11_010, "Secret", list(Vec::new(), 0)).is_empty());
        assert_eq!(guards.list_again_at(), Some(21_010), "it is not asked again and again without a pause");
        assert_eq!(guards.listed(11_020, "Namespace", list(Vec::new(), 2)).len(), 1);
        assert_eq!(guards.paused(), None);
    }

    #[test]
    fn an_empty_kind_of_another_cluster_waits_for_a_confirmation() {
        for initial in [true, false] {
            let mut guards = without_secrets(9);
            // An API server that lost its etcd data recreates its system Namespaces.
            let recreated = list(vec![namespace("kube-system", "v1"), delete(&namespace("shop", "u2"))], 1);
            if initial {
                guards.listed(1_500, "Namespace", recreated);
            } else {
                guards.due(11_000);
                guards.listed(11_005, "Namespace", recreated);
            }
            for now_ms in [11_010, 21_020, 31_030, 1_000_000] {
                guards.due(now_ms);
                guards.listed(now_ms, "Namespace", list(Vec::new(), 1));
                assert!(guards.listed(now_ms + 5, "Secret", list(Vec::new(), 0)).is_empty());
            }
            assert!(guards.suspicion().is_some());
            assert_eq!(guards.confirm().len(), 9);
        }
    }

    #[test]
    fn an_empty_kind_stays_paused_if_it_was_large_is_missing_or_others_are_suspect() {
        let later = |guards: &mut DeletionGuard, missing: bool| {
            guards.listed(12_000, "Namespace", list(Vec::new(), 2));
            guards.listed(12_010, "Secret", Listing { missing, ..list(Vec::new(), 0) })
        };
        let mut many = without_secrets(10);
        assert_eq!((many.list_again_at(), many.suspicion().is_some()), (None, true));
        assert!(later(&mut many, false).is_empty());
        let mut missing = without_secrets(9);
        assert!(later(&mut missing, true).is_empty());
        assert_eq!(missing.list_again_at(), None);
        let mut suspect = without_secrets(9);
        let gone: Vec<_> = (0..15).map(|name| delete(&put("ConfigMap", name))).collect();
        suspect.listed(2_000, "ConfigMap", list(gone, 5));
        assert!(later(&mut suspect, false).is_empty());
        assert_eq!(
            suspect.listed(12_020, "ConfigMap", list(Vec::new(), 5)).len(),
            15,
            "the ConfigMap deletions are released"
        );
        assert_eq!(suspect.listed(22_010, "Namespace", list(Vec::new(), 2)).len(), 9, "and so is this");
    }

    #[test]
    fn several_kinds_with_few_objects_may_be_empty_at_a_time() {
        let mut guards = DeletionGuard::new(&["Secret", "Gateway", "Namespace"], |_| Baseline::default(), false);
        let gateway = serde_json::json!({
            "apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "metadata": { "name": "a" },
            "spec": { "gatewayClassName": "x", "listeners": [] },
        });
        let gateway = Change::Put(Arc::new(Object::from_value(gateway).unwrap()));
        guards.listed(0, "Namespace", list(vec![namespace("kube-system", "u1")], 1));
        guards.listed(0, "Secret", list(vec![put("Secret", 0)], 1));
        guards.listed(0, "Gateway", list(vec![gateway.clone()], 1));
        guards.listed(1_000, "Secret", list(vec![delete(&put("Secret", 0))], 0));
        guards.listed(1_000, "Gateway", list(vec![delete(&gateway)], 0));
        guards.listed(11_000, "Namespace", list(Vec::new(), 1));
        assert_eq!(guards.listed(11_000, "Secret", list(Vec::new(), 0)).len(), 1);
        assert_eq!(guards.listed(11_000, "Gateway", list(Vec::new(), 0)).len(), 1);
    }

    /// Returns a restarted guard that had `before` Secrets in cluster `u1`, and now finds none in cluster `uid`.
    fn restarted(before: usize, uid: &str, missing: bool, namespaces_first: bool) -> DeletionGuard {
        let objects = |part: &str| if part == "Secret" { before } else { 1 };
        let baseline =
            |part: &str| Baseline { objects: objects(part), cluster_id: Some("u1".to_owned()), ..Baseline::default() };
        let mut guards = DeletionGuard::new(&["Secret", "Namespace"], baseline, false);
        let secrets = ("Secret", Listing { missing, ..list(Vec::new(), 0) });
        let namespaces = ("Namespace", list(vec![namespace("kube-system", uid)], 1));
        let [first, second] = if namespaces_first { [namespaces, secrets] } else { [secrets, namespaces] };
        guards.listed(0, first.0, first.1);
        assert_eq!(guards.paused(), None, "nothing is decided yet");
        guards.listed(0, second.0, second.1);
        guards
    }

    #[test]
    fn after_a_restart_in_the_same_cluster_an_empty_kind_pauses_nothing() {
        for namespaces_first in [false, true] {
            for before in [1, 10, 1_000] {
                let guards = restarted(before, "u1", false, namespaces_first);
                assert_eq!((guards.is_open(), guards.paused()), (true, None));
            }
        }
    }

    #[test]
    fn after_a_restart_another_cluster_or_a_missing_kind_needs_a_confirmation() {
        for (uid, missing) in [("v1", false), ("u1", true)] {
            for namespaces_first in [false, true] {
                let mut guards = restarted(1, uid, missing, namespaces_first);
                guards.listed(60_000, "Secret", Listing { missing, ..list(Vec::new(), 0) });
                assert!(!guards.is_open() && guards.paused().is_some(), "{uid}, {missing}");
            }
        }
    }

    fn secrets(namespace: &str, count: usize) -> Vec<Change> {
        let secret = |number| {
            let metadata = serde_json::json!({ "name": format!("o{number}"), "namespace": namespace });
            let value = serde_json::json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata });
            Change::Put(Arc::new(Object::from_value(value).unwrap()))
        };
        (0..count).map(secret).collect()
    }

    /// Returns a guard that had these numbers of Secrets, and received an empty list when `blog` was excluded.
    fn without_blog(blog: usize, shop: usize) -> DeletionGuard {
        let mut guards = DeletionGuard::new(&["Secret", "Namespace"], |_| Baseline::default(), false);
        let all = [secrets("blog", blog), secrets("shop", shop)].concat();
        guards.listed(0, "Namespace", list(vec![namespace("kube-system", "u1")], 1));
        guards.listed(0, "Secret", list(all.clone(), all.len()));
        guards.set_excluded(["blog".into()].into());
        assert!(guards.listed(1_000, "Secret", list(all.iter().map(delete).collect(), 0)).is_empty());
        guards
    }

    #[test]
    fn a_kind_that_an_exclusion_empties_is_released_by_an_identical_list() {
        for has_returned in [false, true] {
            let mut guards = without_blog(20, 0);
            if has_returned {
                guards.set_excluded(BTreeSet::new());
            }
            assert_eq!(guards.due(11_000), ["Secret"]);
            assert_eq!(guards.listed(11_000, "Secret", list(Vec::new(), 0)).len(), 20);
            assert_eq!(guards.paused(), None);
        }
    }

    #[test]
    fn an_exclusion_does_not_explain_the_missing_objects_of_other_namespaces() {
        for (shop, released) in [(9, 29), (10, 0)] {
            let mut guards = without_blog(20, shop);
            guards.listed(11_000, "Namespace", list(Vec::new(), 1));
            assert_eq!(guards.listed(11_000, "Secret", list(Vec::new(), 0)).len(), released);
        }
    }

    #[test]
    fn an_exclusion_that_has_ended_does_not_explain_a_later_empty_list() {
        let (mut guards, all) = (without_blog(20, 0), secrets("blog", 20));
        guards.set_excluded(BTreeSet::new());
        guards.listed(2_000, "Secret", list(all.clone(), 20));
        guards.listed(3_000, "Secret", list(all.iter().map(delete).collect(), 0));
        assert!(guards.paused().is_some() && guards.list_again_at().is_none());
    }

    #[test]
    fn a_first_list_may_lack_only_the_objects_of_excluded_namespaces() {
        for (blog, shop, opens) in [(1, 0, true), (20, 0, true), (20, 1, false)] {
            let namespaces = [("blog".to_owned(), blog), ("shop".to_owned(), shop)];
            let before =
                |_: &str| Baseline { objects: blog + shop, namespaces: namespaces.clone().into(), cluster_id: None };
            let mut guards = DeletionGuard::new(&["Secret"], before, false);
            guards.set_excluded(["blog".into()].into());
            guards.listed(0, "Secret", list(Vec::new(), 0));
            assert_eq!((guards.is_open(), guards.list_again_at()), (opens, None), "{blog} and {shop}");
        }
    }
}
