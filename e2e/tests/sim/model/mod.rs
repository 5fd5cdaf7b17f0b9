//! The model checker explores every bounded run of two controllers: no epoch has two leaders and no agent rolls back.
//!
//! It uses the production elector. Sessions are modeled in `sessions.rs`, which `conformance.rs` compares with the
//! production code. `docs/testing.md` describes the coverage.

#![allow(missing_docs, unreachable_pub, reason = "a test is no library")]
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test fails by panicking, and prints its figures")]

mod conformance;
mod gate;
mod properties;
mod sessions;
mod settle;
mod state;
mod steps;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use properties::{Leaders, NEVER, REFUSED};
use state::{Bounds, Mutation, Probes};
use stateright::{Checker, HasDiscoveries, Model};

/// The defaults that each test overrides.
const BOUNDS: Bounds =
    Bounds { ticks: 4, edits: 0, faults: 1, agents: 0, in_flight: 0, deletion: false, probes: Probes::Off };

/// Returns 1 if `MODEL=deep` is set, which extends the bounds.
fn deeper() -> u8 {
    std::env::var_os("MODEL").is_some_and(|how| how == "deep").into()
}

/// Checks the invariants in every state, and that each situation in `met` is reachable.
fn holds(what: &str, bounds: Bounds, settles: bool, met: &[&str]) {
    let began = std::time::Instant::now();
    let refused = REFUSED.load(Relaxed);
    let mutation = if bounds.probes == Probes::Fallible { Mutation::LeadersMayOverlap } else { Mutation::Nothing };
    let model = Leaders { bounds, mutation, settles };
    let checker = model.checker().threads(2).spawn_bfs().join();
    let (states, unique, depth) = (checker.state_count(), checker.unique_state_count(), checker.max_depth());
    println!("{what}: {bounds:?}");
    println!("    {states} states, {unique} of them unique, at most {depth} steps deep, {:?}", began.elapsed());
    let found = checker.discoveries();
    for never in NEVER {
        assert!(!found.contains_key(never), "{what}: not true: {never}\n{:?}", found.get(never));
    }
    for sometimes in met {
        let path = found.get(sometimes).unwrap_or_else(|| panic!("{what}: never reached: {sometimes}"));
        println!("    {sometimes}: after {} steps", path.clone().into_actions().len());
    }
    assert!(bounds.in_flight == 0 || REFUSED.load(Relaxed) > refused, "{what}: no agent ever refused a push");
}

/// Checks that a mutation leads to a violation of `never`.
fn breaks(mutation: Mutation, bounds: Bounds, never: &'static str) {
    let when = HasDiscoveries::AnyOf(BTreeSet::from([never]));
    let model = Leaders { bounds, mutation, settles: false };
    let checker = model.checker().threads(1).finish_when(when).spawn_bfs().join();
    let path = checker.discovery(never).unwrap_or_else(|| panic!("{mutation:?} went unnoticed: {never}"));
    let actions = path.into_actions();
    let unique = checker.unique_state_count();
    println!("{mutation:?}: not true after {} steps, {unique} states: {never}", actions.len());
    println!("    {actions:?}");
}

#[test]
fn leaders_with_one_fault() {
    holds("leaders", BOUNDS, true, &["a failover", "one is unsure", "a write lost the race"]);
}

#[test]
fn leaders_and_an_agent_with_one_edit() {
    let met = ["a failover", "a barrier waits", "an outdated push is in flight"];
    holds("one edit", Bounds { ticks: 1, edits: 1, agents: 1, in_flight: 1, ..BOUNDS }, false, &met);
}

#[test]
fn evidence_of_a_crash_keeps_every_invariant() {
    let bounds = Bounds { ticks: 0, edits: 1, agents: 1, in_flight: 1, probes: Probes::Accurate, ..BOUNDS };
    holds("a crash", bounds, true, &["a crashed leader is replaced early", "an outdated push is in flight"]);
}

#[test]
fn wrong_evidence_repeats_no_epoch_and_rolls_back_no_version() {
    let bounds = Bounds { ticks: 1, agents: 1, in_flight: 1, probes: Probes::Fallible, ..BOUNDS };
    holds("wrong evidence", bounds, true, &["one is overtaken and does not know", "an outdated push is in flight"]);
}

/// A known limitation: the deposed leader may push an edit that the watch of the new one has not delivered yet.
#[test]
fn wrong_evidence_lets_leaders_overlap_and_an_object_roll_back() {
    let bounds = Bounds { ticks: 0, edits: 1, agents: 1, probes: Probes::Fallible, ..BOUNDS };
    breaks(Mutation::Nothing, bounds, NEVER[3]);
    breaks(Mutation::Nothing, bounds, NEVER[2]);
}

#[test]
fn without_the_fence_an_agent_goes_back() {
    breaks(Mutation::NoFence, Bounds { agents: 1, in_flight: 1, ..BOUNDS }, NEVER[1]);
}

#[test]
fn without_the_barrier_an_object_goes_back() {
    breaks(Mutation::NoBarrier, Bounds { edits: 1, agents: 1, ..BOUNDS }, NEVER[2]);
}

#[test]
fn without_the_wait_two_lead_at_once() {
    breaks(Mutation::NoWait, Bounds { edits: 1, agents: 1, ..BOUNDS }, NEVER[3]);
    breaks(Mutation::NoWait, Bounds { edits: 1, agents: 1, ..BOUNDS }, NEVER[2]);
}

#[test]
fn without_the_version_two_lead_in_one_epoch() {
    breaks(Mutation::NoVersionCheck, BOUNDS, NEVER[0]);
}

#[test]
fn without_the_clock_check_an_object_rolls_back() {
    breaks(Mutation::NoClock, Bounds { edits: 1, agents: 1, ..BOUNDS }, NEVER[2]);
}

/// These searches visit about five million states.
mod nightly {
    use super::*;

    #[test]
    fn leaders_with_any_two_faults() {
        let met = ["a failover", "one is overtaken and does not know", "one is unsure", "a write lost the race"];
        holds("leaders", Bounds { ticks: 7 + 2 * deeper(), faults: 2, ..BOUNDS }, false, &met);
    }

    #[test]
    fn leaders_and_two_agents_with_any_fault() {
        let met = [
            "a failover",
            "a barrier waits",
            "an outdated push is in flight",
            "all have the newest of a second leader",
        ];
        holds(
            "two agents",
            Bounds { ticks: 3 + 2 * deeper(), edits: 1, agents: 2, in_flight: 1, ..BOUNDS },
            false,
            &met,
        );
    }

    #[test]
    fn leaders_and_an_agent_with_two_edits_and_any_fault() {
        let met = [
            "a failover",
            "a barrier waits",
            "an outdated push is in flight",
            "all have the newest of a second leader",
        ];
        holds("two edits", Bounds { ticks: 3 + deeper(), edits: 2, agents: 1, in_flight: 1, ..BOUNDS }, false, &met);
    }

    #[test]
    fn evidence_with_any_other_fault() {
        let bounds = Bounds { ticks: 1 + deeper(), faults: 2, agents: 1, in_flight: 1, ..BOUNDS };
        let met = ["a crashed leader is replaced early", "an outdated push is in flight"];
        holds("crashes", Bounds { ticks: deeper(), edits: 1, probes: Probes::Accurate, ..bounds }, false, &met);
        holds("wrong evidence", Bounds { probes: Probes::Fallible, ..bounds }, true, &met);
    }

    #[test]
    fn every_state_converges_once_faults_stop() {
        let bounds = Bounds { edits: 1, agents: 1, in_flight: 1, ..BOUNDS };
        holds("settles", bounds, true, &["a failover", "a late write is in flight"]);
    }

    /// A known limitation: an epoch can repeat if the Lease is deleted and no running controller has seen it. An agent
    /// that knows the epoch then makes the leader skip past it.
    #[test]
    fn deleting_the_lease_can_repeat_an_epoch_but_no_agent_rolls_back() {
        let bounds = Bounds { agents: 1, deletion: true, ..BOUNDS };
        breaks(Mutation::Nothing, bounds, NEVER[0]);
        let forgiven = Mutation::EpochMayRepeat;
        let model = Leaders { bounds, mutation: forgiven, settles: false };
        let checker = model.checker().threads(2).spawn_bfs().join();
        println!("deletion: {} states, {} of them unique", checker.state_count(), checker.unique_state_count());
        let found = checker.discoveries();
        for never in &NEVER[1..] {
            assert!(!found.contains_key(never), "after a deletion: not true: {never}\n{:?}", found.get(never));
        }
        assert!(found.contains_key("an agent is beyond its leader"), "no leader had to skip an epoch");
    }
}
