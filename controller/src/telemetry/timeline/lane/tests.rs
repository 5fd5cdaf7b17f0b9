//! Tests lag and trace accounting with a simulated clock.

use push::Version;

use super::*;
use crate::telemetry::timeline::branch::MAX_DELIVERIES;

fn at(generation: u64) -> Position {
    Position::Configuration(Version::new(1, generation))
}

fn serving(agents: u64) -> LaneTimeline {
    let mut lane = LaneTimeline::default();
    for session in 0..agents {
        assert!(lane.connected(session, &format!("pod-{session}").into()));
        lane.already_serves(session, None, 0);
    }
    lane
}

/// Publishes a change 10 µs after it was seen.
fn publish(lane: &mut LaneTimeline, position: Position, seen_us: u64, trace: Option<u128>) {
    lane.published(position, &Origin { seen_us, trace, ..Origin::default() }, seen_us + 10);
}

fn lag(lane: &mut LaneTimeline, session: u64, position: Position, now_us: u64) -> Option<u64> {
    lane.acknowledged(session, position, Timings::default(), now_us).map(|acked| acked.lag_us)
}

#[test]
fn stages_add_up_to_the_lag_for_any_agent_timings() {
    for (reload_us, expected) in [(20, [20, 43, 23, 4]), (u64::MAX, [20, 0, 70, 0])] {
        let mut lane = serving(1);
        publish(&mut lane, at(1), 100, None);
        assert_eq!(lane.sent(0, at(1), 130), None, "nothing is traced");
        let acked = lane.acknowledged(0, at(1), Timings { journal_us: 3, reload_us, read_back_us: 4 }, 200).unwrap();
        assert_eq!((acked.lag_us, acked.stages.map(|(_, us)| us)), (100, expected));
        assert_eq!(lag(&mut lane, 0, at(1), 900), None, "a repeated ACK counts once");
    }
}

#[test]
fn batched_or_rejected_changes_count_from_the_oldest() {
    let mut lane = serving(2);
    publish(&mut lane, at(1), 100, None);
    lane.sent(1, at(1), 120);
    lane.refused(1, Some(at(1)), "volume", 130);
    publish(&mut lane, at(2), 200, None);
    for session in 0..2 {
        lane.sent(session, at(2), 220);
        assert_eq!(lag(&mut lane, session, at(2), 300), Some(200));
    }
}

#[test]
fn time_before_a_proxy_serves_is_not_lag() {
    let mut lane = LaneTimeline::default();
    publish(&mut lane, at(1), 100, Some(7));
    lane.connected(0, &"new".into());
    assert_eq!(lane.sent(0, at(1), 5_001), None, "nor is it in a trace from before");
    publish(&mut lane, at(2), 5_010, None);
    lane.sent(0, at(2), 5_020);
    publish(&mut lane, at(3), 6_000, None);
    assert_eq!(lag(&mut lane, 0, at(2), 9_000), None);
    lane.sent(0, at(3), 9_010);
    assert_eq!(lag(&mut lane, 0, at(3), 9_040), Some(40));
}

#[test]
fn a_returning_proxy_gives_one_sample_from_its_oldest_missing_change() {
    for needs_push in [true, false] {
        let mut lane = LaneTimeline::default();
        lane.connected(0, &"returning".into());
        for _resumed in 0..2 {
            lane.already_serves(0, Some(Missing { position: at(2), seen_us: 100 }), 5_000);
        }
        assert_eq!(lag(&mut lane, 0, at(1), 5_001), None, "an older version does not end the lag");

        if needs_push {
            lane.sent(0, at(3), 5_010);
        }
        let acked = lane.acknowledged(0, at(3), Timings::default(), 5_100).unwrap();
        assert_eq!((acked.lag_us, acked.stages.iter().map(|(_, us)| us).sum()), (5_000, 5_000));
        assert_eq!(lane.awaited().count(), 0);
    }
}

#[test]
fn a_change_that_needed_no_message_does_not_age_the_next() {
    let mut lane = serving(1);
    publish(&mut lane, Position::Members(1), 100, None);
    assert_eq!(lag(&mut lane, 0, Position::Members(1), 120), None);
    publish(&mut lane, Position::Members(2), 9_000, None);
    lane.sent(0, Position::Members(2), 9_020);
    assert_eq!(lag(&mut lane, 0, Position::Members(2), 9_050), Some(50));
}

#[test]
fn a_stalled_agent_uses_bounded_memory_and_reports_its_full_lag() {
    let mut lane = serving(1);
    for version in 1..=10_000 {
        publish(&mut lane, Position::Members(version), version * 100, None);
        lane.sent(0, Position::Members(version), version * 100 + 20);
    }
    assert_eq!((lane.publications.len(), lane.sessions[&0].pending.len()), (MAX_PUBLICATIONS, MAX_PENDING));
    assert_eq!(lag(&mut lane, 0, Position::Members(10_000), 2_000_100), Some(2_000_000));
    assert_eq!(lane.awaited().count(), 0);
}

#[test]
fn a_trace_keeps_the_failed_and_the_slowest_agents() {
    let mut lane = serving(5_000);
    publish(&mut lane, at(1), 100, Some(7));
    (0..5_000).for_each(|session| assert_eq!(lane.sent(session, at(1), 120), Some(7)));
    lane.refused(0, Some(at(1)), "volume", 130);
    lane.disconnected(0, 135);
    lane.disconnected(1, 140);
    (3..5_000).for_each(|session| assert!(lag(&mut lane, session, at(1), 200 + session).is_some()));
    assert!(lane.is_waiting(7), "one agent has not responded");
    let branch = lane.end_trace(7, 9_000).unwrap();
    assert_eq!((branch.applied, branch.failed, branch.ended_us), (4_997, 3, 9_000));
    let deliveries: Vec<u64> = branch.deliveries.iter().map(|delivery| delivery.session).collect();
    assert_eq!(deliveries, [0, 1, 4_995, 4_996, 4_997, 4_998, 4_999, 2]);
    assert_eq!(branch.deliveries[MAX_DELIVERIES - 1].outcome, Outcome::TimedOut);
    assert!(lane.branches.is_empty());
}

#[test]
fn one_ack_completes_all_covered_traces_across_epochs() {
    let mut lane = serving(1);
    publish(&mut lane, at(4), 100, Some(7));
    publish(&mut lane, at(5), 200, Some(8));
    let later = Position::Configuration(Version::new(2, 1));
    assert_eq!(lane.sent(0, later, 220), Some(8));
    assert_eq!(lag(&mut lane, 0, later, 300), Some(200));
    assert!(!lane.is_waiting(7) && !lane.is_waiting(8));
}

#[test]
fn a_push_that_follows_a_traced_one_has_no_context() {
    let mut lane = serving(1);
    for (version, trace) in [(1, Some(7)), (2, None)] {
        publish(&mut lane, Position::Members(version), 100, trace);
        let of_two_sets = [120, 121].map(|now_us| lane.sent(0, Position::Members(version), now_us));
        assert_eq!(of_two_sets, [trace; 2]);
    }
}
