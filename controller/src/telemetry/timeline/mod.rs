//! The time line of every change: written → seen → translated → queued → sent → applied → read back.
//!
//! The pipeline tells where a change comes from, the hub when it is published, the sessions what they send and hear. Out come
//! histograms and, for a sample of the changes, traces (docs/reference/timeline.md). `stages`, `line`, `branch` and `spans`
//! are pure.

mod branch;
pub mod export;
mod fleet;
mod line;
mod spans;
mod stages;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::Counter;
use push::server_session::measure::Position;
use translate::{Change, FleetName};

pub(crate) use fleet::FleetLine;
use spans::Trace;
pub use stages::{Lane, Origin, Stage};

use crate::pipeline::subject;
use crate::source::Seen;
use crate::telemetry::metrics::{Metrics, PushMetrics};

/// So many traces may wait for their agents or for the collector; no further one begins then.
const OPEN: usize = 256;
/// How long a trace waits for an agent, in microseconds.
const PATIENCE_US: u64 = 30_000_000;
/// So many lanes of fleets are followed in one trace.
const BRANCHES: usize = 32;
/// So many objects are named in one trace.
const OBJECTS: usize = 10;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Microseconds since the time line began.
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

/// A trace that is not over, and the lanes that keep its branches.
#[derive(Debug)]
struct Open {
    trace: Trace,
    lanes: Vec<(Arc<FleetLine>, Lane)>,
}

/// The time lines of all fleets.
#[derive(Debug)]
pub struct Timeline {
    clock: Clock,
    fleets: Mutex<BTreeMap<FleetName, Arc<FleetLine>>>,
    metrics: PushMetrics,
    /// The share of changes that is traced; none without a collector.
    sampled: OnceLock<f64>,
    open: Mutex<Vec<Open>>,
    dropped: Counter,
}

impl Timeline {
    /// Without fleets, and without traces.
    pub(crate) fn new(metrics: &Metrics) -> Timeline {
        Timeline {
            clock: Clock(Instant::now()),
            fleets: Mutex::default(),
            metrics: metrics.pushes().clone(),
            sampled: OnceLock::new(),
            open: Mutex::default(),
            dropped: metrics.traces("dropped"),
        }
    }

    /// A fleet from now on. To be called before its agents can come.
    pub(crate) fn begin_fleet(&self, name: &FleetName) {
        let line = FleetLine::new(name.to_string(), self.metrics.begin(&name.to_string()), self.clock);
        lock(&self.fleets).insert(name.clone(), Arc::new(line));
    }

    /// No fleet from now on, and no series of it.
    pub(crate) fn end_fleet(&self, name: &FleetName) {
        lock(&self.fleets).remove(name);
        self.metrics.end(&name.to_string());
    }

    pub(crate) fn fleet(&self, name: &FleetName) -> Option<Arc<FleetLine>> {
        lock(&self.fleets).get(name).cloned()
    }

    /// Begins to follow changes that have just been translated, and decides whether they are traced.
    pub fn translated(&self, seen: Seen, changes: &[Change]) -> Passage<'_> {
        let (seen_us, translated_us) = (self.clock.at(seen.at), self.clock.now_us());
        let origin = Origin { watch_us: seen.after_write.map(micros), seen_us, translated_us, trace: None };
        let mut sampled = self.sampled.get().is_some_and(|share| rand::random::<f64>() < *share);
        if sampled && self.open_traces() >= OPEN {
            self.dropped.inc();
            sampled = false;
        }
        let open = sampled.then(|| {
            let objects = changes.iter().filter_map(subject).take(OBJECTS).map(|object| object.to_string()).collect();
            let id = rand::random::<u128>().max(1);
            let trace = Trace { id, origin, objects, changes: changes.len(), left_out: 0, branches: Vec::new() };
            Open { trace, lanes: Vec::new() }
        });
        Passage { timeline: self, origin, open }
    }

    /// How many agents have not acknowledged a change that they were sent.
    pub(crate) fn awaited(&self) -> usize {
        let fleets: Vec<_> = lock(&self.fleets).values().cloned().collect();
        fleets.iter().map(|fleet| fleet.awaited()).sum()
    }

    /// How many traces wait for their agents or for the collector.
    pub(crate) fn open_traces(&self) -> usize {
        lock(&self.open).len()
    }

    /// Takes the oldest trace that all its agents have answered, or that has waited long enough.
    fn take_trace(&self, now_us: u64) -> Option<Trace> {
        let is_over = |Open { trace, lanes }: &mut Open| {
            now_us >= trace.origin.translated_us + PATIENCE_US
                || !lanes.iter().any(|(fleet, lane)| fleet.line(*lane).holds_up(trace.id))
        };
        let Open { mut trace, lanes } = lock(&self.open).extract_if(.., is_over).next()?;
        for (fleet, lane) in lanes {
            trace
                .branches
                .extend(fleet.line(lane).end_trace(trace.id, now_us).map(|branch| (fleet.name.clone(), branch)));
        }
        Some(trace)
    }
}

/// Changes on their way into the fleets. Dropping it says that they have reached all.
#[derive(Debug)]
pub struct Passage<'a> {
    timeline: &'a Timeline,
    origin: Origin,
    open: Option<Open>,
}

impl Passage<'_> {
    /// They brought a lane of a fleet here. To be called with that fleet still locked, so that no push is ahead of it.
    pub(crate) fn published(&mut self, name: &FleetName, position: Position) {
        let Some(fleet) = self.timeline.fleet(name) else { return };
        let mut origin = self.origin;
        match &mut self.open {
            Some(open) if open.lanes.len() < BRANCHES => {
                origin.trace = Some(open.trace.id);
                open.lanes.push((Arc::clone(&fleet), Lane::of(position)));
            }
            Some(open) => open.trace.left_out += 1,
            None => {}
        }
        fleet.published(position, &origin);
    }
}

impl Drop for Passage<'_> {
    fn drop(&mut self) {
        // Most changes of a cluster concern no proxy; they are no trace.
        if let Some(open) = self.open.take().filter(|open| !open.lanes.is_empty()) {
            lock(&self.timeline.open).push(open);
        }
    }
}

#[cfg(test)]
mod tests {
    use push::server_session::Event;
    use push::server_session::measure::Push;

    use super::*;

    /// Makes so many changes for one agent that never answers; gives how many pushes had a trace context.
    fn changed(share: Option<f64>, changes: u64) -> (Timeline, usize) {
        let (timeline, name) = (Timeline::new(&Metrics::default()), FleetName::new("scalws", "default"));
        share.into_iter().for_each(|share| timeline.sampled.set(share).unwrap());
        timeline.begin_fleet(&name);
        let fleet = timeline.fleet(&name).unwrap();
        fleet.event(1, "pod", &Event::Welcomed);
        let traced = (1..=changes).map(Position::Members).filter_map(|towards| {
            timeline.translated(Seen::at(Instant::now()), &[]).published(&name, towards);
            fleet.pushing(1, Push { towards, full: false, bytes: 1, items: 1 })
        });
        let traced = traced.count();
        (timeline, traced)
    }

    #[test]
    fn what_is_not_sampled_has_no_context_and_is_not_kept() {
        for share in [None, Some(0.0)] {
            let (timeline, traced) = changed(share, 100);
            assert_eq!((traced, timeline.open_traces()), (0, 0));
        }
    }

    #[test]
    fn traces_that_nobody_takes_are_bounded_and_a_silent_agent_holds_none_for_ever() {
        let (timeline, _) = changed(Some(1.0), OPEN as u64 + 44);
        assert_eq!((timeline.open_traces(), timeline.dropped.get()), (OPEN, 44));
        assert!(timeline.take_trace(0).is_none());
        let late = timeline.clock.now_us() + PATIENCE_US;
        let ended = std::iter::from_fn(|| timeline.take_trace(late));
        assert_eq!(ended.filter(|trace| trace.branches[0].1.failed == 1).count(), OPEN);
    }
}
