//! Runs one watch, and queues its outputs for the pipeline thread.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use futures_util::future::OptionFuture;
use tokio::sync::{Semaphore, mpsc, watch};
use translate::{Change, Object};

use super::crd::CrdCheck;
use super::failure::FailureKind;
use super::policy_gate::{PolicyGate, PolicyWatch};
use super::state::{Update, WatchKey, WatchStates};
use super::types::{Output, State, Timing};
use super::watcher::Watcher;
use crate::source::Seen;

/// Watches block when this many updates or bytes are queued. A watch is shared by all namespaces, so the limits are
/// above what an API server sends during a step of the pipeline.
pub(super) const QUEUE_CAPACITY: usize = 4_096;
const QUEUE_BYTES: u32 = 32 << 20;

/// What the pipeline tells a watch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Control {
    pub(super) ticket: u64,
    pub(super) is_excluded: bool,
}

/// The pipeline has exited.
struct Closed;

/// The sending side of the queue to the pipeline thread.
#[derive(Clone)]
pub(super) struct UpdateQueue {
    sender: mpsc::Sender<Update>,
    /// One permit for each byte of [`QUEUE_BYTES`].
    room: Arc<Semaphore>,
    wake: Arc<OwnedFd>,
}

impl UpdateQueue {
    /// `wake` is the eventfd that the pipeline polls.
    pub(super) fn new(sender: mpsc::Sender<Update>, wake: Arc<OwnedFd>) -> UpdateQueue {
        UpdateQueue { sender, room: Arc::new(Semaphore::new(QUEUE_BYTES as usize)), wake }
    }

    async fn send(&self, update: Update) -> Result<(), Closed> {
        self.sender.send(update).await.map_err(|_| Closed)?;
        // Fails only after the pipeline has exited.
        let _ = rustix::io::write(&self.wake, &1u64.to_ne_bytes());
        Ok(())
    }
}

/// The task of one watch.
pub(super) struct WatchTask {
    /// The position of this watch among all.
    pub(super) index: usize,
    pub(super) key: WatchKey,
    pub(super) watcher: Watcher<Object>,
    pub(super) controls: watch::Receiver<Control>,
    pub(super) is_following: watch::Receiver<bool>,
    /// The timing unless this replica follows a leader.
    pub(super) timing: Timing,
    pub(super) follower_timing: Timing,
    /// Set if this kind must wait until the policies are known.
    pub(super) gate: Option<PolicyGate>,
    /// Set if this kind is one of those policies.
    pub(super) policies: Option<PolicyWatch>,
    pub(super) states: Arc<WatchStates>,
    pub(super) queue: UpdateQueue,
}

impl WatchTask {
    /// Runs until the pipeline exits.
    pub(super) async fn run(mut self) {
        let mut control = Control::default();
        let mut forbidden = None;
        let mut crd_check = CrdCheck::default();
        loop {
            self.wait(&mut control).await;
            let outputs = self.watcher.kind.take();
            let writers = self.watcher.kind.cache.writers.as_mut().map(std::mem::take).unwrap_or_default();
            let at = self.watcher.events_at.take().unwrap_or_else(Instant::now);

            // Sent separately, because the outputs may wait at the policy gate.
            let reported = forbidden;
            forbidden = self.forbidden_ticket(control, reported);
            if forbidden != reported {
                let update = Update {
                    scope: self.index,
                    outputs: Vec::new(),
                    seen: Seen::at(at),
                    is_crd_deleted: false,
                    writers: Vec::new(),
                    forbidden,
                    _room: None,
                };
                let Ok(()) = self.queue.send(update).await else { return };
            }

            if let Some(gate) = &mut self.gate {
                // Only the watch that the gate waits for may be reported as failing.
                self.states.set(&self.key, &self.watcher.kind, self.watcher.last_activity);
                gate.pass(&outputs).await;
            }

            if !outputs.is_empty() {
                let written = self.watcher.kind.cache.take_written();
                let seen = Seen::written(at, SystemTime::now() - at.elapsed(), written);
                let is_crd_deleted = crd_check.is_cause(&outputs, &mut self.watcher).await;

                // An update that is larger than the queue takes all of it.
                let bytes = outputs.iter().map(event_bytes).sum::<usize>().min(QUEUE_BYTES as usize);
                let _room = Arc::clone(&self.queue.room).acquire_many_owned(bytes as u32).await.ok();
                let update = Update { scope: self.index, outputs, seen, is_crd_deleted, writers, forbidden, _room };
                let Ok(()) = self.queue.send(update).await else { return };
            }

            self.states.set(&self.key, &self.watcher.kind, self.watcher.last_activity);
            if let Some(policies) = &mut self.policies {
                let moment = self.watcher.moment();
                policies.update(&mut self.watcher.kind, moment, control.is_excluded);
            }
        }
    }

    /// Waits until the watch has made progress, the role changes, or the pipeline or the policy gate asks for something.
    async fn wait(&mut self, control: &mut Control) {
        let WatchTask { watcher, controls, is_following, timing, follower_timing, policies, .. } = self;
        tokio::select! {
            () = std::future::ready(()), if watcher.kind.has_outputs() => {}
            () = watcher.step() => {}
            Ok(()) = controls.changed() => {
                *control = *controls.borrow_and_update();
                watcher.kind.verify(watcher.moment(), control.ticket);
            }
            Ok(()) = is_following.changed() => {
                let new = if *is_following.borrow_and_update() { *follower_timing } else { *timing };
                if watcher.kind.set_timing(watcher.moment(), new) {
                    // A follower's connections may have died unnoticed.
                    watcher.connections.reconnect();
                }
            }
            Some(()) = OptionFuture::from(policies.as_mut().map(PolicyWatch::requested)) => {}
        }
    }

    /// If the watch fails with 403, returns the latest ticket that was requested before it did.
    fn forbidden_ticket(&self, control: Control, reported: Option<u64>) -> Option<u64> {
        match self.watcher.kind.last_error().map(|failure| failure.class) {
            // A ticket ends the backoff, so this request was sent after it.
            Some(FailureKind::Forbidden) if self.watcher.kind.state() == State::Waiting => Some(control.ticket),
            Some(FailureKind::Forbidden) => reported,
            _ => None,
        }
    }
}

/// Returns the size of the versions in an output, which only the queue holds once newer ones arrive.
fn event_bytes(output: &Output) -> usize {
    match output {
        Output::Observed(changes) => {
            changes.iter().map(|change| if let Change::Put(object) = change { object.size() } else { 0 }).sum()
        }
        Output::Stored(stored) => stored.iter().flat_map(|(_, stored)| stored).map(|stored| stored.status.len()).sum(),
        _ => 0,
    }
}
