//! Records the outcome of each attempt, and ejects a member that fails while others do not.

use std::sync::Arc;

use config::BalancingSettings;
use http::Response;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::Pool;
use super::health::{FIRST_EJECTION_MS, FailedAttempt, Failure, Health};
use super::member::{ConnectError, EjectedCount, Member};
use super::observer::AttemptObserver;
use crate::clock;
use crate::protocol::body::{Progress, Stage};
use crate::protocol::headers::GRPC_STATUS;

/// One in this many members may be ejected, rounded up.
const EJECTED_SHARE: usize = 3;
/// A comparison visits every member. After one that ejects nothing, the next waits a millisecond per this many members.
const MEMBERS_PER_MS: usize = 64;

/// The metrics of outlier detection.
#[derive(Debug, Default)]
pub struct OutlierMetrics {
    ejections: Family<[(&'static str, &'static str); 1], Counter>,
    ejected: Gauge,
}

impl OutlierMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Arc<OutlierMetrics> {
        let metrics = OutlierMetrics::default();
        for failure in Failure::ALL {
            metrics.ejections_for(failure);
        }
        let help = "Endpoints ejected, by the reason of the last failure: `timeout`, `reset` or `5xx`";
        registry.register("upstream_ejections", help, metrics.ejections.clone());
        registry.register("upstream_members_ejected", "Endpoints that are ejected", metrics.ejected.clone());
        Arc::new(metrics)
    }

    fn ejections_for(&self, failure: Failure) -> Counter {
        self.ejections.get_or_create_owned(&[("reason", failure.as_str())])
    }
}

/// An attempt that has no response yet. Dropping it records a cancellation.
pub(super) struct PendingAttempt<'a> {
    pool: &'a Pool,
    member: Arc<Member>,
    progress: Option<&'a Progress>,
    responses: u32,
    began_ms: u64,
    /// Whether no outcome has been recorded.
    is_pending: bool,
}

impl<'a> PendingAttempt<'a> {
    pub(super) fn begin(pool: &'a Pool, member: &Arc<Member>, progress: Option<&'a Progress>) -> PendingAttempt<'a> {
        let responses = member.health().responses();
        let began_ms = clock::now_ms();
        let member = Arc::clone(member);
        PendingAttempt { pool, member, progress, responses, began_ms, is_pending: true }
    }

    /// Continues on the member that accepted the connection, which may be the cluster IP instead of the selected one.
    pub(super) fn connected_to(mut self, member: &Arc<Member>) -> PendingAttempt<'a> {
        if Arc::ptr_eq(&self.member, member) {
            return self;
        }
        self.is_pending = false;
        PendingAttempt::begin(self.pool, member, self.progress)
    }

    /// Records a response head.
    pub(super) fn responded<B>(
        mut self,
        response: &Response<B>,
        settings: BalancingSettings,
        observer: &impl AttemptObserver,
    ) {
        self.is_pending = false;

        // A gRPC call that fails immediately has status 200 and no trailers.
        let is_grpc_error = response.headers().get(GRPC_STATUS).is_some_and(|status| status != "0");
        let status = response.status();
        let is_readmitted = if status.is_server_error() {
            self.member.health().record_server_error()
        } else {
            self.member.health().record_response(status.as_u16() >= 400 || is_grpc_error)
        };
        if is_readmitted {
            let namespace = &*self.pool.account.namespace;
            let member = self.member.address;
            tracing::info!(namespace, %member, repeats = true, "ejected endpoint responded; readmitting it");
        }

        if status.is_server_error() && settings.eject_after_errors > 0 {
            self.pool.check_server_errors(&self.member, settings.eject_after_errors, observer);
        }
    }

    /// Records a failure, or nothing if it says nothing about the member.
    pub(super) fn failed(mut self, failure: Option<Failure>, observer: &impl AttemptObserver) {
        self.is_pending = false;
        let Some((failure, began_ms)) = failure.zip(self.waiting_since_ms()) else { return };

        let attempt = FailedAttempt { failure, responses: self.responses, began_ms, ended_ms: clock::now_ms() };
        self.pool.record_failure(&self.member, attempt, observer);
    }

    /// Records a failed TLS or HTTP/2 handshake. A failed TCP handshake has its own backoff.
    pub(super) fn connect_failed(self, error: &ConnectError, observer: &impl AttemptObserver) {
        let failure = if matches!(error, ConnectError::TimedOut { .. }) { Failure::Timeout } else { Failure::Reset };
        let is_connected = !self.member.is_backing_off(clock::now_ms());
        self.failed(if is_connected { Some(failure) } else { None }, observer);
    }

    /// Returns since when the member owes a response, or `None` if the member may be waiting for the client.
    fn waiting_since_ms(&self) -> Option<u64> {
        match self.progress.map(Progress::stage) {
            None => Some(self.began_ms),
            Some((Stage::Sending | Stage::Done, since_ms)) => Some(self.began_ms.max(since_ms)),
            Some((Stage::Receiving | Stage::TooLarge | Stage::Broken, _)) => None,
        }
    }
}

impl Drop for PendingAttempt<'_> {
    fn drop(&mut self) {
        if self.is_pending
            && let Some(began_ms) = self.waiting_since_ms()
        {
            self.member.health().record_cancellation(self.responses, began_ms, clock::now_ms());
        }
    }
}

impl Pool {
    fn record_failure(&self, member: &Member, attempt: FailedAttempt, observer: &impl AttemptObserver) {
        let Some(since_ms) = member.health().record_failure(attempt) else { return };
        self.eject(member, attempt, observer, |peer| !peer.has_failed_since(since_ms));
    }

    fn check_server_errors(&self, member: &Member, limit: u8, observer: &impl AttemptObserver) {
        let Some(attempt) = member.health().check_server_errors(limit, clock::now_ms()) else { return };
        self.eject(member, attempt, observer, Health::is_responding_well);
    }

    /// Ejects an outlier after its failed `attempt`, if [`may_eject`] allows it.
    fn eject(
        &self,
        member: &Member,
        attempt: FailedAttempt,
        observer: &impl AttemptObserver,
        is_healthy: impl Fn(&Health<EjectedCount>) -> bool,
    ) {
        let mut next_comparison_ms = self.targets.next_comparison_ms.lock();
        if attempt.ended_ms < *next_comparison_ms {
            return;
        }

        let members = self.targets.load();
        if !may_eject(&members, member, is_healthy) {
            *next_comparison_ms = attempt.ended_ms + (members.len() / MEMBERS_PER_MS) as u64;
            return;
        }

        // The random part keeps a client from timing its request to be the probe.
        let first_probe_ms = attempt.ended_ms + FIRST_EJECTION_MS + rand::random_range(0..FIRST_EJECTION_MS);
        let is_ejected = member.health().eject(first_probe_ms, || EjectedCount::new(&self.outliers.ejected));
        drop(next_comparison_ms);

        if is_ejected {
            self.outliers.ejections_for(attempt.failure).inc();
            observer.on_ejection(attempt.failure);
            let namespace = &*self.account.namespace;
            let member = member.address;
            let reason = attempt.failure.as_str();
            tracing::warn!(namespace, %member, reason, repeats = true, "endpoint is failing; ejecting it");
        }
    }
}

/// Returns whether `member` may be ejected. If no other member `is_healthy`, the cause is the requests or something
/// that the members share.
fn may_eject(members: &[Arc<Member>], member: &Member, is_healthy: impl Fn(&Health<EjectedCount>) -> bool) -> bool {
    let mut is_listed = false;
    let mut ejected = 0;
    let mut has_healthy_peer = false;
    for other in members {
        let health = other.health();
        if std::ptr::eq(&**other, member) {
            is_listed = true;
        } else if health.is_ejected() {
            ejected += 1;
        } else {
            has_healthy_peer |= is_healthy(&health);
        }
    }
    is_listed && has_healthy_peer && ejected < members.len().div_ceil(EJECTED_SHARE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(count: u16) -> Vec<Arc<Member>> {
        (0..count).map(|n| Arc::new(Member::new(([10, 0, 0, 1], 1000 + n).into()))).collect()
    }

    /// Lets a request time out 3 s after `*now_ms`, and ejects the member if that is allowed.
    fn time_out(members: &[Arc<Member>], member: &Member, now_ms: &mut u64, gauge: &Gauge) {
        let began_ms = std::mem::replace(now_ms, *now_ms + 3_000);
        let attempt = FailedAttempt { failure: Failure::Timeout, responses: 0, began_ms, ended_ms: *now_ms };
        let since_ms = member.health().record_failure(attempt);
        if since_ms.is_some_and(|since_ms| may_eject(members, member, |peer| !peer.has_failed_since(since_ms))) {
            member.health().eject(u64::MAX, || EjectedCount::new(gauge));
        }
    }

    #[test]
    fn at_most_a_third_and_never_all_members_are_ejected() {
        for (count, expected) in [(1, 0), (2, 1), (3, 1), (4, 2), (30, 10)] {
            let (members, mut now_ms, gauge) = (members(count), 0, Gauge::default());
            for member in members.iter().flat_map(|member| [member; 5]) {
                time_out(&members, member, &mut now_ms, &gauge);
            }
            assert_eq!(gauge.get(), expected, "of {count}");
            drop(members);
            assert_eq!(gauge.get(), 0, "removed members are still counted");
        }
    }

    #[test]
    fn requests_that_fail_on_every_member_eject_none() {
        let (members, mut now_ms, gauge) = (members(3), 0, Gauge::default());
        for member in members.iter().cycle().take(30) {
            time_out(&members, member, &mut now_ms, &gauge);
        }
        assert_eq!(gauge.get(), 0);
        // The old failures of the others do not protect a member.
        (0..3).for_each(|_| time_out(&members, &members[0], &mut now_ms, &gauge));
        assert_eq!(gauge.get(), 1);
    }
}
