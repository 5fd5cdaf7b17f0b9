//! Converts a finished trace to OpenTelemetry spans.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceState};
use opentelemetry::{InstrumentationScope, KeyValue, StringValue, Value};
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanLinks};
use push::server_session::measure::Position;

use super::branch::{Branch, Delivery, Outcome};
use super::stages::{Lane, Origin};

/// A batch of changes and its deliveries.
#[derive(Debug)]
pub(super) struct Trace {
    pub(super) id: u128,
    pub(super) origin: Origin,
    /// The first few changed objects.
    pub(super) objects: Vec<String>,
    pub(super) changes: usize,
    /// The number of fleet lanes omitted from the trace.
    pub(super) left_out: usize,
    /// The branches with their fleet names.
    pub(super) branches: Vec<(String, Branch)>,
}

/// Spans by the service that did the work.
#[derive(Debug, Default)]
pub(super) struct Spans {
    pub(super) controller: Vec<SpanData>,
    pub(super) agent: Vec<SpanData>,
}

/// Derives a span ID from the random trace ID, which avoids storing one per agent.
fn span_id(trace: u128, what: &str, number: u64) -> SpanId {
    let mut id = [0; 8];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&trace.to_le_bytes()).update(&number.to_le_bytes()).update(what.as_bytes());
    hasher.finalize_xof().fill(&mut id);
    SpanId::from_bytes(id)
}

/// Returns the context of a session's `send` span (W3C Trace Context, section 3.2).
pub(super) fn traceparent(trace: u128, lane: Lane, session: u64) -> String {
    format!("00-{trace:032x}-{}-01", span_id(trace, lane.as_str(), session))
}

fn number(key: &'static str, value: impl TryInto<i64>) -> KeyValue {
    KeyValue::new(key, value.try_into().unwrap_or(i64::MAX))
}

/// Appends a span and returns its ID.
fn keep(spans: &mut Vec<SpanData>, span: SpanData) -> SpanId {
    let id = span.span_context.span_id();
    spans.push(span);
    id
}

fn status(failed: usize) -> Status {
    if failed == 0 { Status::Unset } else { Status::error("not every agent applied it") }
}

/// Builds the spans of one trace.
struct SpanFactory {
    trace: u128,
    zero: SystemTime,
    made: u64,
}

impl SpanFactory {
    fn context(&self, what: &str, number: u64) -> SpanContext {
        SpanContext::new(
            self.trace.into(),
            span_id(self.trace, what, number),
            TraceFlags::SAMPLED,
            false,
            TraceState::NONE,
        )
    }

    fn span(&mut self, parent: SpanId, name: &'static str, us: Range<u64>) -> SpanData {
        self.made += 1;
        SpanData {
            span_context: self.context("", self.made),
            parent_span_id: parent,
            parent_span_is_remote: false,
            span_kind: SpanKind::Internal,
            name: name.into(),
            start_time: self.zero + Duration::from_micros(us.start),
            end_time: self.zero + Duration::from_micros(us.end.max(us.start)),
            attributes: Vec::new(),
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: Status::Unset,
            instrumentation_scope: InstrumentationScope::builder("scalws").build(),
        }
    }
}

impl Spans {
    /// Adds the spans of a trace. `zero` is the wall-clock time at which the timeline's clock started.
    pub(super) fn add(&mut self, trace: Trace, zero: SystemTime) {
        let Trace { id, origin, objects, changes, left_out, branches } = trace;
        let factory = &mut SpanFactory { trace: id, zero, made: 0 };
        let ended_us = branches.iter().map(|(_, branch)| branch.ended_us).fold(origin.translated_us, u64::max);
        let mut root = factory.span(SpanId::INVALID, "change", origin.seen_us..ended_us);
        let objects: Vec<StringValue> = objects.into_iter().map(Into::into).collect();
        root.attributes =
            vec![KeyValue::new("scalws.objects", Value::Array(objects.into())), number("scalws.changes", changes)];
        root.attributes.extend(origin.watch_us.map(|us| number("scalws.watch_us", us)));
        root.attributes.extend((left_out > 0).then(|| number("scalws.pushes_left_out", left_out)));
        root.status = status(branches.iter().map(|(_, branch)| branch.failed).sum());
        let root = keep(&mut self.controller, root);
        self.controller.push(factory.span(root, "translate", origin.seen_us..origin.translated_us));
        for (fleet, branch) in branches {
            let mut push = factory.span(root, "push", origin.translated_us..branch.ended_us);
            push.attributes = vec![
                KeyValue::new("scalws.fleet", fleet),
                KeyValue::new("scalws.lane", Lane::of(branch.position).as_str()),
                match branch.position {
                    Position::Configuration(version) => KeyValue::new("scalws.version", version.to_string()),
                    Position::Members(version) => number("scalws.member_version", version),
                },
                number("scalws.agents", branch.agents),
                number("scalws.agents_applied", branch.applied),
            ];
            push.status = status(branch.failed);
            let push = keep(&mut self.controller, push);
            self.controller.push(factory.span(push, "publish", origin.translated_us..branch.queued_us));
            branch.deliveries.iter().for_each(|delivery| self.delivery(factory, push, &branch, delivery));
        }
    }

    fn delivery(&mut self, factory: &mut SpanFactory, push: SpanId, branch: &Branch, delivery: &Delivery) {
        let agent = || vec![KeyValue::new("scalws.agent", delivery.agent.to_string())];
        let mut deliver = factory.span(push, "deliver", branch.queued_us..delivery.ended_us);
        deliver.attributes = agent();
        deliver.status = match &delivery.outcome {
            Outcome::Applied => Status::Unset,
            Outcome::Refused(code) => Status::error(format!("rejected: {code}")),
            Outcome::Disconnected => Status::error("agent disconnected"),
            Outcome::TimedOut => Status::error("timed out"),
        };
        let deliver = keep(&mut self.controller, deliver);
        let sent_us = delivery.trip.map_or(delivery.ended_us, |trip| trip.sent_us);
        self.controller.push(factory.span(deliver, "queue", branch.queued_us..sent_us));
        let Some(trip) = delivery.trip else { return };
        let mut send = factory.span(deliver, "send", sent_us..trip.responded_us);
        send.span_context = factory.context(Lane::of(branch.position).as_str(), delivery.session);
        send.span_kind = SpanKind::Client;
        let send = keep(&mut self.controller, send);
        if trip.agent_us == 0 {
            return;
        }
        // Agents report only durations. Assume symmetric latency, and that the last step ends with the response.
        let mut end_us = trip.responded_us - (trip.responded_us - sent_us - trip.agent_us) / 2;
        let mut apply = factory.span(send, "apply", end_us - trip.agent_us..end_us);
        apply.span_kind = SpanKind::Server;
        apply.parent_span_is_remote = true;
        apply.attributes = agent();
        let apply = keep(&mut self.agent, apply);
        let steps = [
            ("read_back", trip.steps.read_back_us),
            ("reload", trip.steps.reload_us),
            ("journal", trip.steps.journal_us),
        ];
        for (name, us) in steps.into_iter().filter(|(_, us)| *us > 0) {
            self.agent.push(factory.span(apply, name, end_us - us..end_us));
            end_us -= us;
        }
    }
}
