//! Times each change through its stages: written → seen → translated → queued → sent → applied → read back.
//!
//! The pipeline and the sessions supply timestamps. The results are histograms and sampled traces
//! (docs/reference/timeline.md). `stages`, `lane`, `branch` and `spans` are pure.

mod branch;
pub(crate) mod export;
mod fleet;
mod lane;
mod metrics;
mod spans;
mod stages;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use otlp::Sampler;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use push::server_session::measure::Position;
use translate::{Change, FleetName};

pub(crate) use fleet::FleetTimeline;
pub(crate) use lane::Missing;
use metrics::PushMetrics;
use spans::Trace;
pub use stages::{Lane, Origin, Stage};

use crate::telemetry::metrics::{Registry, Series};

/// The maximum number of unexported traces. Further traces are dropped.
const MAX_OPEN_TRACES: usize = 256;
/// How long a trace waits for an agent, in microseconds.
const TRACE_TIMEOUT_US: u64 = 30_000_000;
/// The maximum number of fleet lanes in one trace.
const MAX_BRANCHES: usize = 32;
/// The maximum number of objects named in one trace.
const MAX_OBJECTS: usize = 10;

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Counts microseconds since the timeline was created.
#[derive(Clone, Copy, Debug)]
struct Clock(Instant);

impl Clock {
    fn at(self, moment: Instant) -> u64 {
        micros(moment.saturating_duration_since(self.0))
    }

    fn now_us(self) -> u64 {
        self.at(Instant::now())
    }
}

/// An unfinished trace and the lanes that hold its branches.
#[derive(Debug)]
struct OpenTrace {
    trace: Trace,
    lanes: Vec<(Arc<FleetTimeline>, Lane)>,
}

/// The timelines of all fleets.
#[derive(Debug)]
pub struct Timeline {
    clock: Clock,
    fleets: Mutex<BTreeMap<FleetName, Arc<FleetTimeline>>>,
    metrics: PushMetrics,
    /// Decides which changes are traced; unset without a collector.
    sampler: OnceLock<Sampler>,
    open: Mutex<Vec<OpenTrace>>,
    traces: Series<Counter, 1>,
    dropped: Counter,
}

impl Timeline {
    /// Creates an empty timeline with tracing off, and registers its metrics.
    pub(crate) fn new(registry: &mut Registry) -> Timeline {
        let help = "Sampled traces: `exported`, `failed` (export error) or `dropped` (queue full)";
        let traces = registry.series("traces", ["result"], help, Counter::default);
        Timeline {
            clock: Clock(Instant::now()),
            fleets: Mutex::default(),
            metrics: PushMetrics::new(registry),
            sampler: OnceLock::new(),
            open: Mutex::default(),
            dropped: traces.of(["dropped"]),
            traces,
        }
    }

    /// Returns the moment from which all times count.
    pub(crate) fn started(&self) -> Instant {
        self.clock.0
    }

    /// Creates a fleet's timeline and series. Must precede the first event from its agents.
    pub(crate) fn add_fleet(&self, name: &FleetName) {
        let fleet = FleetTimeline::new(name.to_string(), self.metrics.begin(&name.to_string()), self.clock);
        self.fleets.lock().insert(name.clone(), Arc::new(fleet));
    }

    /// Removes a fleet's timeline and series.
    pub(crate) fn remove_fleet(&self, name: &FleetName) {
        self.fleets.lock().remove(name);
        self.metrics.end(&name.to_string());
    }

    pub(crate) fn fleet(&self, name: &FleetName) -> Option<Arc<FleetTimeline>> {
        self.fleets.lock().get(name).cloned()
    }

    /// Starts timing a batch of changes that was just translated, and decides whether to trace it.
    pub fn translated(&self, seen: Instant, watch_delay: Option<Duration>, changes: &[Change]) -> BatchTimer<'_> {
        let seen_us = self.clock.at(seen);
        let translated_us = self.clock.now_us();
        let origin = Origin { watch_us: watch_delay.map(micros), seen_us, translated_us, trace: None };
        let id = rand::random::<u128>().max(1);
        let mut sampled = self.sampler.get().is_some_and(|sampler| sampler.samples(id, None));
        if sampled && self.open_traces() >= MAX_OPEN_TRACES {
            self.dropped.inc();
            sampled = false;
        }
        let open = sampled.then(|| {
            let objects = changes
                .iter()
                .filter_map(Change::object_id)
                .take(MAX_OBJECTS)
                .map(|object| object.to_string())
                .collect();
            let trace = Trace { id, origin, objects, changes: changes.len(), left_out: 0, branches: Vec::new() };
            OpenTrace { trace, lanes: Vec::new() }
        });
        BatchTimer { timeline: self, origin, open }
    }

    /// Counts the agents with an unacknowledged push.
    pub(crate) fn awaited(&self) -> usize {
        let fleets: Vec<_> = self.fleets.lock().values().cloned().collect();
        fleets.iter().map(|fleet| fleet.awaited()).sum()
    }

    /// Counts the traces that wait for agents or for export.
    pub(crate) fn open_traces(&self) -> usize {
        self.open.lock().len()
    }

    /// Removes the oldest trace that is complete or has timed out.
    fn take_trace(&self, now_us: u64) -> Option<Trace> {
        let is_over = |OpenTrace { trace, lanes }: &mut OpenTrace| {
            now_us >= trace.origin.translated_us + TRACE_TIMEOUT_US
                || !lanes.iter().any(|(fleet, lane)| fleet.lane(*lane).is_waiting(trace.id))
        };
        let OpenTrace { mut trace, lanes } = self.open.lock().extract_if(.., is_over).next()?;
        for (fleet, lane) in lanes {
            trace
                .branches
                .extend(fleet.lane(lane).end_trace(trace.id, now_us).map(|branch| (fleet.name.clone(), branch)));
        }
        Some(trace)
    }
}

/// Times a batch of changes during publication. Drop it once all fleets are published.
#[derive(Debug)]
pub struct BatchTimer<'a> {
    timeline: &'a Timeline,
    origin: Origin,
    open: Option<OpenTrace>,
}

impl BatchTimer<'_> {
    /// Returns when the batch was seen.
    pub(crate) fn seen_us(&self) -> u64 {
        self.origin.seen_us
    }

    /// Records that a lane advanced to `position`. The fleet must still be locked, so that no push overtakes this call.
    pub(crate) fn published(&mut self, name: &FleetName, position: Position) {
        let Some(fleet) = self.timeline.fleet(name) else { return };
        let mut origin = self.origin;
        match &mut self.open {
            Some(open) if open.lanes.len() < MAX_BRANCHES => {
                origin.trace = Some(open.trace.id);
                open.lanes.push((Arc::clone(&fleet), Lane::of(position)));
            }
            Some(open) => open.trace.left_out += 1,
            None => {}
        }
        fleet.published(position, &origin);
    }
}

impl Drop for BatchTimer<'_> {
    fn drop(&mut self) {
        // Most cluster changes affect no proxy and are not worth a trace.
        if let Some(open) = self.open.take().filter(|open| !open.lanes.is_empty()) {
            self.timeline.open.lock().push(open);
        }
    }
}

#[cfg(test)]
mod tests {
    use push::server_session::Event;
    use push::server_session::measure::Push;

    use super::*;

    /// Pushes changes to an agent that never responds, and counts the pushes with a trace context.
    fn changed(share: Option<f64>, changes: u64) -> (Timeline, usize) {
        let (timeline, name) = (Timeline::new(&mut Registry::default()), FleetName::new("scalws", "default"));
        for ratio in share.into_iter() {
            timeline.sampler.set(Sampler { ratio, parent_based: true }).unwrap();
        }
        timeline.add_fleet(&name);
        let fleet = timeline.fleet(&name).unwrap();
        fleet.event(1, "pod", &Event::Welcomed);
        let traced = (1..=changes).map(Position::Members).filter_map(|towards| {
            timeline.translated(Instant::now(), None, &[]).published(&name, towards);
            fleet.pushing(1, Push { towards, full: false, bytes: 1, items: 1 })
        });
        let traced = traced.count();
        (timeline, traced)
    }

    #[test]
    fn unsampled_changes_have_no_trace() {
        for share in [None, Some(0.0)] {
            let (timeline, traced) = changed(share, 100);
            assert_eq!((traced, timeline.open_traces()), (0, 0));
        }
    }

    #[test]
    fn open_traces_are_bounded_and_time_out() {
        let (timeline, _) = changed(Some(1.0), MAX_OPEN_TRACES as u64 + 44);
        assert_eq!((timeline.open_traces(), timeline.dropped.get()), (MAX_OPEN_TRACES, 44));
        assert!(timeline.take_trace(0).is_none());
        let late = timeline.clock.now_us() + TRACE_TIMEOUT_US;
        let ended = std::iter::from_fn(|| timeline.take_trace(late));
        assert_eq!(ended.filter(|trace| trace.branches[0].1.failed == 1).count(), MAX_OPEN_TRACES);
    }
}
