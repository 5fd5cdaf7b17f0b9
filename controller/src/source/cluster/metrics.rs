//! Exports metrics about the watches, labeled by kind.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::time::Instant;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::state::{WatchStates, WatchStatus};
use super::types::State;
use crate::telemetry::metrics::Registry;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct KindLabels {
    kind: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct StateLabels {
    kind: &'static str,
    state: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ReasonLabels {
    kind: &'static str,
    reason: &'static str,
}

/// The metrics of all watches.
#[derive(Debug)]
pub struct WatchMetrics {
    watches: Family<StateLabels, Gauge>,
    objects: Family<KindLabels, Gauge>,
    lists: Family<KindLabels, Counter>,
    comparisons: Family<KindLabels, Counter>,
    restarts: Family<ReasonLabels, Counter>,
    silence: Family<KindLabels, Gauge<f64, AtomicU64>>,
}

/// The totals of one kind across namespaces.
#[derive(Default)]
struct Sum {
    states: BTreeMap<State, i64>,
    objects: usize,
    lists: u64,
    verifications: u64,
    restarts: BTreeMap<&'static str, u64>,
    silence: f64,
}

impl Sum {
    fn add(&mut self, state: &WatchStatus, now: Instant) {
        *self.states.entry(state.state).or_default() += 1;
        self.objects += state.objects;
        self.lists += state.counts.lists;
        self.verifications += state.counts.verifications;
        for (reason, count) in &state.counts.restarts {
            *self.restarts.entry(reason).or_default() += count;
        }
        self.silence = self.silence.max(now.saturating_duration_since(state.last_activity).as_secs_f64());
    }
}

fn raise(counter: &Counter, to: u64) {
    counter.inc_by(to.saturating_sub(counter.get()));
}

impl WatchMetrics {
    /// Registers the metrics.
    pub fn new(registry: &mut Registry) -> WatchMetrics {
        WatchMetrics {
            watches: registry.add("watches", &["kind", "state"], "API server watches: `listing`, `watching`, \
                 `waiting` (backing off after a failure) or `absent` (the kind is not served)", Family::default()),
            objects: registry.add("watch_objects", &["kind"], "Cached objects, including those that failed to parse", Family::default()),
            lists: registry.add("watch_lists", &["kind"], "Completed lists; more than one per watch indicates a relist", Family::default()),
            comparisons: registry.add("watch_comparisons", &["kind"], "Cache verifications against the API server \
                 that found no difference", Family::default()),
            restarts: registry.add("watch_restarts", &["kind", "reason"], "Terminated watches and lists: `ended` \
                 (normally), `expired` (410), `forbidden` (403), `not_served` (404), \
                 `busy` (429), `refused` (any other status), `unreachable`, `broken` (aborted or malformed), `silent` (timed out), `differs` \
                 (verification found a missed event)", Family::default()),
            silence: registry.add("watch_silence_seconds", &["kind"], "Longest time since a watch of this kind \
                 received data", Family::default()),
        }
    }

    /// Updates the metrics from the current watch states.
    pub fn update(&self, states: &WatchStates) {
        let now = Instant::now();
        let mut kinds: BTreeMap<&'static str, Sum> = BTreeMap::new();
        for ((kind, _), state) in &states.all() {
            kinds.entry(kind).or_default().add(state, now);
        }
        for (kind, sum) in kinds {
            for state in State::ALL {
                let count = sum.states.get(&state).copied().unwrap_or(0);
                self.watches.get_or_create(&StateLabels { kind, state: state.as_str() }).set(count);
            }
            let labels = KindLabels { kind };
            self.objects.get_or_create(&labels).set(i64::try_from(sum.objects).unwrap_or(i64::MAX));
            raise(&self.lists.get_or_create(&labels), sum.lists);
            raise(&self.comparisons.get_or_create(&labels), sum.verifications);
            self.silence.get_or_create(&labels).set(sum.silence);
            for (reason, count) in sum.restarts {
                raise(&self.restarts.get_or_create(&ReasonLabels { kind, reason }), count);
            }
        }
    }
}
