//! Makes a leader that cannot publish yield the Lease, because another replica may be able to (ADR 0013).

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};

use super::election::ElectionState;
use crate::report::StatusView;
use crate::tick;

/// How long a leader may take to complete its initial sync, or to verify its cache.
const LIMIT: Duration = Duration::from_secs(15);
const MAX_LIMIT: Duration = Duration::from_secs(120);

/// What the holder of the Lease is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Syncing,
    /// The deletion guard has paused the initial sync.
    Paused,
    Verifying,
    Publishing,
}

/// Decides when to step down.
#[derive(Debug, Default)]
struct Deadline {
    waited: Duration,
    has_yielded_while_paused: bool,
    failed_verifications: u32,
}

impl Deadline {
    /// Counts one check and returns whether to step down. `progress` is `None` without the Lease.
    fn check(&mut self, progress: Option<Progress>) -> bool {
        let limit = match progress {
            None => {
                self.waited = Duration::ZERO;
                return false;
            }
            Some(Progress::Publishing) => {
                *self = Deadline::default();
                return false;
            }
            // If the Lease comes back, no replica can publish, and `scalwsctl confirm` must be able to find a leader.
            Some(Progress::Paused) if !self.has_yielded_while_paused => Duration::ZERO,
            Some(Progress::Paused | Progress::Syncing) => LIMIT,
            // Each term starts the verification again, so a fixed limit could keep a slow one from ever completing.
            Some(Progress::Verifying) => MAX_LIMIT.min(LIMIT * 2u32.pow(self.failed_verifications.min(8))),
        };
        // Time is counted in checks, so that a suspended process does not lose any.
        self.waited += tick::INTERVAL;
        if self.waited < limit {
            return false;
        }
        self.waited = Duration::ZERO;
        self.has_yielded_while_paused |= progress == Some(Progress::Paused);
        self.failed_verifications += u32::from(progress == Some(Progress::Verifying));
        true
    }
}

/// Notifies `step_down` whenever this replica has held the Lease for too long without publishing. Never returns.
pub(crate) async fn step_down_unless_publishing(
    state: watch::Receiver<ElectionState>,
    StatusView { report, fleets }: StatusView,
    step_down: Arc<Notify>,
) {
    let mut deadline = Deadline::default();
    loop {
        tick::next().await;
        let holds_lease = matches!(*state.borrow(), ElectionState::Leading { .. });
        let progress = holds_lease.then(|| {
            report.read(|report| match fleets.is_published() {
                false if report.objects().paused().is_some() => Progress::Paused,
                false => Progress::Syncing,
                true if report.leads() => Progress::Publishing,
                true => Progress::Verifying,
            })
        });
        if deadline.check(progress) {
            tracing::warn!(?progress, repeats = true, "this replica cannot publish; stepping down as leader");
            step_down.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the whole seconds until the replica steps down, if it does within an hour.
    fn seconds(deadline: &mut Deadline, progress: Option<Progress>) -> Option<u64> {
        (1..4_800).find(|_| deadline.check(progress)).map(|checks| (tick::INTERVAL * checks).as_secs())
    }

    #[test]
    fn only_a_leader_that_does_not_publish_steps_down() {
        for (progress, expected) in [
            (None, [None; 5]),
            (Some(Progress::Publishing), [None; 5]),
            (Some(Progress::Syncing), [15; 5].map(Some)),
            (Some(Progress::Paused), [0, 15, 15, 15, 15].map(Some)),
            (Some(Progress::Verifying), [15, 30, 60, 120, 120].map(Some)),
        ] {
            let mut deadline = Deadline::default();
            assert_eq!([(); 5].map(|()| seconds(&mut deadline, progress)), expected, "{progress:?}");
            deadline.check(Some(Progress::Publishing));
            assert_eq!(seconds(&mut deadline, progress), expected[0], "publishing resets the limits");
        }
    }
}
