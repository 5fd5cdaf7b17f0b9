//! Runs the thread that reads the source, owns the cluster state and publishes changes.
//!
//! There is no debounce timer. Changes that arrive during one step wait in the [`FairQueue`], so batching grows with
//! load. The initial sync and a scan of a directory bypass it.

mod commands;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::os::fd::{AsFd, OwnedFd};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use manifests::FileFinding;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use tokio::sync::{oneshot, watch};
use translate::{Change, ClusterState, FleetName, NamespacedName, Object, ObjectId, ObjectKind, OwnerTable, Settings};

use super::fair_queue::{FairQueue, Step};
use super::handle::{Command, Scan, WorkerHandle};
use super::publisher::Publisher;
use super::quarantine::Quarantine;
use super::safeguards::Safeguards;
use super::translator::Translator;
use super::watchdog::Watchdog;
use crate::changes::recorder::Recorder;
use crate::deletion_guard::{DeletionGuard, SavedCounts};
use crate::fleets::declared::Declared;
use crate::report::Report;
use crate::report::history::parse_object;
use crate::source::cluster::Stored;
use crate::source::{Batch, Seen, Source};

/// The maximum number of objects updated per acquisition of the report lock.
const CHUNK: usize = 256;

/// The state of the pipeline thread.
#[derive(Debug)]
pub struct Worker {
    source: Source,
    guard: DeletionGuard,
    saved_counts: SavedCounts,
    safeguards: Safeguards,
    /// The field managers of the changes that are not published yet.
    managers: HashMap<ObjectId, String>,
    translator: Translator,
    publisher: Publisher,
    commands: Receiver<Command>,
    wake: Arc<OwnedFd>,
    /// Callers whose rescan has not started.
    waiting: Vec<oneshot::Sender<Scan>>,
    /// Callers whose rescan has started, with its ticket.
    started: Vec<(u64, oneshot::Sender<Scan>)>,
    /// Callers whose rescan is complete, with the position in `backlog` that they wait for.
    scanned: Vec<(u64, oneshot::Sender<Scan>)>,
    backlog: FairQueue,
    /// The findings to clear once no change of their object is waiting.
    resolved: BTreeSet<PathBuf>,
    /// Changes that are not from the source, for the next publication.
    queued: Vec<Change>,
    owner_table_version: watch::Sender<Option<u64>>,
    created: Instant,
    published: bool,
    /// Whether the declared fleets have been published once.
    declared: bool,
    /// The Services that ProxyFleets take their addresses from.
    fleet_services: HashSet<NamespacedName>,
}

/// Returns the Service that a fleet's ProxyFleet names.
fn service_of(state: &ClusterState, fleet: &FleetName) -> Option<NamespacedName> {
    let id = ObjectId::new(ObjectKind::ProxyFleet, NamespacedName::new(&fleet.namespace, &fleet.name));
    let Object::ProxyFleet(object) = &**state.object(&id)? else { return None };
    Some(NamespacedName::new(&fleet.namespace, object.spec.service_name.as_ref()?))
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
        let wake = Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
        let (sender, commands) = mpsc::channel();
        let source = source.into();
        publisher.report.update(|report| {
            report.configure(&settings);
        });
        // Whoever writes a manifest also chooses its creation time, so a directory gains nothing from dates.
        let is_cluster = matches!(source, Source::Cluster(_));
        let worker = Worker {
            guard: DeletionGuard::new(&source.parts(), saved_counts.load(), allow_empty),
            source,
            saved_counts,
            safeguards: Safeguards::new(publisher.status()),
            managers: HashMap::new(),
            translator: Translator::new(settings).for_cluster(is_cluster),
            publisher,
            commands,
            wake: Arc::clone(&wake),
            waiting: Vec::new(),
            started: Vec::new(),
            scanned: Vec::new(),
            backlog: FairQueue::default(),
            resolved: BTreeSet::new(),
            queued: Vec::new(),
            owner_table_version: watch::Sender::new(None),
            created: Instant::now(),
            published: false,
            declared: false,
            fleet_services: HashSet::new(),
        };
        let owner_table_version = worker.owner_table_version.subscribe();
        let shared_state = worker.safeguards.subscribe();
        Ok((worker, WorkerHandle { commands: sender, wake, owner_table_version, shared_state }))
    }

    /// Adds objects that are not from the source to the next publication.
    pub(crate) fn queue(&mut self, changes: Vec<Change>) {
        self.queued.extend(changes);
    }

    /// Applies a stored owner table. Before the first publication, it becomes part of that.
    pub(crate) fn restore_owner_table(&mut self, table: &OwnerTable) {
        let delta = self.translator.restore_owner_table(table);
        if !delta.is_empty() {
            self.publisher.publish(delta);
        }
        self.announce_owner_table();
    }

    /// See [`Translator::track_crashes`].
    pub(crate) fn track_crashes(&mut self, quarantine: Quarantine, step_file: &Path) -> Watchdog {
        self.translator.track_crashes(quarantine, step_file)
    }

    fn announce_owner_table(&self) {
        let version = self.published.then(|| self.translator.cluster().owner_table().version());
        self.owner_table_version.send_if_modified(|known| std::mem::replace(known, version) != version);
    }

    /// Runs until all handles are dropped.
    ///
    /// # Errors
    /// Fails if polling fails.
    pub fn run(mut self) -> std::io::Result<()> {
        let first = self.source.begin(Instant::now());
        self.process(first, self.created);
        loop {
            self.wait()?;
            let woke = Instant::now();
            let batches = self.source.step(woke);
            self.guard.set_excluded(self.source.excluded());
            self.process(batches, woke);
            self.run_step();
            loop {
                match self.commands.try_recv() {
                    Ok(command) => self.handle(command),
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => return Ok(()),
                }
            }
            self.queued.extend(self.translator.quarantine.due());
            // Let pending deletion events arrive first, or the guard would take them for a suspicious list.
            if !self.waiting.is_empty() && !self.source.is_settling() {
                let ticket = self.start_rescan(None);
                self.started.extend(self.waiting.drain(..).map(|waiting| (ticket, waiting)));
            }
            for part in self.guard.due(self.now_ms()) {
                self.start_rescan(Some(part));
            }
            if !self.started.is_empty() || !self.scanned.is_empty() {
                self.safeguards.review_soon();
            }
            if !self.queued.is_empty() || self.next_timer().is_some_and(|at| at <= Instant::now()) {
                self.publish(Vec::new(), Seen::at(woke));
            }
            self.reply();
        }
    }

    /// Starts a rescan of one part or of all, and returns its ticket.
    fn start_rescan(&mut self, part: Option<&str>) -> u64 {
        let started = Instant::now();
        let (batch, ticket) = self.source.request_sync(started, part);
        self.process(batch, started);
        ticket
    }

    /// Replies to the callers whose rescan is complete and published.
    fn reply(&mut self) {
        let seen = self.source.synced_ticket();
        let complete = self.started.extract_if(.., |(ticket, _)| *ticket <= seen);
        self.scanned.extend(complete.map(|(_, waiting)| (self.backlog.position(), waiting)));
        let published = self.scanned.extract_if(.., |(position, _)| self.backlog.has_passed(*position));
        for (_, reply) in published.collect::<Vec<_>>() {
            // The caller may have timed out.
            drop(reply.send(self.outcome()));
        }
    }

    /// Returns when to publish even without changes, for a rollout, a kept class or a certificate that expires.
    fn next_timer(&self) -> Option<Instant> {
        if !self.published {
            return None;
        }
        let step = self.safeguards.next_step_ms().map(|ms| self.created + Duration::from_millis(ms));
        let expiry = self.certificate_expires_in().and_then(|left| Instant::now().checked_add(left));
        step.into_iter().chain(expiry).min()
    }

    fn certificate_expires_in(&self) -> Option<Duration> {
        let valid_until = self.translator.cluster().kept_certificates.valid_until()?;
        Some(Duration::from_secs((valid_until + 1 - Timestamp::now().as_second()).try_into().unwrap_or(0)))
    }

    fn wait(&self) -> std::io::Result<()> {
        let now = Instant::now();
        let list_again = self.guard.list_again_at().map(|ms| self.created + Duration::from_millis(ms));
        let next_step = (!self.backlog.is_idle()).then_some(now);
        let times =
            [self.source.wake_at(), list_again, self.translator.quarantine.retry_at(), next_step, self.next_timer()];
        let timeout = times.into_iter().flatten().min().map(|at| {
            let left = at.saturating_duration_since(now);
            Timespec { tv_sec: left.as_secs().cast_signed(), tv_nsec: left.subsec_nanos().into() }
        });
        let mut fds = vec![PollFd::from_borrowed_fd(self.wake.as_fd(), PollFlags::IN)];
        fds.extend(self.source.fd().map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)));
        match poll(&mut fds, timeout.as_ref()) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let mut count = [0; 8];
        match rustix::io::read(&self.wake, &mut count) {
            Ok(_) | Err(rustix::io::Errno::WOULDBLOCK | rustix::io::Errno::INTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.created.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Passes batches through the mass-deletion guard, and queues them or publishes them together.
    fn process(&mut self, batches: impl IntoIterator<Item = Batch>, started: Instant) {
        let now = self.now_ms();
        let mut passed = Vec::new();
        let mut versions = Vec::new();
        let mut oldest = Seen::at(started);
        for Batch { part, observed, listed, findings, stored, is_crd_deleted, managers, seen } in batches {
            versions.extend(stored);
            if self.published {
                self.managers.extend(managers);
            }
            let before = passed.len();
            let observed = self.guard.observed(part, observed);
            let listed = listed.map(|listing| self.guard.listed(now, part, listing)).unwrap_or_default();
            for (mut changes, is_listed) in [(observed, false), (listed, true)] {
                if self.published {
                    self.safeguards.hold_deletions(&mut changes, is_crd_deleted, self.translator.engine());
                }
                passed.extend(self.enqueue(changes, seen.unwrap_or(Seen::at(started)), is_listed));
            }
            if passed.len() > before
                && let Some(seen) = seen
            {
                oldest = oldest.with(seen);
            }
            self.report_findings(findings);
        }
        self.publish(passed, oldest);
        let state = self.translator.cluster();
        for part in versions.chunks(CHUNK) {
            self.publisher
                .report
                .update(|report| part.iter().for_each(|(object, new)| report.set_stored(object, new.clone(), state)));
        }
    }

    /// Adds changes to the backlog, or returns them if they must be published in one step.
    fn enqueue(&mut self, changes: Vec<Change>, seen: Seen, is_listed: bool) -> Vec<Change> {
        if !self.published || matches!(self.source, Source::Directory(..)) {
            return changes;
        }
        for change in changes {
            self.backlog.push(change, seen, is_listed);
        }
        Vec::new()
    }

    /// Reports findings, but keeps that of a repaired object until its new version is published.
    fn report_findings(&mut self, mut findings: Vec<(PathBuf, Vec<FileFinding>)>) {
        findings.retain(|(path, findings)| {
            // The path of a finding from a cluster is `Kind/namespace/name`.
            let must_wait = findings.is_empty()
                && path.to_str().and_then(parse_object).is_some_and(|id| self.backlog.contains(&id));
            if must_wait {
                self.resolved.insert(path.clone());
            } else {
                self.resolved.remove(path);
            }
            !must_wait
        });
        if !findings.is_empty() {
            self.publisher.report.update(|report| report.files(findings));
        }
    }

    /// Publishes the next step of the backlog.
    fn run_step(&mut self) {
        let started = Instant::now();
        let state = self.translator.cluster();
        let Step { changes, seen } = self.backlog.take(|change| {
            // Removing the previous version is work too.
            let old = change.object_id().and_then(|id| state.object(&id));
            let new = if let Change::Put(new) = change { Some(new) } else { None };
            let estimate = || old.into_iter().chain(new).map(|object| translate::estimate_work(state, object)).max();
            // An object that panics here gets a step of its own, in which the translator quarantines it.
            catch_unwind(AssertUnwindSafe(estimate)).map_or(u32::MAX.into(), Option::unwrap_or_default)
        });
        let Some(seen) = seen else { return };
        self.publish(changes, seen);
        self.backlog.charge(started.elapsed());
        self.report_findings(self.resolved.iter().map(|path| (path.clone(), Vec::new())).collect());
    }

    /// Translates and publishes changes. The initial state is published even if it is empty.
    fn publish(&mut self, mut passed: Vec<Change>, seen: Seen) {
        self.publisher.report.update(|report| report.set_paused(self.guard.suspicion()));
        if !self.guard.is_open() {
            return;
        }
        let edits = if self.published { &passed[..] } else { &[] };
        let mut recorder = Recorder::new(edits, self.translator.cluster(), &mut self.managers);
        self.safeguards.prepare(self.now_ms(), &mut passed, self.translator.engine());
        passed.append(&mut self.queued);
        let has_work = !passed.is_empty() || !self.published || self.certificate_expires_in() == Some(Duration::ZERO);
        let reloaded = if has_work { self.translate(passed, seen, &mut recorder) } else { None };
        self.safeguards.published(self.translator.engine());
        recorder.finish(&self.publisher.status());
        if reloaded.is_some() {
            self.process(reloaded, seen.at);
        }
    }

    /// Returns the objects whose data the source has read again as a result.
    fn translate(&mut self, passed: Vec<Change>, seen: Seen, recorder: &mut Recorder) -> Option<Batch> {
        // Push lag is meaningless for the initial sync and on a follower.
        let timed = self.published && self.publisher.report.read(Report::leads);
        if !self.published {
            self.published = true;
            if let Some(uid) = self.guard.cluster_id() {
                self.saved_counts.set_cluster_id(uid);
            }
            // Save first, so that the counts survive a crash right after publishing.
            if let Err(error) = self.saved_counts.save(&self.guard.objects()) {
                tracing::warn!(%error, repeats = true, "failed to save the object counts");
            }
        }
        let outcome = self.translator.apply(passed);
        self.announce_owner_table();
        let mut timer = timed.then(|| self.publisher.timeline.translated(seen.at, seen.after_write, &outcome.applied));
        self.publisher.changed(&outcome.applied, &outcome.faults);
        let changed: Vec<_> = outcome.applied.iter().filter_map(Change::object_id).collect();
        // Publishing the initial sync needs the most memory.
        drop(outcome.applied);
        for delta in outcome.deltas {
            recorder.capture(&delta, &self.publisher.fleets);
            self.publisher.publish_timed(delta, timer.as_mut());
        }
        if !self.declared || changed.iter().any(Declared::depends_on_object) {
            self.declared = true;
            self.publisher.fleets.declare(Declared::of(self.translator.cluster()));
        }
        drop(timer);
        self.report_budgets();
        let references = self.translator.take_changed_references();
        let reloaded = self.source.review_data(self.translator.engine(), &changed, references);
        self.update_status_inputs(changed);
        reloaded
    }

    fn report_budgets(&self) {
        let budgets = || self.translator.engine().nearly_full_budgets();
        if self.publisher.report.read(|report| budgets().ne(&report.budgets)) {
            self.publisher.report.update(|report| report.budgets = budgets().cloned().collect());
        }
    }

    /// Updates what only status writes depend on. Runs after publishing, so that it does not delay the push.
    fn update_status_inputs(&mut self, mut changed: Vec<ObjectId>) {
        let state = self.translator.cluster();
        let affects_addresses = |object: &ObjectId| {
            Declared::depends_on_object(object)
                || object.kind() == ObjectKind::Service && self.fleet_services.contains(object.key())
        };
        if changed.iter().any(affects_addresses) {
            let addresses = state.addresses();
            self.fleet_services = addresses.keys().filter_map(|fleet| service_of(state, fleet)).collect();
            self.publisher.report.update(|report| report.set_addresses(addresses));
        }
        if changed.is_empty() || changed.iter().any(|object| object.kind() != ObjectKind::EndpointSlice) {
            self.publisher.report.update(|report| report.set_kept_certificates(&state.kept_certificates));
        }
        changed.retain(|object| Stored::has_status(object.kind()));
        for part in changed.chunks(CHUNK) {
            self.publisher.report.update(|report| part.iter().for_each(|object| report.mark_published(object, state)));
        }
    }

    fn outcome(&self) -> Scan {
        match self.guard.paused() {
            Some(why) => Scan::Paused(why),
            None => Scan::Published(self.publisher.fleets.targets()),
        }
    }
}
