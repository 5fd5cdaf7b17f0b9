//! Tracks which pods of fleets exist.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use translate::FleetName;

use super::running_pod::RunningPod;
use crate::fleets::declared::Declared;
use crate::report::{ExpectedPods, WorkloadPods};

/// How long a pod verified at enrollment counts as existing before the watch reports it. This exceeds the watch timeout
/// and, with the authorization interval, stays below the 10 s revocation bound (ADR 0007).
const VERIFIED_TTL: Duration = Duration::from_secs(7);

/// The pods that one watch covers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PodScope {
    /// All pods in a namespace that has a ProxyFleet.
    Namespace(String),
    /// The pods of the Gateways' own fleets, in one namespace or in all.
    Gateways(Option<String>),
}

impl PodScope {
    fn covers(&self, fleet: &FleetName) -> bool {
        match self {
            PodScope::Namespace(namespace) => fleet.gateway().is_none() && **namespace == *fleet.namespace,
            PodScope::Gateways(only) => fleet.gateway().is_some() && only.iter().all(|it| **it == *fleet.namespace),
        }
    }
}

/// The pods that have not terminated, by watch and UID.
#[derive(Debug, Default)]
pub struct PodIndex {
    known: Mutex<Known>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Known {
    pods: BTreeMap<PodScope, HashMap<String, Option<RunningPod>>>,
    /// The watches that have completed a list.
    listed: BTreeSet<PodScope>,
    /// The fleet and enrollment time, by pod UID.
    verified: HashMap<String, (FleetName, Instant)>,
}

impl PodIndex {
    /// Replaces the pods of a watch with a list, which overrides enrollments made before `requested`.
    pub fn listed(
        &self,
        scope: &PodScope,
        pods: impl IntoIterator<Item = (String, Option<RunningPod>)>,
        requested: Instant,
    ) {
        let mut known = self.known.lock();
        known.verified.retain(|_, (fleet, at)| !scope.covers(fleet) || *at > requested);
        known.pods.insert(scope.clone(), pods.into_iter().collect());
        known.listed.insert(scope.clone());
        self.changed.notify_one();
    }

    /// Adds or updates a pod.
    pub fn insert(&self, scope: &PodScope, uid: String, running: Option<RunningPod>) {
        self.known.lock().pods.entry(scope.clone()).or_default().insert(uid, running);
        self.changed.notify_one();
    }

    /// Removes a deleted or terminated pod.
    pub fn remove(&self, scope: &PodScope, uid: &str) {
        let mut known = self.known.lock();
        if let Some(pods) = known.pods.get_mut(scope) {
            pods.remove(uid);
        }
        known.verified.remove(uid);
        self.changed.notify_one();
    }

    /// Removes the pods of a watch that has stopped.
    pub fn forget(&self, scope: &PodScope) {
        let mut known = self.known.lock();
        known.pods.remove(scope);
        known.listed.remove(scope);
        self.changed.notify_one();
    }

    /// Records that an enrollment has just verified this pod at the API server.
    pub fn mark_verified(&self, fleet: FleetName, uid: &str, now: Instant) {
        let mut known = self.known.lock();
        known.verified.retain(|_, (_, at)| now.saturating_duration_since(*at) < VERIFIED_TTL);
        known.verified.insert(uid.to_owned(), (fleet, now));
    }

    /// Returns whether a watch of its namespace reports the pod or it was recently verified.
    pub fn contains(&self, namespace: &str, uid: &str, now: Instant) -> bool {
        let namespace = || namespace.to_owned();
        let scopes =
            [PodScope::Namespace(namespace()), PodScope::Gateways(Some(namespace())), PodScope::Gateways(None)];
        let known = self.known.lock();
        scopes.iter().filter_map(|scope| known.pods.get(scope)).any(|pods| pods.contains_key(uid))
            || known.verified.get(uid).is_some_and(|(_, at)| now.saturating_duration_since(*at) < VERIFIED_TTL)
    }

    /// Returns the running pods of each declared fleet, except fleets whose pods have not been listed yet.
    pub(super) fn workload_pods(&self, declared: &Declared) -> WorkloadPods {
        let mut running: HashMap<_, ExpectedPods> = HashMap::new();
        let known = self.known.lock();
        for RunningPod { namespace, name, workload, pod } in known.pods.values().flat_map(HashMap::values).flatten() {
            running.entry((&**namespace, workload.to_string())).or_default().insert(name.clone(), pod.clone());
        }

        let fleets = declared.fleets.iter().filter_map(|(fleet, declaration)| {
            let workload = declaration.consented_workload();
            if workload.is_some() && !known.listed.iter().any(|scope| scope.covers(fleet)) {
                return None;
            }
            let pods = workload.and_then(|workload| running.get(&(&*fleet.namespace, workload.to_string())));
            Some((fleet.clone(), (workload.cloned(), pods.cloned().unwrap_or_default())))
        });
        fleets.collect()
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
        let [a, b] = ["a", "b"].map(|namespace| PodScope::Namespace(namespace.to_owned()));
        assert!(!pod_index.contains("a", "1", start), "nothing was listed");
        pod_index.listed(&a, [("1".to_owned(), None), ("2".to_owned(), None)], start);
        assert!(pod_index.contains("a", "1", start) && !pod_index.contains("b", "1", start), "in its own namespace");
        pod_index.insert(&a, "3".to_owned(), None);
        pod_index.remove(&a, "1");
        assert!(pod_index.contains("a", "3", start) && !pod_index.contains("a", "1", start));
        pod_index.listed(&a, [("2".to_owned(), None)], start);
        assert!(!pod_index.contains("a", "3", start), "a list is the whole truth");

        pod_index.mark_verified(FleetName::new("a", "edge"), "4", start);
        assert!(pod_index.contains("a", "4", start + VERIFIED_TTL / 2), "the watch may lag");
        assert!(!pod_index.contains("a", "4", start + VERIFIED_TTL), "the grace period expires");
        pod_index.mark_verified(FleetName::new("a", "edge"), "4", start);
        pod_index.remove(&a, "4");
        assert!(!pod_index.contains("a", "4", start), "it is gone since");
        pod_index.mark_verified(FleetName::new("a", "edge"), "4", start);
        pod_index.listed(&a, [("2".to_owned(), None)], start - VERIFIED_TTL / 7);
        assert!(pod_index.contains("a", "4", start), "the list may be older than the enrollment");
        pod_index.listed(&b, [], start + VERIFIED_TTL / 7);
        assert!(pod_index.contains("a", "4", start), "listing another namespace must not remove the pod");
        pod_index.listed(&a, [("2".to_owned(), None)], start + VERIFIED_TTL / 7);
        assert!(!pod_index.contains("a", "4", start), "a later list overrides the enrollment");
        pod_index.forget(&a);
        assert!(!pod_index.contains("a", "2", start));
    }

    #[test]
    fn the_pods_of_a_fleet_are_unknown_until_they_are_listed() {
        use crate::fleets::declared::{Workload, WorkloadKind};
        let (fleet, workload) =
            (FleetName::new("a", "edge"), Workload { kind: WorkloadKind::DaemonSet, name: "edge".to_owned() });
        let declared = Declared::new([(fleet.clone(), Some(workload.clone()))], &[fleet.clone()].into());
        let pod = RunningPod { namespace: "a".to_owned(), name: "p".to_owned(), workload, pod: Default::default() };
        let (pod_index, scope) = (PodIndex::default(), PodScope::Namespace("a".to_owned()));
        let count = || pod_index.workload_pods(&declared).get(&fleet).map(|(_, pods)| pods.len());
        pod_index.listed(&PodScope::Namespace("b".to_owned()), [], Instant::now());
        pod_index.insert(&scope, "1".to_owned(), Some(pod.clone()));
        assert_eq!(count(), None);
        pod_index.listed(&scope, [("1".to_owned(), Some(pod))], Instant::now());
        assert_eq!(count(), Some(1));
        pod_index.forget(&scope);
        assert_eq!(count(), None);
    }

    #[test]
    fn a_list_overrides_only_the_enrollments_that_its_watch_covers() {
        let of_gateway = FleetName::of_gateway(&translate::NamespacedName::new("a", "web"), "u");
        for (scope, remaining) in [
            (PodScope::Namespace("a".to_owned()), [false, true]),
            (PodScope::Gateways(None), [true, false]),
            (PodScope::Gateways(Some("a".to_owned())), [true, false]),
            (PodScope::Gateways(Some("b".to_owned())), [true, true]),
        ] {
            let (pod_index, now) = (PodIndex::default(), Instant::now());
            pod_index.mark_verified(FleetName::new("a", "edge"), "1", now);
            pod_index.mark_verified(of_gateway.clone(), "2", now);
            pod_index.listed(&scope, [], now);
            assert_eq!(["1", "2"].map(|uid| pod_index.contains("a", uid, now)), remaining, "{scope:?}");
        }
    }
}
