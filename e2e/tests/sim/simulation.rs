//! These tests run the simulation: `SIM_SEED=N` selects one seed, and `SIM_SEEDS=N` sets their number.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests")]

use std::panic::catch_unwind;
use std::sync::atomic::{AtomicBool, Ordering};

use e2e::sim::{Disruption, Simulation, Tally};
use testkit::scaled;

/// Turns with faults and edits in each seed.
const TURNS: u64 = 300;
/// The convergence timeout in virtual milliseconds.
const AGREE_MS: u64 = 90_000;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn run(seed: u64) -> Result<Tally, String> {
    let outcome = catch_unwind(|| {
        let simulation = Simulation::new(seed);
        let simulation = if seed.is_multiple_of(4) { simulation } else { simulation.with_tiny_sizes() };
        simulation.run(TURNS, AGREE_MS).map(|done| done.tally())
    });
    outcome.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        Err(text.or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned())).unwrap_or_default())
    })
}

/// Runs seeds on two threads until one fails, and returns their counters and failures.
fn run_all(seeds: std::ops::Range<u64>) -> (Tally, Vec<String>) {
    let half = seeds.start + (seeds.end - seeds.start) / 2;
    let has_failed = AtomicBool::new(false);
    let work = |seeds: std::ops::Range<u64>| {
        let (mut did, mut failed) = (Tally::default(), Vec::new());
        for seed in seeds.take_while(|_| !has_failed.load(Ordering::Relaxed)) {
            match run(seed) {
                Ok(more) => did += more,
                Err(why) => {
                    has_failed.store(true, Ordering::Relaxed);
                    failed.push(format!("seed {seed}: {why}"));
                }
            }
        }
        (did, failed)
    };
    std::thread::scope(|scope| {
        let second = scope.spawn(|| work(half..seeds.end));
        let (mut did, mut failed) = work(seeds.start..half);
        let (more, others) = second.join().unwrap();
        failed.extend(others);
        did += more;
        (did, failed)
    })
}

#[test]
fn agents_converge_and_never_roll_back_under_random_faults() {
    let seeds = match number("SIM_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("SIM_SEEDS").unwrap_or(scaled(4, 1_000)),
    };
    let count = seeds.end - seeds.start;
    let (did, failed) = run_all(seeds);
    assert!(failed.is_empty(), "{}\nrun one again: SIM_SEED=N cargo xtask test simulation::", failed.join("\n"));
    println!("{count} seeds: {:?}", did.counts());
    // One seed is replayed for its failure, and may exercise little.
    if number("SIM_SEED").is_some() {
        return;
    }
    assert!(did.messages > 100 * count, "so few messages prove nothing: {did:?}");
    assert!(did.compactions >= count, "too few compactions: {did:?}");
    // A few seeds need not cover every case.
    for (what, often) in did.counts() {
        assert!(often > 0 || count < 100, "{what}: never in {count} seeds");
    }
}

/// Runs a scenario with several seeds.
fn scenario(run: impl Fn(&mut Simulation) -> Result<(), String>) {
    for seed in number("SIM_SEED").map_or(0..scaled(2, 20), |seed| seed..seed + 1) {
        run(&mut Simulation::new(seed)).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
}

#[test]
fn a_slow_configuration_never_delays_members() {
    scenario(Simulation::members_pass_a_stuck_reload);
}

#[test]
fn an_unresponsive_agent_never_delays_another() {
    scenario(Simulation::others_pass_a_stuck_reload);
}

#[test]
fn a_permanently_rejected_configuration_is_not_resent() {
    scenario(Simulation::refused_bytes_stay_refused);
}

#[test]
fn a_transiently_rejected_configuration_is_retried() {
    scenario(Simulation::transient_failures_are_retried);
}

#[test]
fn a_pool_comes_after_its_members_and_goes_before_them() {
    scenario(Simulation::routes_and_members_come_and_go_in_order);
}

#[test]
fn a_new_leader_brings_every_agent_up_to_date_before_any_heartbeat() {
    scenario(Simulation::a_handover_waits_for_no_heartbeat);
}

#[test]
fn a_new_leader_removes_nothing_because_of_a_short_list() {
    // Either paused kind blocks the first publication, so one guard can hide a bug in the other.
    for short_services in [false, true] {
        scenario(|simulation| simulation.a_new_leader_does_not_believe_a_short_list(short_services));
    }
}

#[test]
fn a_new_leader_serves_nothing_before_it_has_seen_what_the_agents_have() {
    scenario(Simulation::a_new_leader_first_learns_what_it_missed);
}

#[test]
fn a_deposed_leader_never_rolls_an_agent_back() {
    scenario(Simulation::a_deposed_leader_is_fenced);
}

#[test]
fn a_leader_deposed_on_wrong_evidence_never_rolls_an_agent_back() {
    scenario(Simulation::a_leader_deposed_on_wrong_evidence_is_fenced);
}

#[test]
fn a_configuration_that_crashes_proxies_reaches_at_most_two() {
    scenario(Simulation::a_crash_reaches_two_proxies);
}

#[test]
fn only_harmless_settings_get_past_the_canary_whatever_disrupts_the_rollout() {
    use Disruption::{CanaryLeaves, Failover, Join, Restart};
    for disruption in [Disruption::None, Failover, Restart, Join, CanaryLeaves] {
        scenario(|simulation| simulation.only_harmless_settings_are_rolled_out(disruption));
    }
}

#[test]
fn the_simulation_is_deterministic() {
    let carried = || Simulation::new(7).run(scaled(TURNS / 5, TURNS), AGREE_MS).map(|done| done.tally()).unwrap();
    assert_eq!(carried(), carried());
}
