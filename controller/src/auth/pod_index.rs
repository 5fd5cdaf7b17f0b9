//! Tracks which pods exist in the namespaces of fleets.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::running_pod::RunningPod;
use crate::fleets::declared::Workload;
use crate::report::ExpectedPods;

/// How long a pod verified at enrollment counts as existing before the watch reports it. This exceeds the watch timeout
/// and, with the authorization interval, stays below the 10 s revocation bound (decision 0043).
const VERIFIED_TTL: Duration = Duration::from_secs(7);

/// The pods that have not terminated, by namespace and UID.
#[derive(Debug, Default)]
pub struct PodIndex {
    known: Mutex<Known>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Known {
    pods: BTreeMap<String, HashMap<String, Option<RunningPod>>>,
    /// The namespace and enrollment time, by pod UID.
    verified: HashMap<String, (String, Instant)>,
}

impl PodIndex {
    /// Replaces the pods of a namespace with a list, which overrides enrollments made before `requested`.
    pub fn listed(
        &self,
        namespace: &str,
        pods: impl IntoIterator<Item = (String, Option<RunningPod>)>,
        requested: Instant,
    ) {
        let mut known = self.known.lock();
        known.verified.retain(|_, (of, at)| of != namespace || *at > requested);
        known.pods.insert(namespace.to_owned(), pods.into_iter().collect());
        self.changed.notify_one();
    }

    /// Adds or updates a pod.
    pub fn insert(&self, namespace: &str, uid: String, running: Option<RunningPod>) {
        self.known.lock().pods.entry(namespace.to_owned()).or_default().insert(uid, running);
        self.changed.notify_one();
    }

    /// Removes a deleted or terminated pod.
    pub fn remove(&self, namespace: &str, uid: &str) {
        let mut known = self.known.lock();
        if let Some(pods) = known.pods.get_mut(namespace) {
            pods.remove(uid);
        }
        known.verified.remove(uid);
        self.changed.notify_one();
    }

    /// Removes a namespace that is no longer watched.
    pub fn forget(&self, namespace: &str) {
        self.known.lock().pods.remove(namespace);
    }

    /// Records that an enrollment has just verified this pod at the API server.
    pub fn mark_verified(&self, namespace: &str, uid: &str, now: Instant) {
        let mut known = self.known.lock();
        known.verified.retain(|_, (_, at)| now.saturating_duration_since(*at) < VERIFIED_TTL);
        known.verified.insert(uid.to_owned(), (namespace.to_owned(), now));
    }

    /// Returns whether the watch reports the pod or it was recently verified.
    pub fn contains(&self, namespace: &str, uid: &str, now: Instant) -> bool {
        let known = self.known.lock();
        known.pods.get(namespace).is_some_and(|pods| pods.contains_key(uid))
            || known.verified.get(uid).is_some_and(|(_, at)| now.saturating_duration_since(*at) < VERIFIED_TTL)
    }

    /// Returns the running pods of a workload.
    pub(super) fn expected_pods(&self, namespace: &str, workload: &Workload) -> ExpectedPods {
        let known = self.known.lock();
        let running = known.pods.get(namespace).into_iter().flat_map(HashMap::values).flatten();
        running
            .filter(|running| running.workload == *workload)
            .map(|running| (running.name.clone(), running.pod.clone()))
            .collect()
    }

    /// Waits for a change since the last call. Supports only one waiter.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_exists_while_watched_or_recently_verified() {
        let (pod_index, start) = (PodIndex::default(), Instant::now());
        assert!(!pod_index.contains("a", "1", start), "nothing was listed");
        pod_index.listed("a", [("1".to_owned(), None), ("2".to_owned(), None)], start);
        assert!(pod_index.contains("a", "1", start) && !pod_index.contains("b", "1", start), "in its own namespace");
        pod_index.insert("a", "3".to_owned(), None);
        pod_index.remove("a", "1");
        assert!(pod_index.contains("a", "3", start) && !pod_index.contains("a", "1", start));
        pod_index.listed("a", [("2".to_owned(), None)], start);
        assert!(!pod_index.contains("a", "3", start), "a list is the whole truth");

        pod_index.mark_verified("a", "4", start);
        assert!(pod_index.contains("a", "4", start + VERIFIED_TTL / 2), "the watch may lag");
        assert!(!pod_index.contains("a", "4", start + VERIFIED_TTL), "the grace period expires");
        pod_index.mark_verified("a", "4", start);
        pod_index.remove("a", "4");
        assert!(!pod_index.contains("a", "4", start), "it is gone since");
        pod_index.mark_verified("a", "4", start);
        pod_index.listed("a", [("2".to_owned(), None)], start - VERIFIED_TTL / 7);
        assert!(pod_index.contains("a", "4", start), "the list may be older than the enrollment");
        pod_index.listed("b", [], start + VERIFIED_TTL / 7);
        assert!(pod_index.contains("a", "4", start), "listing another namespace must not remove the pod");
        pod_index.listed("a", [("2".to_owned(), None)], start + VERIFIED_TTL / 7);
        assert!(!pod_index.contains("a", "4", start), "a later list overrides the enrollment");
        pod_index.forget("a");
        assert!(!pod_index.contains("a", "2", start));
    }
}
