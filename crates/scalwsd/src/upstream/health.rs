//! Decides from the outcomes of its requests when a member is an outlier, and when it gets a probe (ADR 0026).
//!
//! Clients choose their URLs, so a failure alone proves nothing. It counts only if the member has sent no response to
//! anyone since the attempt began, and any response clears the record. Only if a route opts in do 5xx responses count
//! too. A cancellation is no failure, because the member may just be slow: it counts as load. Times are milliseconds.

/// The first ejection is short, because the member may be healthy. The caller adds a random time up to this.
pub(super) const FIRST_EJECTION_MS: u64 = 1_000;
/// The initial and maximum time between probes.
const PROBE_INTERVAL_MS: (u64, u64) = (30_000, 120_000);
/// How long a client must wait before its cancellation counts, and how long a member must fail to be an outlier.
const SILENCE_MS: u64 = 1_000;
/// Replaces [`SILENCE_MS`] for timeouts, whose length the route has chosen.
const TIMEOUT_SILENCE_MS: u64 = 100;
/// How long the first cancellation counts as load, and the maximum. Each further one multiplies the time by four.
const CANCELLED_LOAD_MS: (u64, u64) = (1_000, 60_000);
/// The consecutive error responses after which a member is failing.
const ERRORS_MAX: u8 = 3;

/// Why an attempt failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// A timeout of the route expired.
    Timeout,
    /// The member closed the connection, reset the stream or violated the protocol.
    Reset,
    /// The response was one 5xx too many for the route.
    ServerError,
}

impl Failure {
    pub(crate) const ALL: [Failure; 3] = [Failure::Timeout, Failure::Reset, Failure::ServerError];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Failure::Timeout => "timeout",
            Failure::Reset => "reset",
            Failure::ServerError => "5xx",
        }
    }
}

/// An attempt that failed.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailedAttempt {
    pub(super) failure: Failure,
    /// [`Health::responses`] when the attempt began.
    pub(super) responses: u32,
    /// Since when the attempt was waiting for the member.
    pub(super) began_ms: u64,
    pub(super) ended_ms: u64,
}

/// Whether a member may get a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Availability {
    Healthy,
    /// The member is ejected, and this request tests it.
    Probe,
    Ejected,
}

/// The passive health of a member. A `G` is held while the member is ejected.
#[derive(Debug)]
pub(super) struct Health<G> {
    responses: u32,
    errors: u8,
    /// The consecutive 5xx responses, to all routes together.
    server_errors: u8,
    /// The attempts that clients have cancelled since the last response.
    cancelled: u16,
    /// Until when `cancelled` counts as load.
    cancelled_until_ms: u64,
    /// Boxed, because most members have none.
    streak: Option<Box<Streak<G>>>,
}

/// The failures since the last response.
#[derive(Debug)]
struct Streak<G> {
    first: FailedAttempt,
    last_failure_ms: u64,
    ejection: Option<Ejection<G>>,
}

#[derive(Debug)]
struct Ejection<G> {
    next_probe_ms: u64,
    probes: u32,
    /// A failure has followed the first probe.
    is_confirmed: bool,
    _guard: G,
}

impl<G> Health<G> {
    pub(super) fn new() -> Health<G> {
        Health { responses: 0, errors: 0, server_errors: 0, cancelled: 0, cancelled_until_ms: 0, streak: None }
    }

    /// Returns a number that changes with each response.
    pub(super) fn responses(&self) -> u32 {
        self.responses
    }

    fn ejection(&self) -> Option<&Ejection<G>> {
        self.streak.as_ref()?.ejection.as_ref()
    }

    pub(super) fn is_ejected(&self) -> bool {
        self.ejection().is_some()
    }

    /// Returns the failure for which the member is ejected.
    pub(super) fn ejected_for(&self) -> Option<Failure> {
        self.streak.as_ref().filter(|streak| streak.ejection.is_some()).map(|streak| streak.first.failure)
    }

    /// Returns whether the member is ejected and no probe is due.
    pub(super) fn is_skipped(&self, now_ms: u64) -> bool {
        self.ejection().is_some_and(|ejection| now_ms < ejection.next_probe_ms)
    }

    /// Returns whether the member is ejected on evidence that justifies moving its sessions and hash keys.
    pub(super) fn is_confirmed_outlier(&self) -> bool {
        self.ejection().is_some_and(|ejection| ejection.is_confirmed)
    }

    /// Returns whether the last requests failed or were cancelled, so that a low load is no sign of spare capacity.
    pub(super) fn is_failing(&self) -> bool {
        self.errors >= ERRORS_MAX || self.cancelled > 0 || self.streak.is_some()
    }

    /// Returns how many cancelled attempts count as if they were still in flight, or `None` if there has been none since
    /// the last response.
    pub(super) fn cancelled_load(&self, now_ms: u64) -> Option<usize> {
        if self.cancelled == 0 {
            return None;
        }
        Some(if now_ms < self.cancelled_until_ms { self.cancelled.into() } else { 0 })
    }

    pub(super) fn has_failed_since(&self, since_ms: u64) -> bool {
        self.streak.as_ref().is_some_and(|streak| streak.last_failure_ms >= since_ms)
    }

    /// Returns whether the last attempt got a response other than 5xx, or there was none.
    pub(super) fn is_responding_well(&self) -> bool {
        self.server_errors == 0 && self.streak.is_none()
    }

    /// Records a response head other than 5xx, and returns whether it readmits the member.
    pub(super) fn record_response(&mut self, is_error: bool) -> bool {
        self.responses = self.responses.wrapping_add(1);
        self.errors = if is_error { self.errors.saturating_add(1) } else { 0 };
        self.server_errors = 0;
        self.cancelled = 0;
        self.streak.take().is_some_and(|streak| streak.ejection.is_some())
    }

    /// Records a 5xx response head, and returns whether it readmits the member. It does unless 5xx caused the ejection.
    pub(super) fn record_server_error(&mut self) -> bool {
        if let Some(Streak { first, ejection: Some(ejection), .. }) = self.streak.as_deref_mut()
            && first.failure == Failure::ServerError
        {
            ejection.is_confirmed |= ejection.probes > 0;
            return false;
        }
        let server_errors = self.server_errors.saturating_add(1);
        let is_readmitted = self.record_response(true);
        self.server_errors = server_errors;
        is_readmitted
    }

    /// Counts the last response as a failure if it was at least the `limit`th 5xx in a row, and returns that failure.
    /// The member should then be compared with the others.
    pub(super) fn check_server_errors(&mut self, limit: u8, now_ms: u64) -> Option<FailedAttempt> {
        if self.server_errors < limit || self.streak.is_some() {
            return None;
        }
        let failure = Failure::ServerError;
        let first = FailedAttempt { failure, responses: self.responses, began_ms: now_ms, ended_ms: now_ms };
        self.streak = Some(Box::new(Streak { first, last_failure_ms: now_ms, ejection: None }));
        Some(first)
    }

    /// Records that a client gave up on an attempt. `responses` is [`Health::responses`] when the attempt began.
    pub(super) fn record_cancellation(&mut self, responses: u32, began_ms: u64, ended_ms: u64) {
        if responses != self.responses || ended_ms < began_ms + SILENCE_MS {
            return;
        }

        // The time is limited, because a member that gets no request cannot show that it responds.
        let (initial, max) = CANCELLED_LOAD_MS;
        self.cancelled_until_ms = ended_ms + max.min(initial * 4_u64.pow(self.cancelled.min(8).into()));
        self.cancelled = self.cancelled.saturating_add(1);
    }

    /// Records a failure. If the member should be compared with the others, returns when its failures began.
    pub(super) fn record_failure(&mut self, attempt: FailedAttempt) -> Option<u64> {
        let FailedAttempt { failure, responses, began_ms, ended_ms } = attempt;
        if responses != self.responses {
            return None;
        }
        let Some(streak) = &mut self.streak else {
            self.streak = Some(Box::new(Streak { first: attempt, last_failure_ms: ended_ms, ejection: None }));
            return None;
        };
        streak.last_failure_ms = ended_ms;
        if let Some(ejection) = &mut streak.ejection {
            ejection.is_confirmed |= ejection.probes > 0;
            return None;
        }
        let first = streak.first;
        let is_outlier = match failure {
            Failure::Timeout => ended_ms >= first.began_ms + TIMEOUT_SILENCE_MS,
            // Requests that end together, such as those of one client, are one failure.
            Failure::Reset | Failure::ServerError => {
                began_ms >= first.ended_ms && ended_ms >= first.began_ms + SILENCE_MS
            }
        };
        is_outlier.then(|| {
            // If the member is not ejected, the next comparison needs new failures.
            streak.first = attempt;
            first.began_ms
        })
    }

    /// Ejects the member, unless it is ejected or has responded since its last failure. Returns whether it did.
    pub(super) fn eject(&mut self, first_probe_ms: u64, guard: impl FnOnce() -> G) -> bool {
        let Some(streak) = self.streak.as_mut().filter(|streak| streak.ejection.is_none()) else { return false };
        streak.ejection =
            Some(Ejection { next_probe_ms: first_probe_ms, probes: 0, is_confirmed: false, _guard: guard() });
        true
    }

    /// Admits one request per interval to an ejected member. The interval doubles until the member responds, so a probe
    /// needs no result.
    pub(super) fn admit(&mut self, now_ms: u64) -> Availability {
        match self.streak.as_mut().and_then(|streak| streak.ejection.as_mut()) {
            None => Availability::Healthy,
            Some(ejection) if now_ms < ejection.next_probe_ms => Availability::Ejected,
            Some(ejection) => {
                let (initial, max) = PROBE_INTERVAL_MS;
                ejection.next_probe_ms = now_ms + max.min(initial << ejection.probes.min(8));
                ejection.probes = ejection.probes.saturating_add(1);
                Availability::Probe
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Failure::{Reset, Timeout};
    use super::*;

    fn fail(health: &mut Health<()>, failure: Failure, began_ms: u64, ended_ms: u64) -> bool {
        health.record_failure(FailedAttempt { failure, responses: health.responses(), began_ms, ended_ms }).is_some()
    }

    fn ejected() -> Health<()> {
        let mut health = Health::new();
        fail(&mut health, Timeout, 0, 0);
        assert!(health.eject(1_000, || ()));
        health
    }

    #[test]
    fn an_outlier_fails_twice_and_for_long_enough() {
        for (failure, first, second, is_outlier) in [
            (Reset, (0, 3_000), (3_000, 6_000), true),
            (Reset, (0, 3_000), (10, 3_010), false),
            (Timeout, (0, 60_000), (10, 60_010), true),
            (Timeout, (0, 50), (50, 100), true),
            (Timeout, (0, 1), (1, 2), false),
            (Reset, (0, 1), (999, 1_000), true),
            (Reset, (0, 1), (998, 999), false),
        ] {
            let mut health = Health::new();
            assert!(!fail(&mut health, failure, first.0, first.1));
            assert_eq!(fail(&mut health, failure, second.0, second.1), is_outlier, "{failure:?} {first:?} {second:?}");
        }
    }

    #[test]
    fn a_member_that_responds_to_anyone_is_no_outlier() {
        for failure in [Reset, Timeout] {
            let (mut between, mut during) = (Health::new(), Health::<()>::new());
            for began_ms in (0..50_000).step_by(5_000) {
                let ended_ms = began_ms + 5_000;
                assert!(!fail(&mut between, failure, began_ms, ended_ms));
                between.record_response(true);
                let responses = during.responses();
                during.record_response(false);
                assert_eq!(during.record_failure(FailedAttempt { failure, responses, began_ms, ended_ms }), None);
                assert!(!during.is_failing());
            }
            assert!(!between.eject(0, || ()));
        }
    }

    #[test]
    fn probes_are_single_and_become_rarer_until_a_response() {
        let mut health = ejected();
        let twice_a_second = (0..400).flat_map(|second| [second; 2]);
        let probes: Vec<u64> = twice_a_second.filter(|s| health.admit(s * 1_000) == Availability::Probe).collect();
        assert_eq!(probes, [1, 31, 91, 211, 331]);
        assert!(health.record_response(true));
        assert_eq!(health.admit(400_000), Availability::Healthy);
    }

    #[test]
    fn only_a_timeout_or_reset_after_a_probe_confirms_an_ejection() {
        for failure in [Reset, Timeout] {
            let mut health = ejected();
            fail(&mut health, failure, 0, 1_000);
            health.admit(1_000);
            health.record_cancellation(0, 1_000, 4_000);
            assert!(!health.is_confirmed_outlier());
            fail(&mut health, failure, 1_000, 4_000);
            assert!(health.is_confirmed_outlier(), "{failure:?}");
        }
    }

    #[test]
    fn cancellations_eject_nothing_and_count_as_load_for_longer_each_time() {
        let mut health = Health::<()>::new();
        let mut now_ms = 0;
        for (count, load_ms) in (1..).zip([1_000, 4_000, 16_000].into_iter().chain([60_000; 40])) {
            health.record_cancellation(0, now_ms, now_ms + 1_000);
            now_ms += 1_000 + load_ms;
            assert_eq!([now_ms - 1, now_ms].map(|now_ms| health.cancelled_load(now_ms)), [Some(count), Some(0)]);
        }
        assert!(!health.eject(0, || ()));
    }

    #[test]
    fn a_cancellation_counts_only_after_a_second_without_any_response_and_until_the_next() {
        let mut health = Health::<()>::new();
        health.record_cancellation(0, 0, 999);
        assert_eq!(health.cancelled_load(1_000), None);

        health.record_cancellation(0, 0, 1_000);
        assert_eq!(health.cancelled_load(1_000), Some(1));

        health.record_server_error();
        health.record_cancellation(0, 0, 1_000);
        assert_eq!(health.cancelled_load(1_000), None);
    }

    #[test]
    fn only_consecutive_5xx_reach_the_limit() {
        let mut health = Health::<()>::new();
        let reached = [503, 503, 404, 503, 503, 503, 503, 200].map(|status| {
            if status == 503 {
                health.record_server_error()
            } else {
                health.record_response(status == 404)
            };
            health.check_server_errors(3, 0).is_some()
        });
        assert_eq!(reached, [false, false, false, false, false, true, true, false]);
    }

    #[test]
    fn a_5xx_readmits_only_a_member_that_was_ejected_for_not_responding() {
        assert!(ejected().record_server_error());

        let mut health = Health::new();
        health.record_server_error();
        health.check_server_errors(1, 0).unwrap();
        assert!(health.eject(1_000, || ()));
        assert!(!health.record_server_error() && !health.is_confirmed_outlier(), "a request that was in flight");
        assert_eq!(health.admit(1_000), Availability::Probe);
        assert!(!health.record_server_error() && health.is_confirmed_outlier(), "the probe");
        assert!(health.record_response(false));
    }
}
