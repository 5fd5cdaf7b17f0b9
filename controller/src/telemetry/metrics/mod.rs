//! What is counted and measured. docs/reference/metrics.md is written from the [`Table`] that all of it is declared in.

mod present;
mod process;
mod pushes;
mod table;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use push::grpc::server::Lane;

use present::Present;
use process::Process;
pub(crate) use pushes::{FleetSeries, PushMetrics};
use table::Series;
pub use table::{Row, Table};

use crate::hub::Hub;
use crate::source::cluster::{WatchMetrics, WatchStates};
use crate::status_writer::StatusMetrics;

const ENROLLMENTS: &str = "Enrollments of agents: `enrolled`; with join tokens `refused`; with tokens of pods the reason: \
    `not_authenticated`, `audience`, `not_service_account`, `not_pod_bound`, `no_pod`, `pod_ended`, `other_service_account`, \
    `other_node`, `no_workload`, `not_declared`, `ambiguous`, `no_consent`, `throttled` (too many at once) or `unavailable` \
    (no answer of the API server); `ca_stale` at a replica that did not read the Secret with the authority for so long \
    that another one may sign now";

/// Counters of what went to agents. Taken out of their series once: counting a message takes no lock.
#[derive(Debug)]
struct Sent {
    configuration: Counter,
    members: Counter,
    session: Counter,
}

impl Sent {
    fn new(table: &mut Table) -> Sent {
        let help = "Bytes of messages to agents, before gRPC and TLS: `configuration` (transfers, with their secrets), \
            `members` or `session` (welcomes, heartbeats, questions)";
        let sent = table.series("sent_bytes", ["lane"], help, Counter::default);
        Sent { configuration: sent.of(["configuration"]), members: sent.of(["members"]), session: sent.of(["session"]) }
    }
}

fn seconds(us: u64) -> f64 {
    Duration::from_micros(us).as_secs_f64()
}

fn since_1970(at: SystemTime) -> i64 {
    let seconds = at.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs());
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

/// The controller's metrics. Labels never hold what a tenant wrote: kinds and reasons are fixed words.
#[derive(Debug)]
pub struct Metrics {
    /// Locked for a whole scrape, so that none sees gauges that another one is making anew.
    table: Mutex<Table>,
    leader: Gauge,
    pushes: PushMetrics,
    present: Present,
    sent: Sent,
    changes: Counter,
    coalesced: Counter,
    enrollments: Series<Counter, 1>,
    authority_ends: Gauge,
    certificate_ends: Gauge,
    state_failures: Counter,
    traces: Series<Counter, 1>,
    statuses: StatusMetrics,
    watches: WatchMetrics,
    watch_states: Arc<WatchStates>,
    process: Process,
}

impl Default for Metrics {
    fn default() -> Metrics {
        let mut table = Table::default();
        Metrics {
            leader: table.add(
                "leader",
                &[],
                "1 while this controller leads. The sum over all replicas is 1; 0 for longer than a lease duration \
                 means that nobody publishes",
                Gauge::default(),
            ),
            pushes: PushMetrics::new(&mut table),
            present: Present::new(&mut table),
            sent: Sent::new(&mut table),
            changes: table.add("changes", &[], "Changes of objects that came into force", Counter::default()),
            coalesced: table.add(
                "changes_coalesced",
                &[],
                "Changes that went out together with another one",
                Counter::default(),
            ),
            enrollments: table.series("enrollments", ["result"], ENROLLMENTS, Counter::default),
            authority_ends: table.add(
                "ca_expiration_timestamp_seconds",
                &[],
                "When the certificate that signs agents ends, since 1970; 0 while it is not in a Secret",
                Gauge::default(),
            ),
            certificate_ends: table.add(
                "certificate_expiration_timestamp_seconds",
                &[],
                "When the certificate that is shown to agents ends, since 1970; it is replaced at half of its 24 h",
                Gauge::default(),
            ),
            state_failures: table.add(
                "state_write_failures",
                &[],
                "Writes of the state directory that failed; what runs goes on",
                Counter::default(),
            ),
            traces: table.series(
                "traces",
                ["result"],
                "Sampled changes: `exported`, `failed` (the collector did not take the trace) or `dropped` (too many \
                 traces were waiting)",
                Counter::default,
            ),
            statuses: StatusMetrics::new(&mut table),
            watches: WatchMetrics::new(&mut table),
            watch_states: Arc::default(),
            process: Process::new(&mut table),
            table: Mutex::new(table),
        }
    }
}

impl Metrics {
    /// Notes changes that came into force together.
    pub fn changes(&self, count: usize) {
        let count = count as u64;
        self.changes.inc_by(count);
        self.coalesced.inc_by(count.saturating_sub(1));
    }

    /// Notes a message to an agent.
    pub fn sent(&self, lane: Lane, bytes: usize) {
        let counter = match lane {
            Lane::Configuration => &self.sent.configuration,
            Lane::Members => &self.sent.members,
            Lane::Session => &self.sent.session,
        };
        counter.inc_by(bytes as u64);
    }

    /// What is counted of each fleet.
    pub(crate) fn pushes(&self) -> &PushMetrics {
        &self.pushes
    }

    /// The counter of traces with this result.
    pub(crate) fn traces(&self, result: &'static str) -> Counter {
        self.traces.of([result])
    }

    /// Notes an enrollment.
    pub fn enrollment(&self, result: &'static str) {
        self.enrollments.of([result]).inc();
    }

    /// Notes that something could not be written into the state directory.
    pub fn state_not_written(&self) {
        self.state_failures.inc();
    }

    /// Notes when the certificate that signs agents ends.
    pub fn authority_ends(&self, at: SystemTime) {
        self.authority_ends.set(since_1970(at));
    }

    /// Notes when the certificate that we show to agents ends.
    pub fn certificate_ends(&self, at: SystemTime) {
        self.certificate_ends.set(since_1970(at));
    }

    /// Notes whether this controller leads.
    pub fn leading(&self, leads: bool) {
        self.leader.set(i64::from(leads));
    }

    /// Those of the writer of statuses.
    pub(crate) fn statuses(&self) -> &StatusMetrics {
        &self.statuses
    }

    /// How it stands with the watches of an API server; a folder has none.
    pub fn watch_states(&self) -> &Arc<WatchStates> {
        &self.watch_states
    }

    /// Every metric that there is, with or without a series.
    pub fn rows(&self) -> Vec<Row> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner).rows().to_vec()
    }

    /// Everything in the OpenMetrics text format, with the figures of the hub, whose report must not be locked.
    pub fn text(&self, hub: &Hub) -> String {
        let table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        self.present.update(hub);
        self.watches.update(&self.watch_states);
        self.process.update();
        table.text()
    }
}
