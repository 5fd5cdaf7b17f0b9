//! Tests candidate selection with single outcomes and with random sequences.

use proptest::prelude::*;

use super::*;

fn address(n: usize) -> Addresses {
    let host = format!("10.0.0.{n}");
    Addresses { enroll: format!("{host}:7400"), push: format!("{host}:7401"), host }
}

fn three() -> Candidates {
    let mut candidates = Candidates::default();
    candidates.replace((0..3).map(address).collect(), 0);
    candidates
}

/// Starts the next attempt when it is due, and returns its host and time.
fn next_attempt(candidates: &mut Candidates, now: u64) -> (String, u64) {
    let at = now.max(candidates.due());
    (candidates.next(at).unwrap().address.host, at)
}

fn not_leader(to: &str, retry_ms: u64) -> Outcome {
    Outcome::NotLeader { leader_address: Some(to.to_owned()).filter(|to| !to.is_empty()), retry_ms }
}

#[test]
fn a_hint_is_followed_at_once_and_only_to_a_candidate() {
    for hint in ["10.0.0.2:9", "10.0.0.2", "[::ffff:1]:2", "10.0.0.9:7401", "", "10.0.0.0:1", ":", "10.0.0.2:7401"] {
        let mut candidates = three();
        assert_eq!(next_attempt(&mut candidates, 0).0, "10.0.0.0");
        candidates.ended(10, 7, false, &not_leader(hint, 500));
        let (next, at) = next_attempt(&mut candidates, 10);
        if hint.starts_with("10.0.0.2") {
            assert_eq!(next, "10.0.0.2", "{hint}");
            assert!(at <= 10 + JITTER_MS, "{hint}: after {at} ms");
        } else {
            assert_eq!(next, "10.0.0.1", "{hint}: the next one in turn");
            assert!(at >= 510, "{hint}: it did not wait as asked, {at} ms");
        }
    }
}

#[test]
fn a_hint_matches_a_configured_host_name() {
    let mut candidates = Candidates::default();
    let named = Addresses { host: "controller-1.example".to_owned(), ..address(1) };
    candidates.replace(vec![address(0), address(2), named], 0);
    next_attempt(&mut candidates, 0);
    candidates.ended(0, 0, false, &not_leader("controller-1.example:7401", 500));
    assert_eq!(next_attempt(&mut candidates, 0).0, "controller-1.example");
}

#[test]
fn a_hint_to_a_recently_failed_candidate_is_ignored() {
    for (later, follows) in [(100, false), (RECENT_MS - 1, false), (RECENT_MS, true)] {
        let mut candidates = three();
        next_attempt(&mut candidates, 0);
        candidates.ended(0, 0, true, &Outcome::Dropped);
        assert_eq!(next_attempt(&mut candidates, 0).0, "10.0.0.1", "the next one, at once");
        candidates.ended(later, 0, false, &not_leader("10.0.0.0:1", 300));
        let (next, at) = next_attempt(&mut candidates, later);
        assert_eq!((&*next, at >= later + 300), if follows { ("10.0.0.0", false) } else { ("10.0.0.2", true) });
    }
}

/// Returns when the agent retries a leader that failed in this way, while the other replicas send NotLeader.
fn back_after(outcome: &Outcome) -> u64 {
    let mut candidates = three();
    next_attempt(&mut candidates, 0);
    candidates.ended(0, 0, true, outcome);
    let mut now = 0;
    for n in 0..40u64 {
        let (next, at) = next_attempt(&mut candidates, now);
        if next == "10.0.0.0" {
            return at;
        }
        now = at;
        candidates.ended(now, n, false, &not_leader("10.0.0.0:1", 100));
    }
    panic!("never retried after {outcome:?}");
}

#[test]
fn only_timed_out_candidates_are_skipped() {
    assert!(back_after(&Outcome::Silent) >= RECENT_MS, "retried a candidate that timed out");
    // It may have restarted and become the leader, and a retry fails fast.
    for outcome in [Outcome::Dropped, Outcome::Failed] {
        assert!(back_after(&outcome) < RECENT_MS, "{outcome:?}: candidate was skipped");
    }
}

#[test]
fn a_redirect_loop_backs_off_and_moves_on() {
    let mut candidates = three();
    assert_eq!(next_attempt(&mut candidates, 0).0, "10.0.0.0");
    candidates.ended(0, 0, false, &not_leader("10.0.0.1:1", 400));
    assert_eq!(next_attempt(&mut candidates, 0).0, "10.0.0.1");
    candidates.ended(0, 0, false, &not_leader("10.0.0.0:1", 400));
    let (next, at) = next_attempt(&mut candidates, 0);
    assert_eq!((&*next, at), ("10.0.0.2", 400));
}

#[test]
fn backoff_applies_only_between_rounds() {
    let mut candidates = three();
    let (mut now, mut waits) = (0, Vec::new());
    next_attempt(&mut candidates, now);
    candidates.ended(now, 50, true, &Outcome::Dropped);
    for _ in 0..30 {
        let (_, at) = next_attempt(&mut candidates, now);
        waits.push(at - now);
        now = at + 1_000;
        candidates.ended(now, 50, false, &Outcome::Failed);
    }
    // Two attempts remain in the first round; later rounds have three.
    assert!(waits[..2].iter().all(|wait| *wait <= JITTER_MS), "{waits:?}");
    assert!(waits[2] <= 200, "the first wait is short: {waits:?}");
    let (pauses, within): (Vec<_>, Vec<_>) = waits[2..].iter().enumerate().partition(|(n, _)| n % 3 == 0);
    assert!(within.iter().all(|(_, wait)| **wait <= JITTER_MS), "{waits:?}");
    assert!(pauses.iter().all(|(_, pause)| **pause <= MAX_BACKOFF_MS), "{waits:?}");
}

#[test]
fn backoff_stays_short_while_any_replica_responds() {
    let max = |outcomes: bool| {
        let mut candidates = three();
        let (mut now, mut max) = (0, 0);
        for n in 0..60u64 {
            let (_, at) = next_attempt(&mut candidates, now);
            max = max.max(at - now);
            now = at;
            let outcome = if outcomes && n % 3 == 0 { not_leader("", 0) } else { Outcome::Failed };
            candidates.ended(now, (u64::MAX / 7).wrapping_mul(n), false, &outcome);
        }
        max
    };
    assert!(max(true) <= MAX_RESPONDING_BACKOFF_MS);
    assert!(max(false) > MAX_RESPONDING_BACKOFF_MS);
}

#[test]
fn timeouts_start_short_only_with_several_candidates() {
    let mut one = Candidates::default();
    one.replace(vec![address(0)], 0);
    let attempt = one.next(0).unwrap();
    assert_eq!((attempt.connect_ms, attempt.response_ms), (MAX_CONNECT_MS, MAX_RESPONSE_MS));
    assert!(!one.start_search(0, 0), "there is no other candidate");
    let mut several = three();
    let mut limits = Vec::new();
    for n in 0..30 {
        let attempt = several.next(n * 10_000).unwrap();
        limits.push((attempt.connect_ms, attempt.response_ms));
        several.ended(n * 10_000, 0, false, &Outcome::Silent);
    }
    assert_eq!((limits[0], limits[2], limits[3]), ((1_000, 8_000), (1_000, 8_000), (2_000, 15_000)));
    assert_eq!(limits[29], (MAX_CONNECT_MS, MAX_RESPONSE_MS));
}

#[test]
fn rounds_of_redirects_do_not_lengthen_the_attempt_at_a_frozen_leader() {
    let mut candidates = three();
    next_attempt(&mut candidates, 0);
    candidates.ended(0, 0, true, &Outcome::Silent);
    let attempt = loop {
        let now = candidates.due();
        let attempt = candidates.next(now).unwrap();
        if attempt.address == address(0) {
            break attempt;
        }
        candidates.ended(now, 0, false, &not_leader("10.0.0.0", 50));
    };
    assert_eq!(attempt.connect_ms, CONNECT_MS);
}

#[test]
fn a_hint_to_a_slow_candidate_is_followed_and_its_attempt_gets_longer() {
    let mut candidates = three();
    for expected_ms in [1_000, 2_000, 4_000, 8_000, 16_000, 16_000] {
        let began = candidates.due();
        let attempt = candidates.next(began).unwrap();
        assert_eq!((attempt.address, attempt.connect_ms), (address(0), expected_ms));
        candidates.not_opened(began + expected_ms, 0, &Outcome::Slow);

        let (follower, now) = next_attempt(&mut candidates, 0);
        assert_ne!(follower, "10.0.0.0");
        candidates.ended(now, 0, false, &not_leader("10.0.0.0", 50));
    }
}

#[test]
fn retry_after_is_honored_a_limited_number_of_times() {
    let mut candidates = three();
    let mut now = 0;
    for n in 0..=MAX_RETRIES {
        let (next, at) = next_attempt(&mut candidates, now);
        assert_eq!(next, "10.0.0.0", "time {n}");
        assert!(n == 0 || at - now >= 700, "{at} {now}");
        now = at;
        candidates.ended(now, 0, false, &Outcome::RetryAfter { ms: 700 });
    }
    assert_eq!(next_attempt(&mut candidates, now).0, "10.0.0.1");
}

#[test]
fn an_unsure_leader_is_skipped_while_its_stream_is_open() {
    for (outcome, then) in [(Outcome::Failed, "10.0.0.1"), (Outcome::Silent, "10.0.0.0")] {
        let mut candidates = three();
        assert_eq!(next_attempt(&mut candidates, 0).0, "10.0.0.0");
        assert!(candidates.start_search(0, 0));
        let mut now = 0;
        for n in 0..40 {
            let (next, at) = next_attempt(&mut candidates, now);
            assert_eq!(next, if n % 2 == 0 { "10.0.0.1" } else { "10.0.0.2" }, "{outcome:?}");
            assert!(at - now <= MAX_RESPONDING_BACKOFF_MS);
            now = at + 100;
            candidates.not_opened(now, n, &outcome);
        }
        // The leader recovers and later disconnects. The others are tried first unless they just timed out.
        candidates.cancel_search(&address(0));
        candidates.ended(now, 0, true, &Outcome::Dropped);
        assert_eq!(next_attempt(&mut candidates, now).0, then, "{outcome:?}");
    }
}

#[test]
fn a_redirect_to_an_unsure_leader_opens_no_second_stream_to_it() {
    let mut candidates = three();
    next_attempt(&mut candidates, 0);
    assert!(candidates.start_search(0, 0));
    for n in 0..20 {
        let (next, at) = next_attempt(&mut candidates, 0);
        assert_ne!(next, "10.0.0.0");
        candidates.not_opened(at, n, &not_leader("10.0.0.0", 50));
    }
}

#[test]
fn leaving_an_unsure_leader_is_rate_limited() {
    let mut candidates = three();
    next_attempt(&mut candidates, 0);
    assert!(candidates.start_search(0, 0));
    let (_, at) = next_attempt(&mut candidates, 0);
    candidates.ended(at, 0, false, &not_leader("10.0.0.0:1", 10));
    let (next, at) = next_attempt(&mut candidates, at);
    assert_eq!(next, "10.0.0.0", "back by hint");
    assert!(candidates.start_search(at, 0));
    assert!(next_attempt(&mut candidates, at).1 >= SEARCH_INTERVAL_MS);
}

#[test]
fn candidate_state_survives_a_list_change() {
    let mut candidates = three();
    next_attempt(&mut candidates, 0);
    candidates.ended(0, 0, false, &Outcome::Failed);
    candidates.replace(vec![address(3), address(2), address(0), address(2)], 0);
    assert_eq!(candidates.len(), 3);
    // 10.0.0.1 was planned and is gone; 10.0.0.0 was tried.
    assert_eq!(next_attempt(&mut candidates, 0).0, "10.0.0.3");
    candidates.replace(Vec::new(), 5);
    assert!(candidates.is_empty() && candidates.next(0).is_none());
    candidates.ended(0, 0, true, &Outcome::Dropped);
    candidates.replace(vec![address(1)], 5);
    assert_eq!(next_attempt(&mut candidates, 0).0, "10.0.0.1");
}

#[test]
fn hosts_are_read_from_every_form_of_an_address() {
    for (text, host) in [
        ("1.2.3.4:5", "1.2.3.4"),
        ("1.2.3.4", "1.2.3.4"),
        ("[::1]:5", "::1"),
        ("::1", "::1"),
        ("a.b:1", "a.b"),
        ("", ""),
    ] {
        assert_eq!(host_of(text), host);
    }
}

/// Generates the outcome of an attempt that was not served.
fn outcomes() -> impl Strategy<Value = (Outcome, bool)> {
    let hint = prop::option::of(0..7usize);
    prop_oneof![
        3 => Just((Outcome::Failed, false)),
        2 => Just((Outcome::Silent, false)),
        2 => Just((Outcome::Slow, false)),
        2 => Just((Outcome::Dropped, false)),
        6 => (hint, 0..5_000u64).prop_map(|(to, retry_ms)| {
            (not_leader(&to.map(|n| address(n).push).unwrap_or_default(), retry_ms), false)
        }),
        1 => (0..3_000u64).prop_map(|ms| (Outcome::RetryAfter { ms }, false)),
        1 => Just((Outcome::Superseded, false)),
    ]
}

proptest! {
    /// While no candidate serves the agent, each is tried eventually.
    #[test]
    fn any_outcomes_keep_attempts_fair_and_rate_limited(
        count in 1..6usize,
        steps in prop::collection::vec((outcomes(), any::<u64>(), 0..200u64), 1..400),
    ) {
        let mut candidates = Candidates::default();
        candidates.replace((0..count).map(address).collect(), steps[0].1);
        let (mut now, mut at_all, mut seen) = (0, Vec::new(), vec![0; count]);
        for ((outcome, served), rng, took) in steps {
            let due = candidates.due();
            prop_assert!(due <= now + 72_000, "waits {} ms", due - now);
            now = now.max(due);
            let tried = candidates.next(now).unwrap().address;
            let Some(which) = (0..count).find(|n| address(*n) == tried) else {
                return Err(TestCaseError::fail(format!("{tried:?} is no candidate")));
            };
            at_all.push(now);
            seen[which] = now;
            // Upper bound: the longest delay for every allowed retry of every candidate.
            let max = (count as u64 + 1) * u64::from(MAX_RETRIES + 2) * 12_000;
            for (n, last) in seen.iter().enumerate() {
                prop_assert!(now - last <= max, "{n} had no turn for {} ms", now - last);
            }
            now += took;
            candidates.ended(now, rng, served, &outcome);
        }
        let most = ATTEMPTS_PER_SECOND.max(count);
        for window in at_all.windows(most + 1) {
            prop_assert!(window[most] - window[0] >= 1_000, "{} attempts within a second", most + 1);
        }
    }
}
