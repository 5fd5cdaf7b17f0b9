//! Runs the thread that reads the source, owns the cluster state and publishes changes.
//!
//! There is no debounce timer. Changes that arrive during one step wait in the [`FairQueue`], so batching grows with
//! load. The initial sync and a scan of a directory bypass it.
//!
//! This file has the loop. It sleeps in `inbox` until there is input or one of the `timers` is due. `intake` passes
//! updates through the deletion guard to the backlog, `publication` translates and publishes them, and `status_inputs`
//! tells the report afterwards. `commands` serves other tasks, and `rescans` tracks those that wait for a result.

mod commands;
mod inbox;
mod intake;
mod publication;
mod rescans;
mod status_inputs;
mod timers;

use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::mpsc::TryRecvError;
use std::time::Instant;

use tokio::sync::watch;
use translate::{Change, ClusterState, ObjectId, Settings};

use self::inbox::Inbox;
use self::rescans::Rescans;
use self::status_inputs::StatusInputs;
use self::timers::Clock;
use super::fair_queue::{FairQueue, Step};
use super::handle::{Scan, WorkerHandle};
use super::publisher::Publisher;
use super::quarantine::Quarantine;
use super::safeguards::Safeguards;
use super::translator::Translator;
use super::watchdog::Watchdog;
use crate::deletion_guard::{BrokenFiles, DeletionGuard, SavedCounts};
use crate::source::{Batch, Seen, Source, Write};

/// The state of the pipeline thread.
#[derive(Debug)]
pub struct Worker {
    inbox: Inbox,
    clock: Clock,
    rescans: Rescans,

    // The stages, in the order in which a change passes them.
    source: Source,
    broken_files: BrokenFiles,
    guard: DeletionGuard,
    pending: Pending,
    safeguards: Safeguards,
    translator: Translator,
    publisher: Publisher,
    status_inputs: StatusInputs,

    /// Whether the initial sync has been published.
    has_published: bool,
    saved_counts: SavedCounts,
    owner_table_version: watch::Sender<Option<u64>>,
}

/// The changes that are not published yet, and what is known about them.
#[derive(Debug, Default)]
struct Pending {
    backlog: FairQueue,
    /// Changes that are not from the source, for the next publication.
    internal: Vec<Change>,
    writes: HashMap<ObjectId, Write>,
    /// The findings to clear once no change of their object is waiting.
    resolved_findings: BTreeSet<PathBuf>,
}

impl Worker {
    /// Creates a worker for an unread source.
    ///
    /// # Errors
    /// Fails if no eventfd can be created.
    pub fn new(
        source: impl Into<Source>,
        settings: Settings,
        saved_counts: SavedCounts,
        allow_empty: bool,
        publisher: Publisher,
    ) -> std::io::Result<(Worker, WorkerHandle)> {
        let (inbox, commands, wake) = Inbox::new()?;
        let source = source.into();
        publisher.report.update(|report| {
            report.configure(&settings);
        });

        let before_restart = saved_counts.load();
        let guard = DeletionGuard::new(&source.parts(), |part| before_restart.baseline(part), allow_empty);
        // Whoever writes a manifest also chooses its creation time, so a directory gains nothing from dates.
        let is_cluster = matches!(source, Source::Cluster(_));
        let worker = Worker {
            inbox,
            clock: Clock::start(),
            rescans: Rescans::default(),
            source,
            broken_files: BrokenFiles::default(),
            guard,
            pending: Pending::default(),
            safeguards: Safeguards::new(publisher.status()),
            translator: Translator::new(settings).for_cluster(is_cluster),
            publisher,
            status_inputs: StatusInputs::default(),
            has_published: false,
            saved_counts,
            owner_table_version: watch::Sender::new(None),
        };

        let owner_table_version = worker.owner_table_version.subscribe();
        let shared_state = worker.safeguards.subscribe();
        let contested_hosts_queued = tokio::sync::Semaphore::new(super::handle::CONTESTED_HOSTS_QUEUED_MAX).into();
        Ok((worker, WorkerHandle { commands, wake, owner_table_version, shared_state, contested_hosts_queued }))
    }

    /// Adds objects that are not from the source to the next publication.
    pub(crate) fn queue(&mut self, changes: Vec<Change>) {
        self.pending.internal.extend(changes);
    }

    /// See [`Translator::track_crashes`].
    pub(crate) fn track_crashes(&mut self, quarantine: Quarantine, step_file: &Path) -> Watchdog {
        self.translator.track_crashes(quarantine, step_file)
    }

    /// Runs until all handles are dropped.
    ///
    /// # Errors
    /// Fails if polling fails.
    pub fn run(mut self) -> std::io::Result<()> {
        let first = self.source.begin(Instant::now());
        self.process(first, self.clock.started);

        loop {
            self.inbox.wait(self.source.fd(), self.wake_at())?;
            let woke = Instant::now();

            let batches = self.source.step(woke);
            self.guard.set_excluded(self.source.excluded());
            self.process(batches, woke);

            // Only one step, so that a long backlog delays neither commands nor the changes of other namespaces.
            self.publish_backlog_step();

            if self.handle_commands().is_break() {
                return Ok(());
            }
            self.pending.internal.extend(self.translator.quarantine.due());
            self.start_due_rescans();

            if self.rescans.is_in_progress() {
                self.safeguards.review_soon();
            }
            if !self.pending.internal.is_empty() || self.is_publication_due() {
                self.publish(Vec::new(), Seen::at(woke));
            }

            self.reply_to_rescans();
        }
    }

    /// Takes in updates from the source, and publishes those that bypass the backlog.
    fn process(&mut self, batches: impl IntoIterator<Item = Batch>, started: Instant) {
        let intake = self.take_in(batches, started);
        self.publish(intake.immediate, intake.seen);
        status_inputs::report_stored(&self.publisher, self.translator.cluster(), &intake.stored);
    }

    /// Publishes changes, and then the data that they cause a directory to read again.
    fn publish(&mut self, mut changes: Vec<Change>, mut seen: Seen) {
        while let Some(reloaded) = self.publish_once(changes, seen) {
            let intake = self.take_in([reloaded], seen.at);
            debug_assert!(intake.stored.is_empty(), "the objects of a directory have no stored status");
            changes = intake.immediate;
            seen = intake.seen;
        }
    }

    fn publish_backlog_step(&mut self) {
        let started = Instant::now();
        let state = self.translator.cluster();
        let Step { changes, seen } = self.pending.backlog.take(|change| estimate_work(state, change));
        let Some(seen) = seen else { return };

        self.publish(changes, seen);
        self.pending.backlog.charge(started.elapsed());
        self.clear_resolved_findings();
    }

    /// Handles the queued commands. Breaks if all handles are dropped.
    fn handle_commands(&mut self) -> ControlFlow<()> {
        loop {
            match self.inbox.try_recv() {
                Ok(command) => self.handle(command),
                Err(TryRecvError::Empty) => return ControlFlow::Continue(()),
                Err(TryRecvError::Disconnected) => return ControlFlow::Break(()),
            }
        }
    }

    /// Starts the rescans that callers have requested, and those with which the guard verifies paused deletions.
    fn start_due_rescans(&mut self) {
        if self.broken_files.is_list_due() {
            self.start_rescan(None);
        }
        // Let pending deletion events arrive first, or the guard would take them for a suspicious list.
        if self.rescans.is_requested() && !self.source.is_settling() {
            let ticket = self.start_rescan(None);
            self.rescans.mark_started(ticket);
        }
        for part in self.guard.due(self.clock.now_ms()) {
            self.start_rescan(Some(part));
        }
    }

    /// Starts a rescan of one part or of all, and returns its ticket.
    fn start_rescan(&mut self, part: Option<&str>) -> u64 {
        let started = Instant::now();
        let (batch, ticket) = self.source.request_sync(started, part);
        self.process(batch, started);
        ticket
    }

    /// Returns why updates are paused, if they are.
    fn paused(&self) -> Option<String> {
        self.broken_files.paused().or_else(|| self.guard.paused())
    }

    /// Replies to the callers whose rescan is complete and published.
    fn reply_to_rescans(&mut self) {
        for reply in self.rescans.take_published(self.source.synced_ticket(), &self.pending.backlog) {
            let scan = match self.paused() {
                Some(why) => Scan::Paused(why),
                None => Scan::Published(self.publisher.fleets.targets()),
            };
            // The caller may have timed out.
            drop(reply.send(scan));
        }
    }
}

/// Estimates the work of translating a change, in the unit of [`translate::estimate_work`].
fn estimate_work(state: &ClusterState, change: &Change) -> u64 {
    // Removing the previous version is work too.
    let old = change.object_id().and_then(|id| state.object(&id));
    let new = if let Change::Put(new) = change { Some(new) } else { None };
    let estimate = || old.into_iter().chain(new).map(|object| translate::estimate_work(state, object)).max();

    // An object that panics here gets a step of its own, in which the translator quarantines it.
    catch_unwind(AssertUnwindSafe(estimate)).map_or(u32::MAX.into(), Option::unwrap_or_default)
}
