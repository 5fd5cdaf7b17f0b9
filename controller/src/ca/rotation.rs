//! When one authority follows another, without a moment at which either end distrusts a certificate in use.
//!
//! A new authority is *announced* first: it is in the bundle, and signs nothing. When every agent has renewed its certificate since, and
//! got the new bundle with it, it is *promoted*: it signs. When every certificate of the old one has ended, that one is *dropped*.
//! Each step follows from what the Secret holds and from the time of day, so a step that was missed is made later. A replica that does not
//! see the steps stops signing before they matter.

use std::time::{Duration, SystemTime};

use pki::Validity;

/// How long things are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetimes {
    /// Of a new authority.
    pub ca: Duration,
    /// Of an agent's certificate. Agents renew at half of it.
    pub certificate: Duration,
}

/// What the Secret holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RotationState {
    /// The authority that signs.
    pub signer: Validity,
    /// The one that is announced, if there is one.
    pub next: Option<Validity>,
    /// Whether others are trusted, which sign no more.
    pub has_old: bool,
    /// Since when the signer signs; unknown for one that was never promoted.
    pub signs_since: Option<SystemTime>,
}

/// What to do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing.
    Keep,
    /// Make a new authority and trust it.
    Announce,
    /// Let the announced one sign.
    Promote,
    /// Trust the old ones no more.
    Drop,
}

/// The step that is due.
pub fn plan(now: SystemTime, rotation_state: &RotationState, lifetimes: Lifetimes) -> Step {
    // A clock that was set back makes everything younger, and nothing due.
    let since = |at: SystemTime| now.duration_since(at).unwrap_or_default();
    if let Some(next) = rotation_state.next {
        // Made by a clock that was far ahead: whoever waits for that day may see the signer end. A better one is announced beside it.
        if next.signed_at.duration_since(now).is_ok_and(|ahead| ahead > lifetimes.certificate) {
            return Step::Announce;
        }
        return if since(next.signed_at) >= lifetimes.certificate { Step::Promote } else { Step::Keep };
    }
    if rotation_state.has_old {
        // Without a record of when it began to sign, that is counted from when it was made, which was a whole lifetime earlier.
        let signs_since = rotation_state.signs_since.unwrap_or(rotation_state.signer.signed_at + lifetimes.ca / 2);
        if since(signs_since) >= lifetimes.certificate {
            return Step::Drop;
        }
    }
    // Whatever stands in the way of a drop is in the way of nothing else: trust only grows by this.
    let life = rotation_state.signer.not_after.duration_since(rotation_state.signer.signed_at).unwrap_or_default();
    if since(rotation_state.signer.signed_at) >= life / 2 { Step::Announce } else { Step::Keep }
}

/// The least time for which a replica signs without a look at the Secret, which it looks at every 5 s.
const MIN_SIGNING_WINDOW: Duration = Duration::from_secs(10);

/// Whether a replica may sign that saw then what the Secret holds. Others may have made a step since: a certificate that is signed
/// regardless has to be renewed before the next step, which comes a certificate's lifetime later. That allows a half, and an agent may be late.
pub fn may_sign(now: SystemTime, last_sync: SystemTime, lifetimes: Lifetimes) -> bool {
    let since = now.duration_since(last_sync).unwrap_or_else(|back| back.duration());
    since <= (lifetimes.certificate / 4).max(MIN_SIGNING_WINDOW)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const LIFETIMES: Lifetimes = Lifetimes { ca: Duration::from_secs(10_000), certificate: Duration::from_secs(1_000) };

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000 + seconds)
    }

    fn made(seconds: u64) -> Validity {
        Validity { signed_at: at(seconds), not_after: at(seconds) + LIFETIMES.ca }
    }

    #[test]
    fn rotation_starts_at_half_life_and_each_step_takes_a_certificate_lifetime() {
        let alone = RotationState { signer: made(0), next: None, has_old: false, signs_since: None };
        assert_eq!(plan(at(4_999), &alone, LIFETIMES), Step::Keep);
        assert_eq!(plan(at(5_000), &alone, LIFETIMES), Step::Announce);
        let announced = RotationState { next: Some(made(5_000)), ..alone };
        assert_eq!(plan(at(5_999), &announced, LIFETIMES), Step::Keep);
        assert_eq!(plan(at(6_000), &announced, LIFETIMES), Step::Promote);
        let promoted = RotationState { signer: made(5_000), next: None, has_old: true, signs_since: Some(at(7_000)) };
        assert_eq!(plan(at(7_999), &promoted, LIFETIMES), Step::Keep);
        assert_eq!(plan(at(8_000), &promoted, LIFETIMES), Step::Drop);
        assert_eq!(plan(at(0), &promoted, LIFETIMES), Step::Keep, "a clock that was set back");
    }

    #[test]
    fn wrong_timestamps_do_not_block_rotation() {
        let (far, short) = (1_000_000, Validity { signed_at: at(0), not_after: at(4_000) });
        let alone = RotationState { signer: made(0), next: None, has_old: false, signs_since: None };
        // Signs since a day that is yet to come; made for less time than we would, beside one that was put there by hand.
        let ahead = RotationState { has_old: true, signs_since: Some(at(far)), ..alone };
        assert_eq!(plan(at(4_999), &ahead, LIFETIMES), Step::Keep);
        assert_eq!(plan(at(5_000), &ahead, LIFETIMES), Step::Announce);
        let by_hand = RotationState { signer: short, has_old: true, ..alone };
        assert_eq!(plan(at(1_999), &by_hand, LIFETIMES), Step::Keep);
        assert_eq!(plan(at(2_000), &by_hand, LIFETIMES), Step::Announce);
        // Announced by a clock that was ahead: a little is waited for, more is not.
        let announced = |seconds| RotationState { next: Some(made(seconds)), ..alone };
        assert_eq!(plan(at(5_000), &announced(6_000), LIFETIMES), Step::Keep);
        assert_eq!(plan(at(5_000), &announced(far), LIFETIMES), Step::Announce);
    }

    /// A certificate of an agent, with whom it was told to trust, and since when it has both.
    #[derive(Debug)]
    struct Leaf {
        signer: u64,
        bundle: Vec<u64>,
        enrolled: u64,
    }

    /// What a replica knows of the Secret, the signer first, and since when nothing newer.
    #[derive(Debug)]
    struct Replica {
        bundle: Vec<u64>,
        last_sync: u64,
    }

    impl Replica {
        fn signs(&self, now: u64) -> bool {
            may_sign(at(now), at(self.last_sync), LIFETIMES)
        }
    }

    proptest! {
        /// Whenever the leader looks, whoever is cut off from the Secret and for however long, and wherever agents renew, at half life at the
        /// latest: each end trusts what the other one shows.
        #[test]
        fn at_no_moment_does_an_end_distrust_the_other(
            looks in prop::collection::vec((1..900u64, 0..4usize), 50..300), agents in 1..8u64,
        ) {
            let (mut bundle, mut next, mut signs_since, mut now) = (vec![0], None, None, 0);
            let mut replicas: Vec<Replica> = (0..3).map(|_| Replica { bundle: vec![0], last_sync: 0 }).collect();
            let mut leaves: Vec<Leaf> =
                (0..agents).map(|n| Leaf { signer: 0, bundle: vec![0], enrolled: n * 60 }).collect();
            let mut rotations = 0;
            for (look, cut_off) in looks {
                let until = now + look;
                // What happens between two looks: replicas read, and each agent renews when its time has come.
                while now < until {
                    now += 5;
                    for (_, replica) in replicas.iter_mut().enumerate().filter(|(number, _)| *number != cut_off) {
                        replica.bundle.clone_from(&bundle);
                        replica.last_sync = now;
                    }
                    let signing: Vec<_> = replicas.iter().filter(|replica| replica.signs(now)).collect();
                    for leaf in leaves.iter_mut().filter(|leaf| now >= leaf.enrolled + 500) {
                        let at = signing[now as usize % signing.len()];
                        *leaf = Leaf { signer: at.bundle[0], bundle: at.bundle.clone(), enrolled: now };
                    }
                    for leaf in &leaves {
                        for replica in &signing {
                            let (signer, shown) = (leaf.signer, replica.bundle[0]);
                            prop_assert!(replica.bundle.contains(&signer), "{replica:?} distrusts {leaf:?} at {now}");
                            prop_assert!(leaf.bundle.contains(&shown), "{leaf:?} distrusts {replica:?} at {now}");
                        }
                    }
                }
                let rotation_state = RotationState {
                    signer: made(bundle[0]), next: next.map(made), has_old: bundle.len() > 1 && next.is_none(), signs_since,
                };
                match plan(at(now), &rotation_state, LIFETIMES) {
                    Step::Keep => {}
                    Step::Announce => {
                        bundle.push(now);
                        next = Some(now);
                    }
                    Step::Promote => {
                        bundle.rotate_right(1);
                        (next, signs_since) = (None, Some(at(now)));
                        rotations += 1;
                    }
                    Step::Drop => bundle.truncate(1),
                }
                prop_assert!(now < bundle[0] + 10_000, "the CA expired");
            }
            prop_assert!(rotations > 0 || now < 7_000, "no rotation within {now} s");
        }
    }
}
