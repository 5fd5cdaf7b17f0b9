//! Detects missed events by comparing the cache with a metadata-only list while the watch runs.

use super::super::cache::{ObjectVersion, Watched};
use super::super::comparison::Comparison;
use super::super::failure::{Failure, FailureKind};
use super::super::types::{Moment, Output, RequestId};
use super::{KindWatch, Phase};
use crate::source::version::Version;

/// A verification in progress.
#[derive(Debug)]
pub(super) struct Verification {
    /// The ticket that it completes.
    pub(super) ticket: u64,
    pub(super) comparison: Comparison,
    /// The page request that should be in flight.
    pub(super) page: Option<(RequestId, Option<String>)>,
    pub(super) retry_at_ms: Option<u64>,
    /// When to relist if differences remain.
    pub(super) deadline_ms: Option<u64>,
    pub(super) failures: u32,
}

impl<T: Watched> KindWatch<T> {
    /// Requests an [`Output::Synced`] once the cache has caught up with the server's current state. Tickets must
    /// increase.
    pub fn verify(&mut self, moment: Moment, ticket: u64) {
        self.requested_ticket = self.requested_ticket.max(ticket);
        self.serve_tickets(moment);
    }

    /// Starts the work for an outstanding ticket.
    pub(super) fn serve_tickets(&mut self, moment: Moment) {
        if self.requested_ticket <= self.synced_ticket || self.verification.is_some() {
            return;
        }

        if let Phase::Waiting { then, .. } = self.phase
            && self.expedited_ticket < self.requested_ticket
        {
            self.expedited_ticket = self.requested_ticket;
            self.resume(moment, then);
        }

        // A list in progress either completes the ticket or calls this again.
        if self.is_watching() {
            self.begin_verification();
        }
    }

    /// Runs the timers of the verification in progress, or starts the periodic one if it is due.
    pub(super) fn tick_verification(&mut self, moment: Moment) {
        let Some(verification) = &mut self.verification else {
            if self.is_watching() && self.verify_at_ms <= moment.now_ms {
                // A metadata list cannot supply the objects that the cache has ignored.
                if self.cache.needs_list() { self.list(moment) } else { self.begin_verification() }
            }
            return;
        };

        let is_due = |at: Option<u64>| at.is_some_and(|at| at <= moment.now_ms);
        if is_due(verification.deadline_ms) {
            *self.counts.restarts.entry("differs").or_default() += 1;
            self.list(moment);
        } else if is_due(verification.retry_at_ms) {
            self.last_id += 1;
            verification.retry_at_ms = None;
            verification.page = Some((self.last_id, None));
        }
    }

    fn begin_verification(&mut self) {
        self.last_id += 1;
        self.verification = Some(Verification {
            ticket: self.requested_ticket,
            comparison: Comparison::default(),
            page: Some((self.last_id, None)),
            retry_at_ms: None,
            deadline_ms: None,
            failures: 0,
        });
    }

    /// Handles a page of the metadata list.
    pub fn verification_page(
        &mut self,
        moment: Moment,
        mut versions: Vec<ObjectVersion>,
        version: Version,
        continue_token: Option<String>,
    ) {
        let Some(verification) = &mut self.verification else { return };
        versions.retain(|listed| !self.cache.may_ignore(&listed.key));
        verification.comparison.page(versions, version);

        if continue_token.is_some() {
            self.last_id += 1;
            verification.page = Some((self.last_id, continue_token));
            return;
        }

        verification.page = None;
        verification.comparison.complete(&self.cache);
        verification.deadline_ms = Some(moment.now_ms.saturating_add(self.timing.mismatch_grace_ms));
        self.finish_verification(moment);
        self.serve_tickets(moment);
    }

    /// Handles a failure of the metadata list.
    pub fn verification_failed(&mut self, moment: Moment, failure: &Failure) {
        let Some(verification) = &mut self.verification else { return };
        // RBAC does not end an established watch, so only a new list reports the 403.
        if matches!(failure.class, FailureKind::NotServed | FailureKind::Forbidden) {
            return self.list(moment);
        }

        let grown = self.timing.initial_backoff_ms.saturating_mul(1 << verification.failures.min(20));
        let wait = moment.jittered(grown.min(self.timing.max_backoff_ms)).max(failure.retry_after_ms);

        verification.failures = verification.failures.saturating_add(1);
        verification.page = None;
        verification.comparison = Comparison::default();
        verification.retry_at_ms = Some(moment.now_ms.saturating_add(wait));
    }

    /// Completes the verification if no differences remain.
    pub(super) fn finish_verification(&mut self, moment: Moment) {
        if let Some(verification) = self.verification.take_if(|verification| verification.comparison.agrees()) {
            self.counts.verifications += 1;
            // Short watches get no bookmarks, so tombstones are pruned here.
            self.cache.raise_floor(verification.comparison.version());
            self.verify_at_ms = moment.now_ms.saturating_add(moment.jittered(self.timing.verify_interval_ms));
            self.outputs.push(Output::Listed { changes: Vec::new(), objects: self.cache.len(), missing: false });
            self.complete_ticket(verification.ticket);
        }
    }
}
