//! Decides when the pipeline thread has work without any input.

use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;

use super::Worker;

/// The clock of the deletion guard and the safeguards, which count milliseconds since the worker was created.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    pub(super) started: Instant,
}

impl Clock {
    pub(super) fn start() -> Clock {
        Clock { started: Instant::now() }
    }

    pub(super) fn now_ms(self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn instant(self, ms: u64) -> Instant {
        self.started + Duration::from_millis(ms)
    }
}

impl Worker {
    /// Returns when the loop must run next, or `None` if it can wait for input.
    pub(super) fn wake_at(&self) -> Option<Instant> {
        if !self.pending.backlog.is_idle() {
            return Some(Instant::now());
        }

        let source_step = self.source.wake_at();
        let second_list = self.guard.list_again_at().map(|ms| self.clock.instant(ms));
        let quarantine_retry = self.translator.quarantine.retry_at();
        [source_step, second_list, quarantine_retry, self.publish_at()].into_iter().flatten().min()
    }

    pub(super) fn is_publication_due(&self) -> bool {
        self.publish_at().is_some_and(|at| at <= Instant::now())
    }

    /// Returns when to publish even without changes, for a rollout, a kept class or something that expires.
    fn publish_at(&self) -> Option<Instant> {
        if !self.has_published {
            return None;
        }

        let step = self.safeguards.next_step_ms().map(|ms| self.clock.instant(ms));
        let expiry = self.next_expiry_in().and_then(|left| Instant::now().checked_add(left));
        step.into_iter().chain(expiry).min()
    }

    pub(super) fn has_expired_state(&self) -> bool {
        self.next_expiry_in() == Some(Duration::ZERO)
    }

    /// Returns the time until a kept certificate expires or the reservation of a host ends.
    fn next_expiry_in(&self) -> Option<Duration> {
        // A certificate is still valid during its last second (RFC 5280, section 4.1.2.5).
        let certificate = self.translator.cluster().kept_certificates.valid_until().map(|last| last + 1);
        let reservation = self.translator.engine().next_reservation_end().map(i64::from);
        let seconds = certificate.into_iter().chain(reservation).min()? - Timestamp::now().as_second();
        Some(Duration::from_secs(seconds.try_into().unwrap_or(0)))
    }
}
