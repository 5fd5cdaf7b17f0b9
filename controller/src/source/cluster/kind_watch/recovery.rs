//! Decides how to continue after a list or a watch has failed.

use super::super::cache::Watched;
use super::super::failure::{Failure, FailureKind};
use super::super::types::Moment;
use super::{KindWatch, ListOutcome, Phase, Resume, Streaming, has_lasted};
use crate::source::version::Version;

/// Consecutive watch errors that cause a relist. The server may not know the resourceVersion, as after a restore.
const MAX_REFUSALS: u32 = 3;

impl<T: Watched> KindWatch<T> {
    /// Handles a failed list or watch.
    pub fn failed(&mut self, moment: Moment, failure: Failure) {
        *self.counts.restarts.entry(failure.class.as_str()).or_default() += 1;
        match failure.class {
            FailureKind::Unreachable => self.unreachable = true,
            _ => self.mark_reachable(),
        }

        match self.phase {
            Phase::Listing { streaming } => self.list_failed(moment, failure, streaming),
            Phase::Watching { since_ms, .. } => {
                if has_lasted(since_ms, moment) {
                    self.reset_backoff();
                }
                self.watch_failed(moment, failure);
            }
            Phase::Waiting { .. } => {}
        }
        self.serve_tickets(moment);
    }

    fn list_failed(&mut self, moment: Moment, failure: Failure, streaming: bool) {
        // Discards the objects that the list has delivered so far.
        self.cache.begin_list();

        match failure.class {
            // Fall back to the next API version.
            FailureKind::NotServed if self.served + 1 < self.kind.versions.len() => {
                self.served += 1;
                return self.list(moment);
            }
            FailureKind::NotServed => {
                self.served = 0;
                if self.kind.is_optional() {
                    return self.absent(moment);
                }
            }
            // The server rejects the request itself, so fall back to pages.
            FailureKind::Refused(400 | 405 | 406 | 415 | 422) if streaming => {
                self.streaming = Streaming::Never;
                return self.list(moment);
            }
            FailureKind::Refused(_) | FailureKind::Broken | FailureKind::TimedOut if streaming => {
                self.streaming = Streaming::NotNow
            }
            _ => {}
        }

        let retry_after_ms = failure.retry_after_ms;
        self.last_error = Some(failure);
        self.wait(moment, Resume::List, retry_after_ms);
    }

    fn watch_failed(&mut self, moment: Moment, failure: Failure) {
        match failure.class {
            FailureKind::Refused(_) => self.refusals += 1,
            _ => self.refusals = 0,
        }
        if failure.class == FailureKind::NotServed {
            self.served = 0;
        }

        let then = match failure.class {
            FailureKind::Expired | FailureKind::NotServed => Resume::List,
            _ if self.refusals >= MAX_REFUSALS => Resume::List,
            _ => Resume::Watch,
        };
        let retry_after_ms = failure.retry_after_ms;

        // Relist at once, but only once, to avoid a busy loop when lists are already too old to watch from.
        if then == Resume::List && retry_after_ms == 0 && !self.relisted {
            self.relisted = true;
            return self.list(moment);
        }

        self.last_error = Some(failure);
        self.wait(moment, then, retry_after_ms);
    }

    /// Treats a kind that is not served in any version as empty.
    fn absent(&mut self, moment: Moment) {
        self.failures = 0;

        // Finding the kind absent again produces no output, unless a ticket waits for it.
        let has_ticket = self.list_ticket > self.synced_ticket;
        if !self.listed || !self.cache.is_empty() || has_ticket {
            let changes = self.cache.end_list(&Version::default());
            self.emit_list(moment, changes, ListOutcome::NotServed);
        }

        self.last_error = None;
        self.wanted = None;
        let until_ms = moment.now_ms.saturating_add(moment.jittered(self.timing.absent_retry_ms));
        self.phase = Phase::Waiting { until_ms, then: Resume::List, absent: true };
    }
}
