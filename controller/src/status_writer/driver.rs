//! Runs one write queue during a leadership term: checks dirty objects, sends writes and handles responses.

use std::convert::Infallible;
use std::future::pending;
use std::iter::from_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use k8s_openapi::jiff::Timestamp;
use tokio::task::JoinSet;

use super::Writer;
use super::adaptive_rate::AdaptiveRate;
use super::api::{self, WriteError};
use super::event::EventId;
use super::plan::{Plan, Snapshot, Write};
use super::queue::{Action, Bucket, Key, Limits, Part, Queue, Rate, SECOND};
use crate::report::Report;
use crate::report::conditions::status_targets::WriteQueue;
use crate::source::api_server::Connections;
use crate::source::cluster::Stored;

/// How long new work waits, so that checks do not compete with the push that caused them, and handle many changes at once.
const BATCH_DELAY: Duration = Duration::from_millis(50);
/// The interval at which a write that waits for its turn is tried again.
const READY_INTERVAL: Duration = Duration::from_millis(100);
/// Timers of many keys are handled together, at the cost of some precision.
const MIN_TIMER: Duration = Duration::from_millis(25);
/// The maximum number of concurrent requests.
const MAX_IN_FLIGHT: usize = 8;
/// The number of objects checked before yielding to other tasks.
const CHUNK: usize = 32;
/// The pause after acknowledgments woke objects, per object. It bounds the cost of many objects that stay pending.
const WAKE_PAUSE_US: u64 = 2_000;
/// The microseconds that checks of unchanged objects may take: a second at once, and then a tenth of the time.
///
/// A check visits every agent of the object's fleets. A new leader checks all objects, and polls those that wait for
/// proxies, so with thousands of agents it would have no CPU time left for their handshakes. Elapsed time also makes
/// the checks yield on a machine that is short of CPU.
const CHECK_TIME: Rate = Rate { burst: SECOND, every_us: 10 };
/// The most that one chunk of checks takes from that budget, so that a pause of the process causes no long debt.
const MAX_CHUNK_US: u64 = SECOND / 4;

type Completion = (Key, Write, Result<String, WriteError>);

/// Whether more dirty objects may be ready for a check, so that a step must not wait.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MoreWork {
    Yes,
    No,
}

/// The I/O loop around a [`Queue`]. Dropping it cancels its in-flight requests.
pub(super) struct Driver<'a> {
    writer: &'a Writer,
    connections: Connections,
    queue: Queue,
    plan: Plan,
    requests: JoinSet<Completion>,
    /// Set if the rate adapts to the API server.
    rate: Option<AdaptiveRate>,
    /// This queue's share of the depth gauge.
    depth: i64,
    /// See [`CHECK_TIME`].
    budget: Bucket,
    /// How many unchanged objects the next step takes from dirty kinds, and how many from timers. One limit for both
    /// keeps either from using up the budget.
    unchanged_limit: usize,
}

impl<'a> Driver<'a> {
    pub(super) fn new(writer: &'a Writer, limits: Limits) -> Driver<'a> {
        let mut connections = writer.connections.clone();
        connections.reconnect();

        Driver {
            writer,
            connections,
            queue: Queue::new(limits),
            plan: Plan::default(),
            requests: JoinSet::new(),
            rate: None,
            depth: 0,
            budget: Bucket::default(),
            unchanged_limit: CHUNK,
        }
    }

    /// Writes the status of ProxyFleets.
    pub(super) async fn fleets(mut self) -> Infallible {
        let mut revision = self.writer.report.subscribe();
        revision.mark_changed();

        let mut sweep_us = 0;
        loop {
            let mut touched = Vec::new();
            if revision.borrow_and_update().has_changed() {
                touched = self.plan.set_fleets(self.writer.report.read(Report::proxy_fleets), Timestamp::now());
            }

            // Another client may have overwritten the status.
            if self.writer.report.now_us() >= sweep_us {
                sweep_us = self.writer.report.now_us() + SECOND;
                self.plan.confirm_fleets(Timestamp::now());
                touched = self.plan.fleets.keys().cloned().collect();
            }

            for fleet in touched {
                self.check(&(fleet, Part::Status));
            }

            let mut changes = revision.clone();
            let changed_or_tick = async {
                tokio::select! {
                    Ok(()) = changes.changed() => tokio::time::sleep(2 * BATCH_DELAY).await,
                    () = crate::tick::next() => {}
                }
            };
            self.step(MoreWork::No, changed_or_tick).await;
        }
    }

    /// Writes the status of GatewayClasses, Gateways and ListenerSets. Acknowledgments wake those that wait for them.
    pub(super) async fn parents(mut self) -> Infallible {
        let report = &self.writer.report;
        report.update(|report| report.track_dirty(WriteQueue::Parents));
        let mut changes = report.subscribe();

        let mut seen = 0;
        let mut wake_at_us = 0;
        loop {
            let more_work = self.check_dirty(WriteQueue::Parents);

            changes.mark_unchanged();
            let revision = report.read(|report| report.agent_revision());
            let now_us = report.now_us();
            if revision != seen && now_us >= wake_at_us {
                seen = revision;
                wake_at_us = now_us + self.queue.wake_waiting(now_us) * WAKE_PAUSE_US;
            }

            // Otherwise no push wakes this task.
            let is_waiting = self.queue.has_waiting();
            let acknowledged = async {
                if !is_waiting {
                    pending::<()>().await;
                }
                if revision == seen {
                    // The report has the sender, so the channel cannot close.
                    let _ = changes.changed().await;
                }
                tokio::time::sleep(Duration::from_micros(wake_at_us.saturating_sub(now_us))).await;
            };
            self.step(more_work, acknowledged).await;
        }
    }

    /// Writes the status of Ingresses, routes and policies, starting at `rate` writes per second.
    pub(super) async fn routes(mut self, rate: u64) -> Infallible {
        self.rate = Some(AdaptiveRate::new(rate));
        self.writer.report.update(|report| report.track_dirty(WriteQueue::Routes));
        loop {
            let more_work = self.check_dirty(WriteQueue::Routes);
            self.step(more_work, pending()).await;
        }
    }

    /// Writes all Events.
    pub(super) async fn events(mut self) -> Infallible {
        let Writer { report, namespaces, .. } = self.writer;
        // Without the list, each existing Event costs one request that fails with a name conflict.
        if let Err(error) = api::find_events(self.connections.client(), namespaces, &mut self.plan.inherited).await {
            tracing::warn!(%error, "failed to list existing Events");
        }
        report.update(|report| report.track_dirty(WriteQueue::Events));
        loop {
            let more_work = self.check_dirty(WriteQueue::Events);
            self.step(more_work, pending()).await;
        }
    }

    /// Checks some objects that have changed, and some of the kinds that are dirty as a whole. Returns whether more are
    /// ready.
    fn check_dirty(&mut self, queue: WriteQueue) -> MoreWork {
        let part = if queue == WriteQueue::Events { Part::Events } else { Part::Status };
        let key = |object| (object, part);
        let (changed, unchanged) = self.writer.report.update(|report| {
            let changed: Vec<_> = from_fn(|| report.pop_dirty(queue)).take(CHUNK).map(key).collect();
            let unchanged = from_fn(|| report.next_of_dirty_kinds(queue)).take(self.unchanged_limit);
            (changed, unchanged.map(key).collect::<Vec<_>>())
        });

        for key in changed.iter().chain(&unchanged) {
            self.queue.touched(key);
        }
        for key in &changed {
            self.check(key);
        }
        self.check_unchanged(&unchanged);

        if changed.len() == CHUNK || unchanged.len() == CHUNK { MoreWork::Yes } else { MoreWork::No }
    }

    /// Checks objects, and takes the time from the budget.
    fn check_unchanged(&mut self, keys: &[Key]) {
        let began_us = self.writer.report.now_us();
        for key in keys {
            self.check(key);
        }

        let elapsed_us = self.writer.report.now_us().saturating_sub(began_us);
        self.budget.take(elapsed_us.min(MAX_CHUNK_US), CHECK_TIME, began_us);
    }

    /// Sends due writes, then waits for a response, a timer, dirty objects or `wake`, unless more work is ready.
    async fn step(&mut self, more_work: MoreWork, wake: impl Future<Output = ()>) {
        let report = &self.writer.report;
        let due: Vec<_> = from_fn(|| self.queue.due(report.now_us())).take(self.unchanged_limit).collect();
        self.check_unchanged(&due);

        self.send_ready();
        self.report_depth(self.queue.depth());

        let timer = self.queue.next_timer().map(|at| Duration::from_micros(at.saturating_sub(report.now_us())));
        let retry = self.queue.has_ready().then_some(READY_INTERVAL);
        let pause = timer.into_iter().chain(retry).min().map(|pause| tokio::time::sleep(pause.max(MIN_TIMER)));
        let dirty = async {
            report.wait_for_dirty().await;
            tokio::time::sleep(BATCH_DELAY).await;
        };
        tokio::select! {
            biased;
            Some(Ok(response)) = self.requests.join_next() => self.handle_response(response),
            () = tokio::task::yield_now(), if more_work == MoreWork::Yes || due.len() == CHUNK => {}
            Some(()) = OptionFuture::from(pause) => {}
            () = dirty => {}
            () = wake => {}
        }

        self.unchanged_limit = if report.now_us() < self.budget.token_at(CHECK_TIME) { 0 } else { CHUNK };
    }

    /// Sends the writes whose turn it is, while this replica leads.
    fn send_ready(&mut self) {
        let report = &self.writer.report;
        for _ in 0..CHUNK {
            if self.requests.len() >= MAX_IN_FLIGHT || !self.writer.term.holds() {
                break;
            }
            let Some(key) = self.queue.pop_ready(report.now_us()) else { break };

            // The queue holds only keys, so the write is computed from the latest state.
            match self.action(&key) {
                Action::Write(write) => self.send(key, write),
                action => self.queue.schedule(&key, &action, report.now_us()),
            }
        }
    }

    /// Locks the report for one key at a time.
    fn action(&mut self, key: &Key) -> Action<Write> {
        let Writer { report, fleets, gateway_controller: controller, field_manager, .. } = self.writer;
        let now_us = report.now_us();
        let time = Timestamp::now();
        let awaited_us = self.queue.awaited_us(key, now_us);

        report.read(|report| {
            let snapshot = Snapshot { report, desired: fleets, controller, field_manager, now_us, time, awaited_us };
            // A panic on one tenant's object must not stop the replica.
            catch_unwind(AssertUnwindSafe(|| self.plan.action(key, &snapshot))).unwrap_or_else(|_| {
                tracing::error!(object = %key.0, repeats = true, "panicked while computing a status; skipping it");
                Action::Nothing
            })
        })
    }

    fn check(&mut self, key: &Key) {
        let action = self.action(key);
        self.queue.schedule(key, &action, self.writer.report.now_us());
    }

    fn send(&mut self, key: Key, write: Write) {
        self.queue.sent(&key, self.writer.report.now_us());

        let client = self.connections.client().clone();
        let instance = Arc::clone(&self.writer.instance);
        let field_manager = Arc::clone(&self.writer.field_manager);
        self.requests.spawn(async move {
            let request = AssertUnwindSafe(api::send(&client, &key.0, &write, &instance, &field_manager));
            let panicked = |_| Err(WriteError::Refused("the request panicked".to_owned()));
            let response = request.catch_unwind().await.unwrap_or_else(panicked);
            (key, write, response)
        });
    }

    fn handle_response(&mut self, (key, write, response): Completion) {
        let now_us = self.writer.report.now_us();
        let metrics = &self.writer.metrics;
        let kind = if key.1 == Part::Events { "Event" } else { key.0.kind().as_str() };
        metrics.count(kind, response.as_ref().map_or_else(WriteError::as_str, |_| "written"));

        match (&write, &response) {
            (Write::Status(old, patch), _) => {
                let new = response.as_ref().ok().and_then(|json| Stored::read(&old.api_version, json));
                self.plan.patched(&key.0, old, patch, new);
            }
            (Write::Event(stored, event), Ok(_) | Err(WriteError::Conflict | WriteError::Gone)) => {
                self.plan.event_written(&key.0, EventId::of(stored, event));
            }
            (Write::Event(..), Err(_)) => {}
        }

        match (&mut self.rate, &response) {
            (Some(rate), Ok(_)) => self.queue.set_rate(rate.written()),
            (Some(rate), Err(WriteError::Busy { .. } | WriteError::NoResponse(_))) => {
                self.queue.set_rate(rate.throttled(now_us));
            }
            _ => {}
        }

        match response {
            Ok(_) => metrics.lag(Duration::from_micros(self.queue.written(&key, now_us))),
            Err(error) => self.failed(&key, kind, &error, now_us),
        }
        self.check(&key);
    }

    fn failed(&mut self, key: &Key, kind: &str, error: &WriteError, now_us: u64) {
        self.queue.failed(key, now_us);
        match error {
            // The watch will deliver the current object.
            WriteError::Conflict | WriteError::Gone => return,
            WriteError::Refused(_) => {}
            WriteError::Busy { retry_after_s } => {
                self.queue.pause(now_us + u64::from(*retry_after_s).clamp(1, 60) * SECOND)
            }
            WriteError::NoResponse(_) => {
                self.connections.reconnect();
                self.queue.pause(now_us + SECOND);
            }
        }
        tracing::warn!(object = %key.0, kind, error = %error, repeats = true, "failed to write a status or an Event");
    }

    fn report_depth(&mut self, depth: usize) {
        let depth = i64::try_from(depth).unwrap_or(0);
        self.writer.metrics.depth.inc_by(depth - std::mem::replace(&mut self.depth, depth));
    }
}

impl Drop for Driver<'_> {
    fn drop(&mut self) {
        self.report_depth(0);
    }
}

#[cfg(test)]
mod tests {
    use translate::{NamespacedName, ObjectId, ObjectKind};

    use super::super::{PARENTS, StatusMetrics};
    use super::*;
    use crate::leader::election::Term;
    use crate::pipeline::Publisher;
    use crate::telemetry::metrics::Registry;

    #[tokio::test]
    async fn checks_of_unchanged_objects_pause_when_their_time_is_used_up_and_then_resume() {
        let Publisher { report, fleets, .. } = Publisher::new([], 1, &mut Registry::default());
        let writer = Writer {
            report,
            fleets,
            metrics: StatusMetrics::new(&mut Registry::default()),
            term: Arc::new(Term::none()),
            connections: Connections::new(kube::Config::new("http://127.0.0.1:1".parse().unwrap())).unwrap(),
            instance: "one".into(),
            namespaces: Vec::new(),
            rate: std::num::NonZeroU16::MAX,
            gateway_controller: "".into(),
            field_manager: "".into(),
        };
        let mut driver = Driver::new(&writer, PARENTS);
        let keys = vec![(ObjectId::new(ObjectKind::Ingress, NamespacedName::new("shop", "web")), Part::Status); 1_000];

        let pause_and_resume = async {
            while driver.unchanged_limit > 0 {
                driver.check_unchanged(&keys);
                driver.step(MoreWork::Yes, pending()).await;
            }
            // Only work that waits makes a step end.
            writer.report.update(|report| report.track_dirty(WriteQueue::Parents));
            while driver.unchanged_limit == 0 {
                driver.step(MoreWork::No, pending()).await;
            }
        };
        assert!(testkit::within(Duration::from_secs(60), pause_and_resume).await.is_some());
    }
}
