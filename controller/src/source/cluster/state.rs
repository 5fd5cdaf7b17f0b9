//! Shares the status of every watch with `/readyz` and metrics, and the role of this replica with the watches.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::OnceLock;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::{Sender, WeakSender};
use tokio::sync::watch;

use super::cache::ObservedWrite;
use super::kind_watch::KindWatch;
use super::types::{Counts, Output, State};
use crate::source::Seen;

/// What an administrator can do about an excluded namespace.
pub(super) const EXCLUSION_FIX: &str = "run `helm upgrade` to recreate the controller's RoleBinding there, \
    or remove it from controller.watchNamespaces";

/// The output of one watch, queued for the pipeline.
#[derive(Debug)]
pub(super) struct Update {
    /// The index of the watch.
    pub(super) scope: usize,
    pub(super) outputs: Vec<Output>,
    pub(super) seen: Seen,
    /// Whether the deletions in `outputs` are caused by the deletion of their CRD.
    pub(super) is_crd_deleted: bool,
    /// The write behind each change.
    pub(super) writers: Vec<ObservedWrite>,
    /// While the watch fails with 403, the latest ticket that was requested before a failure.
    pub(super) forbidden: Option<u64>,
    /// The share of the outputs in the size limit of the queue.
    pub(super) _room: Option<OwnedSemaphorePermit>,
}

/// The status of one watch.
#[derive(Clone, Debug)]
pub struct WatchStatus {
    /// The current state.
    pub state: State,
    /// The failure that is being retried.
    pub last_error: Option<String>,
    /// Whether the initial list has completed or the kind is not served.
    pub listed: bool,
    /// The number of cached objects.
    pub objects: usize,
    /// The counters for metrics.
    pub counts: Counts,
    /// When the API server last sent data.
    pub last_activity: Instant,
}

/// A kind and a namespace, which is empty for a cluster-wide watch.
pub type WatchKey = (&'static str, String);

/// The status of all watches.
#[derive(Debug, Default)]
pub struct WatchStates {
    watches: Mutex<BTreeMap<WatchKey, WatchStatus>>,
    excluded: Mutex<BTreeSet<String>>,
    queue: OnceLock<WeakSender<Update>>,
    pub(super) is_following: watch::Sender<bool>,
}

impl WatchStates {
    pub(super) fn set(&self, place: &WatchKey, watch: &KindWatch, last_activity: Instant) {
        let state = WatchStatus {
            state: watch.state(),
            last_error: watch.last_error().map(ToString::to_string),
            listed: watch.has_listed(),
            objects: watch.objects(),
            counts: watch.counts().clone(),
            last_activity,
        };
        self.watches.lock().insert(place.clone(), state);
    }

    pub(super) fn set_excluded(&self, namespace: &str, is_excluded: bool) {
        let mut excluded = self.excluded.lock();
        if is_excluded {
            excluded.insert(namespace.to_owned());
        } else {
            excluded.remove(namespace);
        }
    }

    pub(super) fn set_queue(&self, queue: &Sender<Update>) {
        self.queue.get_or_init(|| queue.downgrade());
    }

    /// Sets whether another replica is known to lead, which selects the [timing](super::WatchSettings::timing_of).
    pub fn set_following(&self, is_following: bool) {
        self.is_following.send_replace(is_following);
    }

    /// Returns the number of updates queued for the pipeline.
    pub fn waiting(&self) -> usize {
        self.queue.get().and_then(WeakSender::upgrade).map_or(0, |queue| queue.max_capacity() - queue.capacity())
    }

    /// Returns a snapshot, which is empty for a directory source.
    pub fn all(&self) -> BTreeMap<WatchKey, WatchStatus> {
        self.watches.lock().clone()
    }

    /// Returns [`WatchStates::failures`], followed by one line for each excluded namespace.
    pub fn errors(&self) -> String {
        let excluded = self.excluded.lock().clone();
        let lines = excluded.iter().filter_map(|namespace| self.exclusion(namespace));
        lines.fold(self.failures(), |text, line| text + &line + "\n")
    }

    /// Returns the cause and the fix if a namespace is excluded.
    pub fn exclusion(&self, namespace: &str) -> Option<String> {
        if !self.excluded.lock().contains(namespace) {
            return None;
        }
        let watches = self.watches.lock();
        let mut errors = watches.iter().filter(|((_, of), _)| of == namespace).flat_map(|(_, it)| &it.last_error);
        let why = errors.next().map_or("access is being checked again", String::as_str);
        Some(format!("namespace {namespace} is not served; {EXCLUSION_FIX}: {why}"))
    }

    /// Returns one line, with the cause, for each watch that is failing or has not listed, except in excluded
    /// namespaces.
    pub fn failures(&self) -> String {
        let mut text = String::new();
        let excluded = self.excluded.lock().clone();
        for ((kind, namespace), state) in self.all().into_iter().filter(|((_, of), _)| !excluded.contains(of)) {
            let place = if namespace.is_empty() { kind.to_owned() } else { format!("{kind} in {namespace}") };
            let what = match (state.listed, state.state) {
                (true, State::Waiting) => "is not watched; using cached objects",
                (true, _) => continue,
                (false, _) => "has not been listed",
            };
            let why = state.last_error.as_deref().unwrap_or("no response yet");
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "{place} {what}: {why}");
        }
        text
    }
}
