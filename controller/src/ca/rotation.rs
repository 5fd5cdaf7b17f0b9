//! Schedules CA rotation so that every certificate in use stays trusted.
//!
//! A new CA is first *announced*: it joins the bundle but does not sign. Once every agent has renewed and received that
//! bundle, it is *promoted* to signer. The old CA is *dropped* when its last certificate has expired. Each step depends
//! only on the Secret and the wall clock, so a missed step runs later. A replica that cannot read the Secret stops
//! signing in time.

use std::time::{Duration, SystemTime};

use pki::Validity;

/// The validity periods of certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetimes {
    /// The validity of a generated CA.
    pub ca: Duration,
    /// The validity of an agent certificate. Agents renew after half of it.
    pub certificate: Duration,
}

/// The progress of rotation, as stored in the Secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RotationState {
    /// The signing CA.
    pub signer: Validity,
    /// The announced CA, if any.
    pub next: Option<Validity>,
    /// Whether the bundle contains retired CAs.
    pub has_old: bool,
    /// When the signer was promoted, if it ever was.
    pub signs_since: Option<SystemTime>,
}

/// A rotation step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Change nothing.
    Keep,
    /// Generate a CA and add it to the bundle.
    Announce,
    /// Sign with the announced CA.
    Promote,
    /// Remove the retired CAs from the bundle.
    Drop,
}

/// Returns the step that is due at `now`.
pub fn plan(now: SystemTime, state: &RotationState, lifetimes: Lifetimes) -> Step {
    // After the clock is set back, ages are zero and no step is due.
    let since = |at: SystemTime| now.duration_since(at).unwrap_or_default();
    if let Some(next) = state.next {
        // It was generated under a clock far ahead. The signer could expire before that date, so announce another CA.
        if next.signed_at.duration_since(now).is_ok_and(|ahead| ahead > lifetimes.certificate) {
            return Step::Announce;
        }
        return if since(next.signed_at) >= lifetimes.certificate { Step::Promote } else { Step::Keep };
    }
    if state.has_old {
        // Without a recorded promotion, assume the latest plausible one.
        let signs_since = state.signs_since.unwrap_or(state.signer.signed_at + lifetimes.ca / 2);
        if since(signs_since) >= lifetimes.certificate {
            return Step::Drop;
        }
    }
    // A pending drop does not block an announcement, which only adds to the bundle.
    let life = state.signer.not_after.duration_since(state.signer.signed_at).unwrap_or_default();
    if since(state.signer.signed_at) >= life / 2 { Step::Announce } else { Step::Keep }
}

/// Two poll intervals of the Secret.
const MIN_SIGNING_WINDOW: Duration = Duration::from_secs(10);

/// Returns whether a replica that read the Secret at `last_sync` may still sign. If it missed a step, its certificates
/// must be renewed before the next one, a certificate lifetime later. Agents renew at half life, so a quarter leaves a
/// margin.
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
        // A promotion time in the future, then a short-lived signer beside a manually added CA.
        let ahead = RotationState { has_old: true, signs_since: Some(at(far)), ..alone };
        assert_eq!(plan(at(4_999), &ahead, LIFETIMES), Step::Keep);
        assert_eq!(plan(at(5_000), &ahead, LIFETIMES), Step::Announce);
        let by_hand = RotationState { signer: short, has_old: true, ..alone };
        assert_eq!(plan(at(1_999), &by_hand, LIFETIMES), Step::Keep);
        assert_eq!(plan(at(2_000), &by_hand, LIFETIMES), Step::Announce);
        // A small clock skew is tolerated, a large one is not.
        let announced = |seconds| RotationState { next: Some(made(seconds)), ..alone };
        assert_eq!(plan(at(5_000), &announced(6_000), LIFETIMES), Step::Keep);
        assert_eq!(plan(at(5_000), &announced(far), LIFETIMES), Step::Announce);
    }

    /// An agent's certificate and CA bundle.
    #[derive(Debug)]
    struct Leaf {
        signer: u64,
        bundle: Vec<u64>,
        enrolled: u64,
    }

    /// A replica's cached bundle, signer first.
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
        #![proptest_config(ProptestConfig::with_cases(testkit::scaled(24, 256)))]

        /// Agents and signing replicas always trust each other, for any leader timing, partition and choice of replica.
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
                // Between leader polls, replicas read the Secret and agents renew.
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
                let state = RotationState {
                    signer: made(bundle[0]), next: next.map(made), has_old: bundle.len() > 1 && next.is_none(), signs_since,
                };
                match plan(at(now), &state, LIFETIMES) {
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
