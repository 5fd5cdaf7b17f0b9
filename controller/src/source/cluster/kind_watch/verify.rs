//! Proof that nothing was missed: a comparison with a list of uids and versions, beside the watch.

use super::super::cache::{ObjectVersion, Watched};
use super::super::comparison::Comparison;
use super::super::failure::{Failure, FailureKind};
use super::super::types::{Moment, Output, RequestId};
use super::super::version::Version;
use super::{KindWatch, Phase};

/// A comparison that is under way.
#[derive(Debug)]
pub(super) struct Verification {
    /// What it answers.
    pub(super) ticket: u64,
    pub(super) comparison: Comparison,
    /// The page that is wanted; none while none is.
    pub(super) page: Option<(RequestId, Option<String>)>,
    /// When the list is tried again.
    pub(super) retry_at_ms: Option<u64>,
    /// When everything is listed anew.
    pub(super) deadline_ms: Option<u64>,
    pub(super) failures: u32,
}

impl<T: Watched> KindWatch<T> {
    /// Asks for proof that everything that the API server has now has come out. Tickets grow.
    pub fn verify(&mut self, moment: Moment, ticket: u64) {
        self.requested_ticket = self.requested_ticket.max(ticket);
        self.serve_tickets(moment);
    }

    /// Does what a ticket wants that is not answered.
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
        // The end of a list answers it, or comes here again.
        if self.is_watching() {
            self.begin_verification();
        }
    }

    pub(super) fn begin_verification(&mut self) {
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

    /// A page of uids and versions came.
    pub fn verification_page(
        &mut self,
        moment: Moment,
        versions: Vec<ObjectVersion>,
        version: Version,
        continue_token: Option<String>,
    ) {
        let Some(verification) = &mut self.verification else { return };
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

    /// A page of uids and versions failed.
    pub fn verification_failed(&mut self, moment: Moment, failure: &Failure) {
        let Some(verification) = &mut self.verification else { return };
        if failure.class == FailureKind::NotServed {
            return self.list(moment);
        }
        let grown = self.timing.initial_backoff_ms.saturating_mul(1 << verification.failures.min(20));
        let wait = moment.jittered(grown.min(self.timing.max_backoff_ms)).max(failure.retry_after_ms);
        verification.failures = verification.failures.saturating_add(1);
        verification.page = None;
        verification.comparison = Comparison::default();
        verification.retry_at_ms = Some(moment.now_ms.saturating_add(wait));
    }

    /// Ends a comparison that agrees.
    pub(super) fn finish_verification(&mut self, moment: Moment) {
        if let Some(verification) = self.verification.take_if(|verification| verification.comparison.agrees()) {
            self.counts.verifications += 1;
            // Watches that end soon get no bookmarks, which say it otherwise.
            self.cache.raise_floor(verification.comparison.version());
            self.verify_at_ms = moment.now_ms.saturating_add(moment.jittered(self.timing.verify_interval_ms));
            self.outputs.push(Output::Listed { changes: Vec::new(), objects: self.cache.len(), missing: false });
            self.complete_ticket(verification.ticket);
        }
    }
}
