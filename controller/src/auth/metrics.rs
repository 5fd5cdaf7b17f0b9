//! Counts agent enrollments by result.

use prometheus_client::metrics::counter::Counter;

use crate::telemetry::metrics::{Registry, Series};

const HELP: &str = "Agent enrollments: `enrolled`; `refused` (invalid join token); for pod tokens `not_authenticated`, \
    `audience`, `not_service_account`, `not_pod_bound`, `no_pod`, `pod_ended`, `other_service_account`, `other_node`, \
    `no_workload`, `not_declared`, `other_gateway`, `ambiguous`, `no_consent`, `throttled` or `unavailable` (API server \
    unreachable); `ca_stale` (the CA may have rotated since this replica last read its Secret)";

#[derive(Clone, Debug)]
pub(crate) struct Enrollments(Series<Counter, 1>);

impl Enrollments {
    pub(crate) fn new(registry: &mut Registry) -> Enrollments {
        Enrollments(registry.series("enrollments", ["result"], HELP, Counter::default))
    }

    pub(crate) fn count(&self, result: &'static str) {
        self.0.of([result]).inc();
    }
}
