//! Tests that queued member sets reach `scalwsd` in one call, and one by one if that fails.

use std::sync::Arc;

use agent::core::{Effect, Input, Report};
use proxy_api::members::MemberSet;

use crate::model::Model;

const SETS: u64 = 5;

/// Queues sets while `scalwsd` is disconnected.
fn queued() -> Model {
    let mut model = Model::new();
    model.feed(Input::Down);
    for seq in 1..=SETS {
        model.put_set(seq, &format!("set-{seq}"), &[&format!("10.0.0.{seq}:80")]);
    }
    model
}

fn acknowledged(model: &Model) -> Vec<u64> {
    let seq = |report: &Report| if let Report::MembersApplied { seq, .. } = report { Some(*seq) } else { None };
    model.reports.iter().filter_map(seq).collect()
}

#[test]
fn queued_sets_take_one_call_and_one_acknowledgment() {
    let mut model = queued();
    model.feed(Input::Up(model.scalwsd.config()));
    assert_eq!((model.scalwsd.batches, model.scalwsd.sets.len(), acknowledged(&model)), (1, 5, vec![SETS]));
    model.assert_consistent();
}

#[test]
fn the_sets_of_a_rejected_batch_are_sent_one_by_one() {
    let mut model = queued();
    model.scalwsd.rejects_batches = true;
    model.feed(Input::Up(model.scalwsd.config()));
    assert_eq!((model.scalwsd.sets.len(), acknowledged(&model)), (5, vec![1, 2, 3, 4, 5]));
    model.assert_consistent();
}

#[test]
fn only_the_set_that_crashes_scalwsd_is_rejected() {
    let mut model = queued();
    model.scalwsd.crashing_member = Some("10.0.0.3:80".into());
    model.feed(Input::Up(model.scalwsd.config()));
    let refused = model.reports.iter().filter(|report| matches!(report, Report::MembersRefused { .. }));
    assert!(matches!(refused.collect::<Vec<_>>()[..], [Report::MembersRefused { seq: 3, .. }]), "{:?}", model.reports);
    assert_eq!((model.scalwsd.sets.len(), acknowledged(&model).last()), (4, Some(&SETS)));
    model.assert_consistent();
}

#[test]
fn a_batch_of_a_closed_stream_is_journaled_but_not_acknowledged() {
    let mut model = queued();
    model.core.step(Input::Up(model.scalwsd.config()));
    let effects = model.core.step(Input::UpstreamsMatch);
    let [Effect::PutMemberSets(batch)] = &effects[..] else { panic!("{effects:?}") };
    let set = |(name, members): &(Arc<str>, Arc<[Arc<str>]>)| (name.clone(), MemberSet::new(name, members.to_vec()));
    model.scalwsd.sets.extend(batch.sets.iter().map(set));
    model.feed(Input::StreamEnded);
    model.feed(Input::MemberSetsPut(Ok(model.scalwsd.sets.values().map(|set| set.digest).collect())));
    assert_eq!((model.core.member_sets().len(), acknowledged(&model)), (5, vec![]));
    model.assert_consistent();
}
