//! Implements list, watch and retry for one kind as a state machine without I/O.
//!
//! The driver sends [`KindWatch::request`] and [`KindWatch::verification_request`], passes in the responses, and calls
//! [`KindWatch::tick`] at [`KindWatch::wake_at`]. It must discard the responses of superseded requests.

mod recovery;
mod verify;

use translate::Object;

use super::cache::{Cache, Item, Watched};
use super::failure::{Failure, FailureKind};
use super::kinds::Kind;
use super::types::{Counts, Event, Moment, Output, Request, RequestId, State, Timing};
use crate::source::version::Version;

use verify::Verification;

/// A watch that lasts this long resets the backoff. Every requested timeout is longer.
const HEALTHY_WATCH_MS: u64 = 1_000;
/// Caps the failure count once the server responds again, so that an outage does not slow the recovery.
const FAILURES_AFTER_OUTAGE: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Streaming {
    /// Use streaming lists.
    Yes,
    /// The last streaming list failed, so paginate the next one.
    NotNow,
    /// The server does not support streaming lists.
    Never,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resume {
    List,
    Watch,
}

/// How a list ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ListOutcome {
    Complete,
    /// The server does not serve the kind in any version.
    NotServed,
}

#[derive(Debug)]
enum Phase {
    Listing { streaming: bool },
    Watching { since_ms: u64, had_events: bool },
    Waiting { until_ms: u64, then: Resume, absent: bool },
}

/// The list and watch state of one kind, cluster-wide or in one namespace.
#[derive(Debug)]
pub struct KindWatch<T: Watched = Object> {
    kind: &'static Kind,
    timing: Timing,
    phase: Phase,
    pub(crate) cache: Cache<T>,
    /// When the latest list was requested.
    pub(crate) list_started_ms: u64,
    /// An index into `kind.versions`.
    served: usize,
    streaming: Streaming,
    /// The request that should be in flight.
    wanted: Option<(RequestId, Request)>,
    last_id: RequestId,
    /// The resourceVersion from which to resume.
    version: Version,
    listed: bool,
    failures: u32,
    refusals: u32,
    unreachable: bool,
    /// Whether the one immediate relist since the last healthy watch has been used.
    relisted: bool,
    last_error: Option<Failure>,
    /// The latest ticket requested, the latest completed, and the latest when the current list started.
    requested_ticket: u64,
    synced_ticket: u64,
    list_ticket: u64,
    /// The latest ticket for which a backoff was skipped.
    expedited_ticket: u64,
    verification: Option<Verification>,
    verify_at_ms: u64,
    counts: Counts,
    outputs: Vec<Output<T::Change>>,
}

impl<T: Watched> KindWatch<T> {
    /// Creates an empty watch that starts with a list.
    pub fn new(kind: &'static Kind, timing: Timing, moment: Moment) -> Self {
        let mut watch = KindWatch {
            kind,
            timing,
            phase: Phase::Listing { streaming: true },
            cache: Cache::new(kind.name),
            list_started_ms: 0,
            served: 0,
            streaming: Streaming::Yes,
            wanted: None,
            last_id: 0,
            version: Version::default(),
            listed: false,
            failures: 0,
            refusals: 0,
            unreachable: false,
            relisted: false,
            last_error: None,
            requested_ticket: 0,
            synced_ticket: 0,
            list_ticket: 0,
            expedited_ticket: 0,
            verification: None,
            verify_at_ms: u64::MAX,
            counts: Counts::default(),
            outputs: Vec::new(),
        };
        watch.list(moment);
        watch
    }

    /// Returns the `apiVersion` to request.
    pub fn api_version(&self) -> String {
        self.kind.api_version(self.kind.versions.get(self.served).copied().unwrap_or_default())
    }

    /// Returns the list or watch request that should be in flight.
    pub fn request(&self) -> Option<(RequestId, &Request)> {
        self.wanted.as_ref().map(|(id, request)| (*id, request))
    }

    /// Returns the ID and continue token of the metadata list that should be in flight.
    pub fn verification_request(&self) -> Option<(RequestId, Option<&str>)> {
        let (id, continue_token) = self.verification.as_ref()?.page.as_ref()?;
        Some((*id, continue_token.as_deref()))
    }

    /// Returns when [`KindWatch::tick`] is due.
    pub fn wake_at(&self) -> Option<u64> {
        let resume_at = match &self.phase {
            Phase::Waiting { until_ms, .. } => Some(*until_ms),
            _ => None,
        };
        let verify_at = match &self.verification {
            Some(verification) => [verification.retry_at_ms, verification.deadline_ms].into_iter().flatten().min(),
            None if self.is_watching() => Some(self.verify_at_ms),
            None => None,
        };
        [resume_at, verify_at].into_iter().flatten().min()
    }

    /// Takes the pending outputs, in order.
    pub fn take(&mut self) -> Vec<Output<T::Change>> {
        std::mem::take(&mut self.outputs)
    }

    pub(super) fn has_outputs(&self) -> bool {
        !self.outputs.is_empty()
    }

    /// Returns the current state.
    pub fn state(&self) -> State {
        match self.phase {
            Phase::Listing { .. } => State::Listing,
            Phase::Watching { .. } => State::Watching,
            Phase::Waiting { absent: true, .. } => State::Absent,
            Phase::Waiting { .. } => State::Waiting,
        }
    }

    /// Returns the last failure, unless a request has succeeded since.
    pub fn last_error(&self) -> Option<&Failure> {
        self.last_error.as_ref()
    }

    /// Returns whether the initial list has completed.
    pub fn has_listed(&self) -> bool {
        self.listed
    }

    /// Returns the number of cached objects.
    pub fn objects(&self) -> usize {
        self.cache.len()
    }

    /// Returns the counters for metrics.
    pub fn counts(&self) -> &Counts {
        &self.counts
    }

    fn is_watching(&self) -> bool {
        matches!(self.phase, Phase::Watching { .. })
    }

    fn want(&mut self, request: Request) {
        self.last_id += 1;
        self.wanted = Some((self.last_id, request));
    }

    /// Starts a list, which supersedes any request or delay.
    pub(super) fn list(&mut self, moment: Moment) {
        let streaming = self.streaming == Streaming::Yes;
        self.phase = Phase::Listing { streaming };
        self.verification = None;
        self.list_ticket = self.requested_ticket;
        self.list_started_ms = moment.now_ms;
        self.cache.begin_list();

        let request = if streaming {
            Request::Watch { from: None, seconds: self.watch_timeout_s(moment) }
        } else {
            Request::Page { limit: self.timing.page, continue_token: None }
        };
        self.want(request);
    }

    fn watch(&mut self, moment: Moment) {
        self.phase = Phase::Watching { since_ms: moment.now_ms, had_events: false };
        self.want(Request::Watch { from: Some(self.version.clone()), seconds: self.watch_timeout_s(moment) });
    }

    fn watch_timeout_s(&self, moment: Moment) -> u32 {
        if self.timing.watch_s <= Timing::SHORT_WATCH_S {
            return self.timing.watch_s;
        }

        let seconds = moment.jittered(u64::from(self.timing.watch_s) * 1000) / 1000;
        u32::try_from(seconds).unwrap_or(self.timing.watch_s)
    }

    /// Replaces the timing. Returns whether an open watch had too long a timeout, and so has been replaced.
    pub fn set_timing(&mut self, moment: Moment, timing: Timing) -> bool {
        self.timing = timing;
        let Some((_, Request::Watch { seconds, .. })) = self.wanted else { return false };
        if seconds <= timing.watch_s {
            return false;
        }

        let then = if self.is_watching() { Resume::Watch } else { Resume::List };
        self.resume(moment, then);
        true
    }

    /// Backs off exponentially, but for no less than `at_least_ms`.
    fn wait(&mut self, moment: Moment, then: Resume, at_least_ms: u64) {
        let max_backoff_ms =
            if self.unreachable { self.timing.max_unreachable_backoff_ms } else { self.timing.max_backoff_ms };
        let backoff_ms = self.timing.initial_backoff_ms.saturating_mul(1 << self.failures.min(20));
        let delay_ms = moment.jittered(backoff_ms.min(max_backoff_ms)).max(at_least_ms);

        self.failures = self.failures.saturating_add(1);
        self.wanted = None;
        self.phase = Phase::Waiting { until_ms: moment.now_ms.saturating_add(delay_ms), then, absent: false };
    }

    /// Handles the response headers of a watch.
    pub fn opened(&mut self) {
        self.last_error = None;
        self.mark_reachable();
    }

    fn reset_backoff(&mut self) {
        self.failures = 0;
        self.relisted = false;
    }

    fn mark_reachable(&mut self) {
        if self.unreachable {
            self.unreachable = false;
            self.failures = self.failures.min(FAILURES_AFTER_OUTAGE);
        }
    }

    /// Handles a page of a list.
    pub fn page(&mut self, moment: Moment, items: Vec<Item<T>>, version: Version, continue_token: Option<String>) {
        let Phase::Listing { streaming: false } = self.phase else { return };
        for item in items {
            self.cache.list_put(item);
        }

        if continue_token.is_some() {
            self.want(Request::Page { limit: self.timing.page, continue_token });
        } else {
            self.finish_list(moment, version);
            self.watch(moment);
        }
        self.serve_tickets(moment);
    }

    /// Handles watch events.
    pub fn events(&mut self, moment: Moment, events: Vec<Event<T>>) {
        for event in events {
            match &mut self.phase {
                Phase::Listing { streaming: true } => self.list_event(moment, event),
                Phase::Watching { had_events, .. } => {
                    *had_events = true;
                    self.refusals = 0;
                    self.reset_backoff();
                    self.watch_event(event);
                }
                _ => {}
            }
        }

        self.flush();
        self.finish_verification(moment);
        self.serve_tickets(moment);
    }

    /// Handles an event of a streaming list.
    fn list_event(&mut self, moment: Moment, event: Event<T>) {
        match event {
            Event::Put(item) => self.cache.list_put(item),
            Event::Deleted(end) => self.cache.list_remove(&end),
            Event::Bookmark { version, initial_end: true } => {
                self.finish_list(moment, version);
                // The stream continues as a watch.
                self.phase = Phase::Watching { since_ms: moment.now_ms, had_events: false };
            }
            Event::Bookmark { .. } => {}
        }
    }

    /// Applies an event to the cache, and advances the resourceVersion from which to resume.
    fn watch_event(&mut self, event: Event<T>) {
        let (key, version) = match event {
            Event::Put(item) => {
                let key = item.key.clone();
                let version = item.version.clone();
                self.cache.put(item);
                (Some(key), version)
            }
            Event::Deleted(end) => {
                let key = end.key.clone();
                let version = end.version.clone();
                self.cache.remove(end);
                (Some(key), version)
            }
            Event::Bookmark { version, .. } => {
                // A verification in progress needs the tombstones.
                if self.verification.is_none() {
                    self.cache.raise_floor(&version);
                }
                (None, version)
            }
        };

        if version.supersedes(&self.version) {
            self.version = version;
        }
        if let Some(verification) = &mut self.verification
            && let Some(key) = key
        {
            verification.comparison.touched(&key, &self.cache);
        }
    }

    fn finish_list(&mut self, moment: Moment, version: Version) {
        let changes = self.cache.end_list(&version);
        self.version = version;
        self.counts.lists += 1;
        if self.streaming == Streaming::NotNow {
            self.streaming = Streaming::Yes;
        }
        self.emit_list(moment, changes, ListOutcome::Complete);
    }

    fn emit_list(&mut self, moment: Moment, changes: Vec<T::Change>, outcome: ListOutcome) {
        self.listed = true;
        self.last_error = None;
        self.verify_at_ms = moment.now_ms.saturating_add(moment.jittered(self.timing.verify_interval_ms));

        let missing = outcome == ListOutcome::NotServed;
        self.outputs.push(Output::Listed { changes, objects: self.cache.len(), missing });
        self.flush();
        self.complete_ticket(self.list_ticket);
    }

    fn complete_ticket(&mut self, ticket: u64) {
        if ticket > self.synced_ticket {
            self.synced_ticket = ticket;
            self.outputs.push(Output::Synced(ticket));
        }
    }

    /// Moves what the cache has collected to the outputs.
    pub(super) fn flush(&mut self) {
        let changes = self.cache.take_changes();
        if !changes.is_empty() {
            self.outputs.push(Output::Observed(changes));
        }

        let findings = self.cache.take_findings();
        if !findings.is_empty() {
            self.outputs.push(Output::Findings(findings));
        }

        let stored = self.cache.take_stored();
        if !stored.is_empty() {
            self.outputs.push(Output::Stored(stored));
        }
    }

    /// Handles the normal end of a watch.
    pub fn ended(&mut self, moment: Moment) {
        match self.phase {
            Phase::Watching { since_ms, had_events } => {
                *self.counts.restarts.entry("ended").or_default() += 1;
                if had_events || has_lasted(since_ms, moment) {
                    self.reset_backoff();
                    self.watch(moment);
                } else {
                    // A server that closes each watch at once must not cause a busy loop.
                    self.wait(moment, Resume::Watch, 0);
                }
                self.serve_tickets(moment);
            }
            Phase::Listing { .. } => {
                let failure = Failure::new(FailureKind::Broken, "the streaming list closed before its final bookmark");
                self.failed(moment, failure);
            }
            Phase::Waiting { .. } => {}
        }
    }

    fn resume(&mut self, moment: Moment, then: Resume) {
        match then {
            Resume::List => self.list(moment),
            Resume::Watch => self.watch(moment),
        }
    }

    /// Runs the timers that are due.
    pub fn tick(&mut self, moment: Moment) {
        if let Phase::Waiting { until_ms, then, .. } = self.phase
            && until_ms <= moment.now_ms
        {
            self.resume(moment, then);
        }

        self.tick_verification(moment);
        self.serve_tickets(moment);
    }
}

/// Returns whether a watch that started at `since_ms` has lasted long enough to reset the backoff.
fn has_lasted(since_ms: u64, moment: Moment) -> bool {
    moment.now_ms >= since_ms.saturating_add(HEALTHY_WATCH_MS)
}

#[cfg(test)]
mod tests;
