//! How it stands with every watch, for `/readyz`, metrics and people.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::OnceLock;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::mpsc::{Sender, WeakSender};

use super::kind_watch::KindWatch;
use super::types::{Counts, Output, State};
use crate::source::Seen;

/// The output of one watch, queued for the pipeline.
#[derive(Debug)]
pub(super) struct Update {
    /// The index of the watch.
    pub(super) scope: usize,
    pub(super) outputs: Vec<Output>,
    pub(super) seen: Seen,
}

/// How it stands with one watch.
#[derive(Clone, Debug)]
pub struct WatchStatus {
    /// Where it stands.
    pub state: State,
    /// Why it waits.
    pub last_error: Option<String>,
    /// Whether a list was read to its end, or the server does not know the kind.
    pub listed: bool,
    /// How many objects there are.
    pub objects: usize,
    /// What is counted.
    pub counts: Counts,
    /// When the server said something last.
    pub last_activity: Instant,
}

/// Which kind, and in which namespace; empty for the whole cluster.
pub type WatchKey = (&'static str, String);

/// All watches.
#[derive(Debug, Default)]
pub struct WatchStates {
    watches: Mutex<BTreeMap<WatchKey, WatchStatus>>,
    /// Their way to the pipeline.
    queue: OnceLock<WeakSender<Update>>,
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

    pub(super) fn set_queue(&self, queue: &Sender<Update>) {
        self.queue.get_or_init(|| queue.downgrade());
    }

    /// How many batches of events wait for the pipeline.
    pub fn waiting(&self) -> usize {
        self.queue.get().and_then(WeakSender::upgrade).map_or(0, |queue| queue.max_capacity() - queue.capacity())
    }

    /// All of them as they are now; none for a source without watches.
    pub fn all(&self) -> BTreeMap<WatchKey, WatchStatus> {
        self.watches.lock().clone()
    }

    /// A line for each watch that has not listed, or that waits, with the reason.
    pub fn errors(&self) -> String {
        let mut text = String::new();
        for ((kind, namespace), state) in self.all() {
            let place = if namespace.is_empty() { kind.to_owned() } else { format!("{kind} in {namespace}") };
            let what = match (state.listed, state.state) {
                (true, State::Waiting) => "is not watched; using cached objects",
                (true, _) => continue,
                (false, _) => "has not been listed",
            };
            let why = state.last_error.as_deref().unwrap_or("no response yet");
            // Writing to a text cannot fail.
            let _ = writeln!(text, "{place} {what}: {why}");
        }
        text
    }
}
