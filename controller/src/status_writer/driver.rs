//! Runs one write queue during a leadership term: checks dirty objects, sends writes and handles responses.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use tokio::task::JoinSet;
use translate::{NamespacedName, ObjectId};

use super::Writer;
use super::api::{self, Fault};
use super::event::EventId;
use super::plan::{Look, Plan, Write};
use super::queue::{Key, Need, Pace, Part, Queue, SECOND};
use crate::report::Report;
use crate::source::api_server::Connections;
use crate::source::cluster::Stored;

/// The polling interval. Polling keeps a push from having to wake this task.
const TICK: Duration = Duration::from_millis(100);
/// The maximum number of concurrent requests.
const AT_ONCE: usize = 8;
/// The number of objects checked before yielding to other tasks.
const PART: usize = 32;

type Answer = (Key, Write, Result<String, Fault>);

/// The I/O loop around a [`Queue`]. Dropping it cancels its in-flight requests.
pub(super) struct Driver<'a> {
    writer: &'a Writer,
    connections: Connections,
    queue: Queue,
    plan: Plan,
    requests: JoinSet<Answer>,
    /// This queue's share of the depth gauge.
    depth: i64,
}

impl<'a> Driver<'a> {
    pub(super) fn new(writer: &'a Writer, pace: Pace) -> Driver<'a> {
        let mut connections = writer.connections.clone();
        connections.leave();
        let (queue, plan, requests) = (Queue::new(pace), Plan::default(), JoinSet::new());
        Driver { writer, connections, queue, plan, requests, depth: 0 }
    }

    /// Writes the status of ProxyFleets.
    pub(super) async fn fleets(mut self) -> Infallible {
        let mut news = self.writer.report.subscribe();
        news.mark_changed();
        let mut sweep_us = 0;
        loop {
            let mut touched = Vec::new();
            if news.borrow_and_update().has_changed() {
                let before = std::mem::take(&mut self.plan.fleets);
                for (fleet, status) in self.writer.report.read(Report::proxy_fleets) {
                    let fleet = ObjectId::new("ProxyFleet", NamespacedName::new(&fleet.namespace, &fleet.name));
                    touched.extend((before.get(&fleet) != Some(&status)).then(|| fleet.clone()));
                    self.plan.fleets.insert(fleet, status);
                }
            }
            // Another client may have overwritten the status.
            if self.writer.report.now_us() >= sweep_us {
                sweep_us = self.writer.report.now_us() + SECOND;
                touched = self.plan.fleets.keys().cloned().collect();
            }
            touched.into_iter().for_each(|fleet| self.look(&(fleet, Part::Status)));
            self.step(false).await;
        }
    }

    /// Writes all other statuses and all Events.
    pub(super) async fn objects(mut self) -> Infallible {
        let Writer { report, namespaces, .. } = self.writer;
        // Without the list, each existing Event costs one request that fails with a name conflict.
        if let Err(error) = api::find_events(self.connections.client(), namespaces, &mut self.plan.inherited).await {
            tracing::warn!(%error, "the Events of earlier leaders cannot be listed");
        }
        report.update(|report| report.note_touched(true));
        loop {
            let touched: Vec<_> =
                report.update(|report| std::iter::from_fn(|| report.next_touched()).take(PART).collect());
            for key in touched.iter().flat_map(|it| [Part::Status, Part::Events].map(|part| (it.clone(), part))) {
                self.queue.touched(&key);
                self.look(&key);
            }
            self.step(touched.len() == PART).await;
        }
    }

    /// Sends due writes, then waits for a response or the next tick unless more work is ready.
    async fn step(&mut self, has_more: bool) {
        let report = &self.writer.report;
        let due: Vec<_> = std::iter::from_fn(|| self.queue.due(report.now_us())).take(PART).collect();
        due.iter().for_each(|key| self.look(key));
        for _ in 0..PART {
            let may_send = self.requests.len() < AT_ONCE && self.writer.term.holds();
            let Some(key) = may_send.then(|| self.queue.turn(report.now_us())).flatten() else { break };
            match self.need(&key) {
                Need::Write(write) => self.send(key, write),
                need => self.queue.looked(&key, &need, report.now_us()),
            }
        }
        self.show_depth(self.queue.depth());
        tokio::select! {
            biased;
            Some(Ok(answer)) = self.requests.join_next() => self.answered(answer),
            () = tokio::task::yield_now(), if has_more || due.len() == PART => {}
            () = tokio::time::sleep(TICK) => {}
        }
    }

    /// Locks the report for one key at a time.
    fn need(&mut self, key: &Key) -> Need<Write> {
        let Writer { report, fleets, .. } = self.writer;
        let (now_us, time) = (report.now_us(), Timestamp::now());
        let awaited_us = self.queue.awaited_us(key, now_us);
        report.read(|report| self.plan.need(key, &Look { report, desired: fleets, now_us, time, awaited_us }))
    }

    fn look(&mut self, key: &Key) {
        let need = self.need(key);
        self.queue.looked(key, &need, self.writer.report.now_us());
    }

    fn send(&mut self, key: Key, write: Write) {
        self.queue.sent(&key, self.writer.report.now_us());
        let (client, instance) = (self.connections.client().clone(), Arc::clone(&self.writer.instance));
        self.requests.spawn(async move {
            let answer = api::send(&client, &key.0, &write, &instance).await;
            (key, write, answer)
        });
    }

    fn answered(&mut self, (key, write, answer): Answer) {
        let (now_us, metrics) = (self.writer.report.now_us(), &self.writer.metrics);
        let kind = if key.1 == Part::Events { "Event" } else { key.0.kind() };
        metrics.count(kind, answer.as_ref().map_or_else(Fault::as_str, |_| "written"));
        match (&write, &answer) {
            (Write::Status(old, _), _) => {
                self.plan.patched(&key.0, answer.as_ref().ok().and_then(|json| Stored::read(&old.api_version, json)));
            }
            (Write::Event(stored, event), Ok(_) | Err(Fault::Conflict | Fault::Gone)) => {
                self.plan.said(&key.0, EventId::of(stored, event));
            }
            (Write::Event(..), Err(_)) => {}
        }
        match answer {
            Ok(_) => metrics.lag(Duration::from_micros(self.queue.written(&key, now_us))),
            Err(fault) => self.failed(&key, kind, &fault, now_us),
        }
        self.look(&key);
    }

    fn failed(&mut self, key: &Key, kind: &str, fault: &Fault, now_us: u64) {
        self.queue.failed(key, now_us);
        match fault {
            // The watch will deliver the current object.
            Fault::Conflict | Fault::Gone => return,
            Fault::Refused(_) => {}
            Fault::Busy { retry_after_s } => self.queue.pause(now_us + u64::from(*retry_after_s).clamp(1, 60) * SECOND),
            Fault::Unanswered(_) => {
                self.connections.leave();
                self.queue.pause(now_us + SECOND);
            }
        }
        tracing::warn!(object = %key.0, kind, error = %fault, repeats = true, "a status or an Event cannot be written");
    }

    fn show_depth(&mut self, depth: usize) {
        let depth = i64::try_from(depth).unwrap_or(0);
        self.writer.metrics.depth.inc_by(depth - std::mem::replace(&mut self.depth, depth));
    }
}

impl Drop for Driver<'_> {
    fn drop(&mut self) {
        self.show_depth(0);
    }
}
