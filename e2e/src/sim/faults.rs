//! Each fault has a rate `n`: it occurs with probability `1 / n`, or never if `n` is 0.

use std::collections::VecDeque;

use testkit::Rng;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Faults {
    /// A message is dropped.
    pub(crate) lose: u64,
    /// A message is duplicated.
    pub(crate) double: u64,
    /// A message overtakes the one before it.
    pub(crate) swap: u64,
    /// A stream is closed.
    pub(crate) cut: u64,
    /// A stream silently drops all messages.
    pub(crate) dead_link: u64,
    /// An agent stops reading for a while.
    pub(crate) slow: u64,
    /// An agent dies before an effect.
    pub(crate) die_at_effect: u64,
    /// A proxy dies.
    pub(crate) proxy: u64,
    /// A watch expires and the next list is incomplete.
    pub(crate) list: u64,
    /// A watch of a controller breaks.
    pub(crate) watch: u64,
    /// A controller dies.
    pub(crate) kill: u64,
    /// A controller stops for a while.
    pub(crate) pause: u64,
    /// A controller releases the Lease and exits.
    pub(crate) release: u64,
    /// A leader steps down.
    pub(crate) step_down: u64,
    /// A follower notices that the holder of the Lease has exited.
    pub(crate) exit_noticed: u64,
    /// A follower has evidence against a holder that is still running.
    pub(crate) wrong_evidence: u64,
    /// A controller's clock drifts or jumps.
    pub(crate) clock: u64,
    /// The Lease is out of reach of one controller for a while.
    pub(crate) unreachable: u64,
    /// A Lease request or response is dropped.
    pub(crate) lose_api: u64,
    /// A Lease request or response is delayed.
    pub(crate) slow_api: u64,
    /// A foreign holder takes the Lease.
    pub(crate) foreign_holder: u64,
    /// An unrelated write bumps the Lease's resource version.
    pub(crate) annotate: u64,
    /// The Lease is deleted, or restored from a copy.
    pub(crate) forget: u64,
    /// A volume is full for a while.
    pub(crate) full: u64,
    /// A reload takes very long. A member update does so 20 times as often.
    pub(crate) stuck: u64,
}

impl Faults {
    /// Picks random rates, and disables about a third of the faults.
    pub(crate) fn of(rng: &mut Rng) -> Faults {
        let mut rate = |often: u64| if rng.one_in(3) { 0 } else { often * (1 + rng.below(8)) };
        Faults {
            lose: rate(40),
            double: rate(40),
            swap: rate(40),
            cut: rate(40),
            dead_link: rate(150),
            slow: rate(100),
            die_at_effect: rate(60),
            proxy: rate(100),
            list: rate(60),
            watch: rate(60),
            kill: rate(80),
            pause: rate(80),
            release: rate(150),
            step_down: rate(150),
            clock: rate(40),
            unreachable: rate(100),
            lose_api: rate(8),
            slow_api: rate(8),
            foreign_holder: rate(300),
            annotate: rate(60),
            forget: rate(200),
            full: rate(150),
            stuck: rate(150),
            exit_noticed: rate(2),
            // Rarer, because it suspends the invariant of one leader at a time.
            wrong_evidence: rate(20) * u64::from(rng.one_in(2)),
        }
    }

    /// Enqueues a message, subject to loss, duplication and reordering.
    pub(crate) fn carry<T: Clone>(self, rng: &mut Rng, way: &mut VecDeque<T>, message: T) {
        if rng.one_in(self.lose) {
            return;
        }
        if rng.one_in(self.double) {
            way.push_back(message.clone());
        }
        way.push_back(message);
        if rng.one_in(self.swap) && way.len() > 1 {
            let last = way.len() - 1;
            way.swap(last, last - 1);
        }
    }
}
