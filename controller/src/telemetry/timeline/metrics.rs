//! Declares the per-fleet metrics of pushes and connections, which start at 0 and are removed with their fleet.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use push::server_session::measure::Push;
use push::server_session::{Close, FLEET_ENDED};

use super::stages::{Lane, Stage};
use crate::telemetry::metrics::{Registry, Series, seconds};

/// Histogram bucket bounds in seconds.
const TIMES: [f64; 16] =
    [0.0005, 0.001, 0.002, 0.003, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];

/// The further bounds of the lag, which includes outages.
const OUTAGES: [f64; 5] = [60.0, 120.0, 300.0, 900.0, 3_600.0];

/// The known NACK codes. Any other code counts as `other`, so that agents cannot create series.
const CODES: [&str; 14] = [
    "base_lost",
    "crash_loop",
    "crashed",
    "fenced",
    "invalid_body",
    "invalid_members",
    "malformed",
    "proxy_error",
    "read_back",
    "root_mismatch",
    "secret_missing",
    "too_large",
    "volume",
    "other",
];

/// The disconnect reasons. Any other reason counts as `other`.
const REASONS: [&str; 8] = ["gone", "silent", "expired", "revoked", "protocol", "superseded", "not_leader", "other"];

fn listed(words: &[&str]) -> String {
    format!("`{}`", words.join("`, `"))
}

/// The metric families of all fleets.
#[derive(Clone, Debug)]
pub(crate) struct PushMetrics {
    lag: Series<Histogram, 2>,
    stages: Series<Histogram, 3>,
    pushes: Series<Counter, 3>,
    sizes: Series<Histogram, 2>,
    items: Series<Histogram, 2>,
    resyncs: Series<Counter, 2>,
    refusals: Series<Counter, 2>,
    connects: Series<Counter, 1>,
    disconnects: Series<Counter, 2>,
    not_admitted: Series<Counter, 1>,
}

impl PushMetrics {
    pub(super) fn new(registry: &mut Registry) -> PushMetrics {
        let times = || Histogram::new(TIMES);
        PushMetrics {
            lag: registry.series(
                "push_lag_seconds",
                ["fleet", "lane"],
                "Time from observing a change to an agent's ACK. One sample per ACK, measured \
                 from the oldest change that it covers, also across a reconnect or a failover",
                || Histogram::new(TIMES.into_iter().chain(OUTAGES)),
            ),
            stages: registry.series(
                "push_stage_seconds",
                ["fleet", "lane", "stage"],
                &format!("Time in each stage of a change: {}", listed(&Stage::ALL.map(Stage::as_str))),
                times,
            ),
            pushes: registry.series(
                "pushes",
                ["fleet", "lane", "mode"],
                "Configuration transfers and batches of member updates sent to agents: `delta`, or `full` \
                 (everything, whole buckets or at least one whole set)",
                Counter::default,
            ),
            sizes: registry.series(
                "push_size_bytes",
                ["fleet", "lane"],
                "Push size without gRPC and TLS framing",
                || Histogram::new(exponential_buckets(64.0, 4.0, 11)),
            ),
            items: registry.series(
                "push_items",
                ["fleet", "lane"],
                "Resources and secrets, or members, that a push puts or removes",
                || Histogram::new(exponential_buckets(1.0, 4.0, 9)),
            ),
            resyncs: registry.series(
                "resyncs",
                ["fleet", "lane"],
                "Resyncs, in which an agent reports its digests because no delta applies",
                Counter::default,
            ),
            refusals: registry.series(
                "rejections",
                ["fleet", "code"],
                &format!("Generations and member sets that an agent rejected: {}", listed(&CODES)),
                Counter::default,
            ),
            connects: registry.series("connects", ["fleet"], "Agent sessions admitted", Counter::default),
            disconnects: registry.series(
                "disconnects",
                ["fleet", "reason"],
                &format!("Admitted sessions that closed: {}", listed(&REASONS)),
                Counter::default,
            ),
            not_admitted: registry.series(
                "admission_rejections",
                ["fleet"],
                "Agent sessions that had to wait because too many initial syncs were in progress",
                Counter::default,
            ),
        }
    }

    /// Creates the series of a fleet.
    pub(crate) fn begin(&self, fleet: &str) -> FleetSeries {
        let lane = |which: Lane| {
            let lane = which.as_str();
            LaneSeries {
                lag: self.lag.of([fleet, lane]),
                stages: Stage::ALL
                    .map(|stage| stage.is_of(which).then(|| self.stages.of([fleet, lane, stage.as_str()]))),
                full: self.pushes.of([fleet, lane, "full"]),
                delta: self.pushes.of([fleet, lane, "delta"]),
                sizes: self.sizes.of([fleet, lane]),
                items: self.items.of([fleet, lane]),
                resyncs: self.resyncs.of([fleet, lane]),
            }
        };
        FleetSeries {
            lanes: Lane::ALL.map(lane),
            refusals: CODES.map(|code| self.refusals.of([fleet, code])),
            disconnects: REASONS.map(|reason| self.disconnects.of([fleet, reason])),
            connects: self.connects.of([fleet]),
            not_admitted: self.not_admitted.of([fleet]),
        }
    }

    /// Removes the series of a fleet. Later updates by its sessions are not exported.
    pub(crate) fn end(&self, fleet: &str) {
        let PushMetrics { lag, stages, pushes, sizes, items, resyncs, refusals, connects, disconnects, not_admitted } =
            self;
        stages.forget(fleet);
        pushes.forget(fleet);
        for series in [lag, sizes, items].iter() {
            series.forget(fleet);
        }
        for series in [resyncs, refusals, disconnects].iter() {
            series.forget(fleet);
        }
        for series in [connects, not_admitted].iter() {
            series.forget(fleet);
        }
    }
}

/// The series of one fleet, resolved once so that updates do not allocate.
#[derive(Debug)]
pub(crate) struct FleetSeries {
    lanes: [LaneSeries; Lane::ALL.len()],
    refusals: [Counter; CODES.len()],
    disconnects: [Counter; REASONS.len()],
    pub(crate) connects: Counter,
    pub(crate) not_admitted: Counter,
}

/// Increments the counter for `word`, or the last counter if `word` is unknown.
fn count<const N: usize>(words: &[&str; N], counters: &[Counter; N], word: &str) {
    counters[words.iter().position(|known| *known == word).unwrap_or(N - 1)].inc();
}

impl FleetSeries {
    pub(crate) fn lane(&self, lane: Lane) -> &LaneSeries {
        &self.lanes[lane as usize]
    }

    pub(crate) fn refused(&self, code: &str) {
        count(&CODES, &self.refusals, code);
    }

    pub(crate) fn disconnected(&self, close: &Close) {
        let reason = match close {
            Close::Gone => "gone",
            Close::Silent | Close::NoHello => "silent",
            Close::Expired => "expired",
            Close::Revoked | Close::GoAway(FLEET_ENDED) => "revoked",
            Close::Protocol(_) => "protocol",
            Close::GoAway(word) => word,
        };
        count(&REASONS, &self.disconnects, reason);
    }
}

/// The series of one lane of a fleet.
#[derive(Debug)]
pub(crate) struct LaneSeries {
    lag: Histogram,
    stages: [Option<Histogram>; Stage::ALL.len()],
    full: Counter,
    delta: Counter,
    sizes: Histogram,
    items: Histogram,
    pub(crate) resyncs: Counter,
}

impl LaneSeries {
    pub(crate) fn pushed(&self, push: Push) {
        if push.full { &self.full } else { &self.delta }.inc();
        self.sizes.observe(push.bytes as f64);
        self.items.observe(push.items as f64);
    }

    pub(crate) fn lag(&self, us: u64) {
        self.lag.observe(seconds(us));
    }

    /// Records stage durations in microseconds, skipping stages that the lane does not have.
    pub(crate) fn stages(&self, stages: impl IntoIterator<Item = (Stage, u64)>) {
        for (stage, us) in stages {
            if let Some(histogram) = &self.stages[stage as usize] {
                histogram.observe(seconds(us));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_codes_count_as_other_and_removed_fleets_leave_no_series() {
        let mut registry = Registry::default();
        let metrics = PushMetrics::new(&mut registry);
        let [ends, stays] = ["a/ends", "a/stays"].map(|fleet| metrics.begin(fleet));
        stays.refused("made_up");
        metrics.end("a/ends");
        ends.disconnected(&Close::Gone);
        let text = registry.text();
        assert!(text.contains("rejections_total{fleet=\"a/stays\",code=\"other\"} 1"), "{text}");
        assert!(!text.contains("made_up") && !text.contains("a/ends"), "{text}");
    }
}
