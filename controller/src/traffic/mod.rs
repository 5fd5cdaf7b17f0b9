//! Collects the traffic views from the proxies and merges them (ADR 0032).
//!
//! | module | subject |
//! |---|---|
//! | `scope` | which requests an object has, and which fleets serve them |
//! | `callers` | what callers currently want, and the limits on that |
//! | `round` | the query that each fleet gets in one second, and who has responded |
//! | `view` | what a report may add to one view |
//! | `inbox` | the reports that wait to be merged |
//! | `merge` | the sums of reports |
//! | `pods` | the names of backend pods |
//! | `watch` | the recent frames of a watch, and their readers |
//!
//! One thread runs the rounds, so that no runtime parses a report. `admin/restrict/traffic.rs` decides who sees what.

mod callers;
mod inbox;
pub(crate) mod merge;
mod pods;
mod round;
pub(crate) mod scope;
mod view;
mod watch;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use traffic_views::{Scope, Subject};

use crate::report::{Report, StatusView};
use callers::Callers;
pub(crate) use callers::{Account, Collected, Refusal};
pub(crate) use inbox::Delivery;
use inbox::Inbox;
use round::Round;
pub(crate) use watch::Subscription;

/// The time from one query of a fleet to the next.
const ROUND: Duration = Duration::from_secs(1);
/// How long a view waits for the proxies. With the wait for the next round, a caller has its response within 2 s.
const REPORT_TIMEOUT: Duration = Duration::from_millis(800);
/// Merging a report takes less. More time means that the thread was preempted, which was a pause already.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// Connects the callers of the status API and the sessions to the thread that collects.
#[derive(Debug, Default)]
pub struct Traffic {
    callers: Mutex<Callers>,
    has_callers: Condvar,
    inbox: Inbox,
}

impl Traffic {
    /// Waits for the recent failures of `scope`, or for the objects that fail most if there is no scope.
    pub(crate) async fn failures(&self, account: Account, scope: Option<Scope>) -> Result<Arc<Collected>, Refusal> {
        let mut reply = self.callers.lock().ask(account, scope)?;
        self.has_callers.notify_one();

        let collected = reply.wait_for(Option::is_some).await.ok().and_then(|collected| collected.clone());
        collected.ok_or(Refusal::NotLeading)
    }

    /// Starts or joins a watch. The stream continues `after` a cursor if it can.
    pub(crate) fn watch(
        &self,
        account: Account,
        scope: Scope,
        subject: Subject,
        after: Option<&str>,
    ) -> Result<Subscription, Refusal> {
        let subscription = self.callers.lock().subscribe(account, scope, subject, after)?;
        self.has_callers.notify_one();
        Ok(subscription)
    }

    /// Queues the report of an agent, without reading it.
    pub(crate) fn receive(&self, delivery: Delivery) {
        self.inbox.push(delivery);
    }

    /// Runs a round every second while there are callers, and blocks without a timer while there are none.
    pub(crate) fn run(&self, status: &StatusView) -> Infallible {
        loop {
            self.has_callers.wait_while(&mut self.callers.lock(), |callers| callers.is_empty());
            if !status.report.read(Report::leads) {
                // This ends the streams and fails the requests, so that their clients look for the new leader.
                *self.callers.lock() = Callers::default();
                continue;
            }

            let started = Instant::now();
            let demands = self.callers.lock().take_demands(started);
            let mut round = Round::start(status, demands);
            self.merge_until(&mut round, started + REPORT_TIMEOUT);
            round.stop_waiting();
            self.merge_until(&mut round, started + ROUND);
            round.finish(&self.inbox.finish_round());
        }
    }

    fn merge_until(&self, round: &mut Round<'_>, deadline: Instant) {
        while let Some(delivery) = self.inbox.pop(deadline) {
            let started = Instant::now();
            round.merge(&delivery);
            self.inbox.charge(&delivery, started.elapsed());
            // Reports get at most half a core, so that pushes do not wait for them on a small machine.
            std::thread::sleep(started.elapsed().min(PAUSE_MAX));
        }
    }
}

#[cfg(test)]
mod tests;
