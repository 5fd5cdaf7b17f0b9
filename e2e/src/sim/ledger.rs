//! The ledger records which controller acted in each epoch, and asserts the election invariants.

use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    acted: BTreeMap<u64, u64>,
    last: Option<u64>,
    /// A controller became leader while its updates were paused.
    pub(crate) blind: bool,
    /// Evidence against a holder that had exited.
    pub(crate) exits_noticed: u64,
    /// Evidence against a holder that was still running.
    pub(crate) wrong_evidence: u64,
    /// Changes of the acting leader.
    pub(crate) changes: u64,
    /// Promotions that had to wait for stale watch caches.
    pub(crate) held_back: u64,
    /// Reports of an agent that is ahead of its leader.
    pub(crate) overtaken: u64,
    /// Leaders that missed the renew deadline.
    pub(crate) unsure: u64,
    /// Turns in which two controllers considered themselves leader.
    pub(crate) overlaps: u64,
}

impl Ledger {
    /// Records a leader-only message. An epoch has one leader unless the epoch counter was reset (`forgot`).
    pub(crate) fn acts(&mut self, controller: u64, epoch: u64, forgot: bool) {
        let first = *self.acted.entry(epoch).or_insert(controller);
        assert!(first == controller || forgot, "controllers {first} and {controller} both act in epoch {epoch}");
        self.changes += u64::from(self.last.replace(controller).is_some_and(|last| last != controller));
    }

    /// Records the current leaders. There is at most one if clock drift is within bounds (`alike`) and no evidence
    /// was wrong.
    pub(crate) fn in_office(&mut self, leaders: &[u64], alike: bool, forgot: bool) {
        assert!(
            leaders.len() < 2 || !alike || forgot || self.wrong_evidence > 0,
            "controllers {leaders:?} lead at one time, and their clocks are alike"
        );
        self.overlaps += u64::from(leaders.len() > 1);
    }
}
