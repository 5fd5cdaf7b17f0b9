//! Tests lag and trace accounting with a simulated clock.

use push::Version;

use super::*;
use crate::telemetry::timeline::branch::SHOWN;

fn at(generation: u64) -> Position {
    Position::Configuration(Version::new(1, generation))
}

fn serving(agents: u64) -> Line {
    let mut line = Line::default();
    (0..agents).for_each(|session| assert!(line.came(session, &format!("pod-{session}").into(), 0)));
    line
}

/// Publishes a change 10 µs after it was seen.
fn publish(line: &mut Line, position: Position, seen_us: u64, trace: Option<u128>) {
    line.published(position, &Origin { seen_us, trace, ..Origin::default() }, seen_us + 10);
}

fn lag(line: &mut Line, session: u64, position: Position, now_us: u64) -> Option<u64> {
    line.acknowledged(session, position, Timings::default(), now_us).map(|landed| landed.lag_us)
}

#[test]
fn the_stages_add_up_to_the_lag_whatever_an_agent_says() {
    for (reload_us, expected) in [(20, [20, 43, 23, 4]), (u64::MAX, [20, 0, 70, 0])] {
        let mut line = serving(1);
        publish(&mut line, at(1), 100, None);
        assert_eq!(line.sent(0, at(1), 130), None, "nothing is traced");
        let landed = line.acknowledged(0, at(1), Timings { journal_us: 3, reload_us, read_back_us: 4 }, 200).unwrap();
        assert_eq!((landed.lag_us, landed.stages.map(|(_, us)| us)), (100, expected));
        assert_eq!(lag(&mut line, 0, at(1), 900), None, "a verdict that is repeated counts once");
    }
}

#[test]
fn changes_that_go_together_or_were_refused_count_from_the_oldest() {
    let mut line = serving(2);
    publish(&mut line, at(1), 100, None);
    line.sent(1, at(1), 120);
    line.refused(1, Some(at(1)), "volume", 130);
    publish(&mut line, at(2), 200, None);
    for session in 0..2 {
        line.sent(session, at(2), 220);
        assert_eq!(lag(&mut line, session, at(2), 300), Some(200));
    }
}

#[test]
fn the_time_before_an_agent_came_is_no_lag() {
    let mut line = Line::default();
    publish(&mut line, at(1), 100, Some(7));
    line.came(0, &"new".into(), 5_000);
    assert_eq!(line.sent(0, at(1), 5_001), None, "nor is it in a trace from before");
    assert_eq!(lag(&mut line, 0, at(1), 5_002), None);
    publish(&mut line, at(2), 4_995, None);
    line.sent(0, at(2), 5_010);
    assert_eq!(lag(&mut line, 0, at(2), 5_040), Some(40));
}

#[test]
fn a_change_that_needed_no_message_does_not_age_the_next() {
    let mut line = serving(1);
    publish(&mut line, Position::Members(1), 100, None);
    assert_eq!(lag(&mut line, 0, Position::Members(1), 120), None);
    publish(&mut line, Position::Members(2), 9_000, None);
    line.sent(0, Position::Members(2), 9_020);
    assert_eq!(lag(&mut line, 0, Position::Members(2), 9_050), Some(50));
}

#[test]
fn an_agent_that_stands_still_costs_bounded_memory_and_its_whole_lag_is_told() {
    let mut line = serving(1);
    for version in 1..=10_000 {
        publish(&mut line, Position::Members(version), version * 100, None);
        line.sent(0, Position::Members(version), version * 100 + 20);
    }
    assert_eq!((line.publications.len(), line.tracks[&0].flights.len()), (PUBLICATIONS, FLIGHTS));
    assert_eq!(lag(&mut line, 0, Position::Members(10_000), 2_000_100), Some(2_000_000));
    assert_eq!(line.awaited().count(), 0);
}

#[test]
fn of_thousands_of_agents_a_trace_names_those_that_failed_and_the_slowest() {
    let mut line = serving(5_000);
    publish(&mut line, at(1), 100, Some(7));
    (0..5_000).for_each(|session| assert_eq!(line.sent(session, at(1), 120), Some(7)));
    line.refused(0, Some(at(1)), "volume", 130);
    line.left(0, 135);
    line.left(1, 140);
    (3..5_000).for_each(|session| assert!(lag(&mut line, session, at(1), 200 + session).is_some()));
    assert!(line.holds_up(7), "one has not answered");
    let branch = line.end_trace(7, 9_000).unwrap();
    assert_eq!((branch.applied, branch.failed, branch.ended_us), (4_997, 3, 9_000));
    let shown: Vec<u64> = branch.shown.iter().map(|delivery| delivery.session).collect();
    assert_eq!(shown, [0, 1, 4_995, 4_996, 4_997, 4_998, 4_999, 2]);
    assert_eq!(branch.shown[SHOWN - 1].outcome, Outcome::Unanswered);
    assert!(line.branches.is_empty());
}

#[test]
fn one_answer_ends_every_trace_that_it_covers_also_in_a_new_epoch() {
    let mut line = serving(1);
    publish(&mut line, at(4), 100, Some(7));
    publish(&mut line, at(5), 200, Some(8));
    let later = Position::Configuration(Version::new(2, 1));
    assert_eq!(line.sent(0, later, 220), Some(8));
    assert_eq!(lag(&mut line, 0, later, 300), Some(200));
    assert!(!line.holds_up(7) && !line.holds_up(8));
}

#[test]
fn a_push_that_follows_a_traced_one_has_no_context() {
    let mut line = serving(1);
    for (version, trace) in [(1, Some(7)), (2, None)] {
        publish(&mut line, Position::Members(version), 100, trace);
        let of_two_sets = [120, 121].map(|now_us| line.sent(0, Position::Members(version), now_us));
        assert_eq!(of_two_sets, [trace; 2]);
    }
}
