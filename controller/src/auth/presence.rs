//! Which pods there are in the namespaces of the fleets: who is gone loses its stream, and gets none.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::running::Running;
use crate::fleets::declared::Workload;
use crate::report::ExpectedPods;

/// A pod that the API server showed us at enrollment counts as there for so long, even if the watch has not shown it yet: longer than a
/// watch on a dead connection is waited for, and with the time between two questions who may stay less than 10 s.
const VOUCHED: Duration = Duration::from_secs(7);

/// The pods that have not ended, by namespace and UID.
#[derive(Debug, Default)]
pub struct Presence {
    known: Mutex<Known>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Known {
    pods: BTreeMap<String, HashMap<String, Option<Running>>>,
    /// By UID: the namespace, and when.
    vouched: HashMap<String, (String, Instant)>,
}

impl Presence {
    /// These are the pods of a namespace, and no others, by a list that was asked for at this time: it overrules who vouched before.
    pub fn listed(&self, namespace: &str, pods: impl IntoIterator<Item = (String, Option<Running>)>, asked: Instant) {
        let mut known = self.known.lock();
        known.vouched.retain(|_, (of, at)| of != namespace || *at > asked);
        known.pods.insert(namespace.to_owned(), pods.into_iter().collect());
        self.changed.notify_one();
    }

    /// A pod came, or goes on.
    pub fn came(&self, namespace: &str, uid: String, running: Option<Running>) {
        self.known.lock().pods.entry(namespace.to_owned()).or_default().insert(uid, running);
        self.changed.notify_one();
    }

    /// A pod is gone, or has ended.
    pub fn went(&self, namespace: &str, uid: &str) {
        let mut known = self.known.lock();
        if let Some(pods) = known.pods.get_mut(namespace) {
            pods.remove(uid);
        }
        known.vouched.remove(uid);
        self.changed.notify_one();
    }

    /// A namespace is not followed any more.
    pub fn forget(&self, namespace: &str) {
        self.known.lock().pods.remove(namespace);
    }

    /// The API server has just shown this pod alive.
    pub fn vouch(&self, namespace: &str, uid: &str, now: Instant) {
        let mut known = self.known.lock();
        known.vouched.retain(|_, (_, at)| now.saturating_duration_since(*at) < VOUCHED);
        known.vouched.insert(uid.to_owned(), (namespace.to_owned(), now));
    }

    /// Whether a pod is there. One of a namespace that was not listed yet is not, unless somebody has just vouched for it.
    pub fn is_there(&self, namespace: &str, uid: &str, now: Instant) -> bool {
        let known = self.known.lock();
        known.pods.get(namespace).is_some_and(|pods| pods.contains_key(uid))
            || known.vouched.get(uid).is_some_and(|(_, at)| now.saturating_duration_since(*at) < VOUCHED)
    }

    /// The running pods of a workload.
    pub(super) fn roster(&self, namespace: &str, workload: &Workload) -> ExpectedPods {
        let known = self.known.lock();
        let running = known.pods.get(namespace).into_iter().flat_map(HashMap::values).flatten();
        running
            .filter(|running| running.workload == *workload)
            .map(|running| (running.name.clone(), running.pod.clone()))
            .collect()
    }

    /// Returns when a pod has changed since it last did. For one caller.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_is_there_while_the_watch_shows_it_or_somebody_just_vouched_for_it() {
        let (presence, start) = (Presence::default(), Instant::now());
        assert!(!presence.is_there("a", "1", start), "nothing was listed");
        presence.listed("a", [("1".to_owned(), None), ("2".to_owned(), None)], start);
        assert!(presence.is_there("a", "1", start) && !presence.is_there("b", "1", start), "in its own namespace");
        presence.came("a", "3".to_owned(), None);
        presence.went("a", "1");
        assert!(presence.is_there("a", "3", start) && !presence.is_there("a", "1", start));
        presence.listed("a", [("2".to_owned(), None)], start);
        assert!(!presence.is_there("a", "3", start), "a list is the whole truth");

        presence.vouch("a", "4", start);
        assert!(presence.is_there("a", "4", start + VOUCHED / 2), "the watch may lag");
        assert!(!presence.is_there("a", "4", start + VOUCHED), "and not for ever");
        presence.vouch("a", "4", start);
        presence.went("a", "4");
        assert!(!presence.is_there("a", "4", start), "it is gone since");
        presence.vouch("a", "4", start);
        presence.listed("a", [("2".to_owned(), None)], start - VOUCHED / 7);
        assert!(presence.is_there("a", "4", start), "the list may be older than who vouched");
        presence.listed("b", [], start + VOUCHED / 7);
        assert!(presence.is_there("a", "4", start), "a list of another namespace says nothing of it");
        presence.listed("a", [("2".to_owned(), None)], start + VOUCHED / 7);
        assert!(!presence.is_there("a", "4", start), "a list that was asked for later knows better");
        presence.forget("a");
        assert!(!presence.is_there("a", "2", start));
    }
}
