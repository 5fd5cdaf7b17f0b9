//! Tests that agents converge and never roll back, despite crashes and dropped, duplicated or reordered messages.

use proptest::prelude::*;

use crate::model::{Faults, Model};

/// Virtual milliseconds allowed for convergence after the faults stop.
const LIMIT: u64 = 60_000;

fn run(seed: u64, agents: usize, faults: Faults, publications: u64, size: u64) -> Result<u64, String> {
    let mut model = Model::new(seed, agents, faults);
    for _ in 0..publications {
        model.publish_something(30, size);
        for _ in 0..model.rng.below(60) {
            model.turn();
        }
    }
    model.settle(LIMIT)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: testkit::scaled(20, 200), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn agents_converge_after_any_faults(
        seed: u64,
        lose in prop_oneof![Just(0u64), 5..200u64],
        double in prop_oneof![Just(0u64), 5..200u64],
        swap in prop_oneof![Just(0u64), 5..200u64],
        cut in prop_oneof![Just(0u64), 20..500u64],
        failover in prop_oneof![Just(0u64), 100..1_000u64],
        fail_apply in prop_oneof![Just(0u64), 2..10u64],
        crash_in_apply in prop_oneof![Just(0u64), 3..20u64],
    ) {
        let faults = Faults { lose, double, swap, cut, failover, fail_apply, crash_in_apply, ..Faults::default() };
        if let Err(difference) = run(seed, 3, faults, 25, 40) {
            return Err(TestCaseError::fail(difference));
        }
    }
}

/// Regression test: a dropped secret caused a permanent rejection.
#[test]
fn a_dropped_secret_does_not_block_a_configuration() {
    let faults = Faults { lose: 8, cut: 134, failover: 152, ..Faults::default() };
    run(13_025_854_537_952_790_508, 3, faults, 25, 40).unwrap();
}

#[test]
fn without_faults_every_change_arrives_and_no_stream_is_closed() {
    for seed in 0..20 {
        let mut model = Model::new(seed, 3, Faults::default());
        for _ in 0..40 {
            model.publish_something(30, 40);
            model.turn();
        }
        let took = model.settle(2_000).unwrap_or_else(|difference| panic!("seed {seed}: {difference}"));
        assert!(took <= 2_000, "{took} ms");
        for node in &model.nodes {
            assert_eq!(node.closes, [], "seed {seed}");
        }
    }
}

#[test]
fn traffic_views_close_no_stream_and_keep_no_change_from_arriving() {
    for seed in 0..20 {
        let mut model = Model::new(seed, 3, Faults { cut: 200, failover: 300, ..Faults::default() });
        model.reports = Some(0);
        for _ in 0..20 {
            model.publish_something(30, 40);
            (0..20).for_each(|_| model.turn());
        }
        model.settle(2_000).unwrap_or_else(|difference| panic!("seed {seed}: {difference}"));
        assert!(model.reports > Some(0), "seed {seed}");
        for node in &model.nodes {
            assert_eq!(node.closes, [], "seed {seed}");
        }
    }
}

#[test]
fn large_bodies_span_chunks() {
    let mut model = Model::new(7, 2, Faults::default());
    for _ in 0..6 {
        model.publish_something(10, 200_000);
        (0..10).for_each(|_| model.turn());
    }
    model.settle(20_000).unwrap();
}
