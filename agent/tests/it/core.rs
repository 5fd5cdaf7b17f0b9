//! Tests the core against an in-memory volume and `scalwsd`, with a crash before every effect.

use agent::core::{CallError, Effect, Input, MemberChange, Report, ScalwsdState};
use agent::volume;
use bytes::Bytes;
use proxy_api::admin::NotLive;
use proxy_api::members::MemberSet;
use proxy_api::{Digest, digest};
use push::agent_session::{LocalState, MembersChange, Timings};
use push::rejection;
use push::{Prefix, Version};

use crate::model::{Crash, Desired, Model, resource, root_of};

/// Returns five desired states that add and remove keys.
fn script(model: &mut Model) -> Vec<Desired> {
    let (one, two) = (model.secret("key one"), model.secret("key two"));
    let mut states = Vec::new();
    let mut desired = Desired::new();
    resource(&mut desired, "a", "1", &[]);
    resource(&mut desired, "b", "1", &[one]);
    states.push(desired.clone());
    resource(&mut desired, "b", "2", &[two]);
    resource(&mut desired, "c", "1", &[one, two]);
    states.push(desired.clone());
    desired.remove(&proxy_api::Key::new("fragment", "c"));
    states.push(desired.clone());
    resource(&mut desired, "b", "3", &[]);
    resource(&mut desired, "d", "1", &[]);
    states.push(desired.clone());
    states.push(Desired::new());
    states
}

fn run(model: &mut Model, states: &[Desired]) {
    let mut seq = 0;
    for (i, desired) in states.iter().enumerate() {
        let generation = i as u64 + 1;
        model.push(desired, (1, generation));
        if model.core.facts().root != root_of(desired) {
            // The crash dropped the transfer, so the next stream sends it again.
            model.feed(Input::StreamEnded);
            model.push(desired, (1, generation));
        }
        assert_eq!(model.core.facts().applied, Some((Version::new(1, generation), root_of(desired))));
        model.assert_consistent();
        for _ in 0..2 {
            seq += 1;
            let members = [format!("10.0.0.{i}:80"), "10.0.1.1:80".to_owned()];
            model.put_set(seq, &format!("ns/svc:{}/tcp", i % 2), &members.each_ref().map(String::as_str));
        }
        model.assert_consistent();
    }
}

#[test]
fn every_state_of_a_script_is_applied() {
    let mut model = Model::new();
    let states = script(&mut model);
    run(&mut model, &states);
    assert_eq!(model.scalwsd.crashes, 0);
    let applied = model.reports.iter().filter(|r| matches!(r, Report::Applied { .. })).count();
    assert_eq!(applied, states.len());
}

#[test]
fn recovers_from_a_crash_before_any_effect() {
    let mut model = Model::new();
    let first = model.effects;
    let states = script(&mut model);
    run(&mut model, &states);
    let last = model.effects;
    for crash in [Crash::Agent, Crash::AgentTorn, Crash::Both, Crash::Scalwsd] {
        for at in first + 1..=last {
            let mut model = Model::new();
            let states = script(&mut model);
            model.kill = Some((at, crash));
            run(&mut model, &states);
            assert!(model.kill.is_none(), "{crash:?} before effect {at} happened");
            let refused: Vec<_> = model.reports.iter().filter(|r| matches!(r, Report::Refused { .. })).collect();
            assert!(refused.is_empty(), "{crash:?} before effect {at}: {refused:?}");
            assert!(model.core.facts().quarantined.is_empty(), "{crash:?} before effect {at}");
        }
    }
}

/// Returns a valid state and one that crashes `scalwsd`.
fn poisoned(model: &mut Model) -> (Desired, Desired, Digest) {
    let mut good = Desired::new();
    resource(&mut good, "good", "1", &[]);
    let mut bad = good.clone();
    resource(&mut bad, "fine", "1", &[]);
    resource(&mut bad, "poison", "kill", &[]);
    let key = proxy_api::Key::new("fragment", "poison");
    let body: Bytes = bad[&key].0.clone();
    model.scalwsd.crashing.insert(body.clone());
    (good, bad, digest::leaf(&key, &body))
}

fn last_refusal(model: &Model) -> Option<(&'static str, Vec<Digest>, bool)> {
    model.reports.iter().rev().find_map(|report| match report {
        Report::Refused { code, leaves, transient, .. } => Some((*code, leaves.clone(), *transient)),
        _ => None,
    })
}

#[test]
fn a_crashing_resource_is_rejected_and_quarantined() {
    let mut model = Model::new();
    let (good, bad, leaf) = poisoned(&mut model);
    model.push(&good, (1, 1));
    model.push(&bad, (1, 2));
    assert_eq!(last_refusal(&model), Some((rejection::CRASHED, vec![leaf], false)));
    assert_eq!(model.scalwsd.crashes, 1);
    model.assert_consistent();
    assert_eq!(model.core.facts().applied, Some((Version::new(1, 1), root_of(&good))));
    model.restart_agent();
    assert_eq!(model.core.facts().quarantined, vec![leaf]);
    // The same leaf again never reaches scalwsd.
    model.reports.clear();
    model.push(&bad, (1, 3));
    assert_eq!(last_refusal(&model), Some((rejection::CRASHED, vec![leaf], false)));
    assert_eq!(model.scalwsd.crashes, 1);
    // A changed body is retried.
    resource(&mut good.clone(), "poison", "fixed", &[]);
    let mut fixed = good;
    resource(&mut fixed, "poison", "fixed", &[]);
    model.push(&fixed, (1, 4));
    assert_eq!(model.core.facts().root, root_of(&fixed));
    model.assert_consistent();
}

#[test]
fn an_agent_crash_during_recovery_does_not_change_the_nack() {
    let mut model = Model::new();
    let first = model.effects;
    let (good, bad, _) = poisoned(&mut model);
    model.push(&good, (1, 1));
    model.push(&bad, (1, 2));
    let last = model.effects;
    for at in first + 1..=last {
        let mut model = Model::new();
        let (good, bad, leaf) = poisoned(&mut model);
        model.kill = Some((at, Crash::Agent));
        model.push(&good, (1, 1));
        if model.core.facts().applied.is_none() {
            model.push(&good, (1, 1));
        }
        model.push(&bad, (1, 2));
        if last_refusal(&model).is_none() {
            model.push(&bad, (1, 3));
        }
        assert!(model.kill.is_none());
        assert!(model.scalwsd.crashes <= 2, "effect {at}: {} crashes", model.scalwsd.crashes);
        assert_eq!(model.core.facts().quarantined, vec![leaf], "effect {at}");
        assert_eq!(last_refusal(&model).map(|r| r.1), Some(vec![leaf]), "effect {at}");
        model.assert_consistent();
    }
}

#[test]
fn an_inconclusive_check_retries_once_then_reports_all_puts() {
    let mut model = Model::new();
    let (good, bad, _) = poisoned(&mut model);
    model.scalwsd.check_is_blind = true;
    model.push(&good, (1, 1));
    model.push(&bad, (1, 2));
    assert_eq!(model.scalwsd.crashes, 2);
    let mut blamed: Vec<Digest> = bad
        .iter()
        .filter(|(key, _)| !good.contains_key(*key))
        .map(|(key, (body, _))| digest::leaf(key, body))
        .collect();
    let (code, mut leaves, transient) = last_refusal(&model).unwrap();
    blamed.sort_unstable();
    leaves.sort_unstable();
    assert_eq!((code, leaves, transient), (rejection::CRASHED, blamed, false));
    assert_eq!(model.core.facts().quarantined, [], "nothing is quarantined locally");
    model.assert_consistent();
    // The crashes had an external cause. The controller retries because other proxies have it live.
    model.scalwsd.crashing.clear();
    model.push(&bad, (1, 3));
    assert_eq!(model.core.facts().root, root_of(&bad));
    model.assert_consistent();
}

#[test]
fn crashes_during_a_large_reload_are_transient() {
    let mut model = Model::new();
    let (_, mut bad, _) = poisoned(&mut model);
    model.scalwsd.check_is_blind = true;
    for number in 0..64 {
        resource(&mut bad, &format!("r{number}"), "1", &[]);
    }
    model.push(&bad, (1, 1));
    assert_eq!(last_refusal(&model), Some((rejection::CRASH_LOOP, Vec::new(), true)));
    assert_eq!((model.scalwsd.crashes, model.core.facts().quarantined), (2, Vec::new()));
    model.scalwsd.crashing.clear();
    model.push(&bad, (1, 1));
    assert_eq!(model.core.facts().root, root_of(&bad));
    model.assert_consistent();
}

#[test]
fn an_accepted_resource_that_crashes_scalwsd_is_reported() {
    let mut model = Model::new();
    let mut good = Desired::new();
    resource(&mut good, "good", "of its own", &[]);
    model.push(&good, (1, 1));
    let mut next = good.clone();
    let key = proxy_api::Key::new("fragment", "good");
    model.scalwsd.crashing.insert(good[&key].0.clone());
    resource(&mut next, "more", "1", &[]);
    model.push(&next, (1, 2));
    let leaf = digest::leaf(&key, &good[&key].0);
    assert_eq!(last_refusal(&model), Some((rejection::CRASHED, vec![leaf], false)));
}

#[test]
fn a_crash_during_a_reload_is_not_blamed_on_a_member_set() {
    let reload = || Input::Reloaded { result: Err(CallError::Gone), timings: Timings::default() };
    let members = || Input::MembersUpdated(Err(CallError::Gone));
    // The connections can report the crash in any order.
    assert_no_member_set_is_blamed(&|_| vec![Input::Down]);
    assert_no_member_set_is_blamed(&|_| vec![members(), reload(), Input::Down]);
    assert_no_member_set_is_blamed(&|_| vec![reload(), members(), Input::Down]);
    assert_no_member_set_is_blamed(&|_| vec![reload(), Input::Down]);
}

#[test]
fn a_crash_between_a_reload_and_its_read_back_is_not_blamed_on_a_member_set() {
    let loaded = |root| {
        let response = proxy_api::admin::ReloadResponse { root, changed: 1, not_live: Vec::new() };
        Input::Reloaded { result: Ok(response), timings: Timings::default() }
    };
    let read_back = || Input::ReadBack { result: Err(CallError::Gone), took_us: 0 };
    let members = || Input::MembersUpdated(Err(CallError::Gone));
    assert_no_member_set_is_blamed(&|root| vec![loaded(root), Input::Down]);
    assert_no_member_set_is_blamed(&|root| vec![loaded(root), members(), read_back(), Input::Down]);
    assert_no_member_set_is_blamed(&|root| vec![loaded(root), read_back(), members(), Input::Down]);
}

/// `ends` gets the root that is being loaded, and returns the inputs that end in a crash.
fn assert_no_member_set_is_blamed(ends: &dyn Fn(Digest) -> Vec<Input>) {
    let mut model = Model::new();
    let mut desired = Desired::new();
    resource(&mut desired, "a", "1", &[]);
    let transfer = model.transfer_to(&desired, (1, 1));
    let root = transfer.root;
    // scalwsd crashes twice with both calls in flight.
    let set = MemberSet::new("ns/svc:80/tcp", vec!["10.0.0.1:80".into()]);
    let change = MembersChange::Full(vec!["10.0.0.1:80".into()]);
    let change = MemberChange { seq: 1, set: "ns/svc:80/tcp".into(), change, digest: Prefix::of(&set.digest) };
    let mut reported = model.core.step(Input::Transfer(Box::new(transfer)));
    reported.extend(model.core.step(Input::Members(change)));
    for start in ["x", "y", "z"] {
        assert!(reported.iter().any(|effect| matches!(effect, Effect::Reload { .. })), "{start}: {reported:?}");
        reported = ends(root).into_iter().flat_map(|end| model.core.step(end)).collect();
        let response = proxy_api::admin::ConfigResponse { start: start.to_owned(), ..model.scalwsd.config() };
        reported.extend(model.core.step(Input::Up(response)));
        if reported.iter().any(|effect| matches!(effect, Effect::Check { .. })) {
            reported.extend(model.core.step(Input::Checked { dead: Vec::new() }));
        }
        if reported.iter().any(|effect| matches!(effect, Effect::ListUpstreams)) {
            reported.extend(model.core.step(Input::Upstreams(Vec::new())));
        }
        let refused = |effect: &Effect| matches!(effect, Effect::Report(Report::MembersRefused { .. }));
        assert!(!reported.iter().any(refused), "{start}: {reported:?}");
        if reported.iter().any(|effect| matches!(effect, Effect::Report(Report::Refused { .. }))) {
            return;
        }
    }
    panic!("the configuration was never given up");
}

#[test]
fn a_rejected_commit_is_rolled_back_with_its_keys() {
    let mut model = Model::new();
    let mut desired = Desired::new();
    resource(&mut desired, "a", "1", &[]);
    model.push(&desired, (1, 1));
    let before = model.volume.config.clone();
    let good = desired.clone();
    let secret = model.secret("a key");
    resource(&mut desired, "bad", "2", &[secret]);
    model.scalwsd.refused.insert(desired[&proxy_api::Key::new("fragment", "bad")].0.clone());
    model.push(&desired, (1, 2));
    assert_eq!(last_refusal(&model), Some((rejection::PROXY_ERROR, Vec::new(), false)));
    assert_eq!(model.volume.config, before);
    model.assert_consistent();
    assert_eq!(model.core.facts().root, root_of(&good));
}

#[test]
fn a_full_volume_causes_a_transient_rejection() {
    let mut model = Model::new();
    let mut desired = Desired::new();
    resource(&mut desired, "a", "1", &[]);
    model.push(&desired, (1, 1));
    let used = model.volume.config.len() + model.volume.members.len();
    let secret = model.secret("a key of some length");
    resource(&mut desired, "b", "a body that needs room", &[secret]);
    for room in 0..1_000 {
        model.volume.limit = Some(used + room);
        model.reports.clear();
        model.push(&desired, (1, 2));
        match last_refusal(&model) {
            Some(refusal) => assert_eq!(refusal, (rejection::VOLUME, Vec::new(), true)),
            // If only the `accepted` record does not fit, a restart recovers from what scalwsd runs.
            None if model.fatal.is_some() => {
                model.volume.limit = None;
                model.fatal = None;
                model.restart_agent();
                break;
            }
            None => break,
        }
        model.assert_consistent();
    }
    assert_eq!(model.core.facts().root, root_of(&desired));
    model.assert_consistent();
}

#[test]
fn lower_epochs_and_versions_are_refused_across_a_restart() {
    let mut model = Model::new();
    let mut desired = Desired::new();
    resource(&mut desired, "a", "1", &[]);
    model.push(&desired, (3, 5));
    model.feed(Input::Epoch(4));
    model.restart_agent();
    assert_eq!(model.core.facts().highest_epoch, 4);
    resource(&mut desired, "a", "2", &[]);
    for version in [(3, 6), (3, 4), (2, 9)] {
        model.reports.clear();
        model.push(&desired, version);
        // The rejection is transient: a later leader may send the same configuration.
        assert_eq!(last_refusal(&model), Some((rejection::FENCED, Vec::new(), true)), "{version:?}");
    }
    model.push(&desired, (4, 1));
    assert_eq!(model.core.facts().applied, Some((Version::new(4, 1), root_of(&desired))));
    model.reports.clear();
    resource(&mut desired, "a", "3", &[]);
    model.push(&desired, (4, 1));
    assert_eq!(last_refusal(&model).map(|r| r.0), Some(rejection::FENCED), "the same version with another root");
}

#[test]
fn an_equal_root_at_a_new_generation_is_journaled_without_a_reload() {
    let mut model = Model::new();
    let mut desired = Desired::new();
    resource(&mut desired, "a", "1", &[]);
    model.push(&desired, (1, 1));
    let root = root_of(&desired);
    let effects = model.core.step(Input::Adopt { version: Version::new(2, 1), root });
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::Reload { .. })));
    for effect in effects {
        model.volume.perform(&effect);
    }
    model.assert_consistent();
    assert_eq!(model.core.facts().applied, Some((Version::new(2, 1), root)));
}

#[test]
fn an_empty_configuration_on_an_empty_volume_is_loaded_once() {
    let mut model = Model::new();
    let root = root_of(&Desired::new());
    model.feed(Input::Adopt { version: Version::new(1, 1), root });
    assert_eq!(model.core.facts().applied, Some((Version::new(1, 1), root)));
    assert_eq!(model.scalwsd.config().commit, 1);
    assert_eq!(model.core.facts().scalwsd, ScalwsdState::Ready);
    model.assert_consistent();
    model.feed(Input::Adopt { version: Version::new(2, 1), root });
    assert_eq!(model.core.facts().applied, Some((Version::new(2, 1), root)));
    assert_eq!(model.scalwsd.config().commit, 1);
}

#[test]
fn an_invalid_body_is_rejected() {
    let mut model = Model::new();
    for body in ["{ }", "{}\n", "{", "{\"a\":\"\u{1}\"}"] {
        let mut desired = Desired::new();
        desired.insert(proxy_api::Key::new("pool", "x"), (Bytes::from(body), Vec::new()));
        model.reports.clear();
        model.push(&desired, (1, 1));
        assert_eq!(last_refusal(&model).map(|r| r.0), Some(rejection::INVALID_BODY), "{body:?}");
        model.assert_consistent();
    }
}

#[test]
fn a_leaf_with_a_corrupt_key_file_is_absent_until_resent() {
    let mut model = Model::new();
    let secret = model.secret("a key");
    let mut desired = Desired::new();
    resource(&mut desired, "plain", "1", &[]);
    let without = root_of(&desired);
    resource(&mut desired, "tls", "1", &[secret]);
    model.push(&desired, (1, 1));
    model.volume.keys.insert(secret, b"something else".to_vec());
    model.restart_agent();
    let facts = model.core.facts();
    assert_eq!((facts.root, facts.applied.map(|a| a.1)), (without, Some(root_of(&desired))));
    assert!(!model.core.has_secret(&secret));
    model.push(&desired, (1, 1));
    assert_eq!(model.core.facts().root, root_of(&desired));
    model.assert_consistent();
}

#[test]
fn a_journal_twice_its_live_size_is_compacted() {
    let mut model = Model::new();
    let mut desired = Desired::new();
    let filler = "x".repeat(4_000);
    for generation in 1..=80u64 {
        resource(&mut desired, &format!("r{}", generation % 8), &format!("{generation}{filler}"), &[]);
        model.push(&desired, (1, generation));
        model.assert_consistent();
        assert!(model.volume.config.len() < 160_000, "{} bytes", model.volume.config.len());
    }
    assert_eq!(model.core.facts().applied.map(|a| a.0), Some(Version::new(1, 80)));
    model.restart_agent();
    model.restart_scalwsd();
    model.assert_consistent();
}

#[test]
fn a_compaction_that_finds_no_room_leaves_the_old_journal() {
    let mut model = Model::new();
    model.volume.limit = Some(100_000);
    let mut desired = Desired::new();
    resource(&mut desired, "big", &"y".repeat(40_000), &[]);
    model.push(&desired, (1, 1));
    let mut filler = 0;
    while model.volume.config.len() < 90_000 {
        filler += 1;
        resource(&mut desired, "small", &format!("{filler}{}", "z".repeat(1_000)), &[]);
        model.push(&desired, (1, 1 + filler));
        model.assert_consistent();
    }
    assert_eq!(model.core.facts().root, root_of(&desired));
    model.restart_agent();
    assert_eq!(model.core.facts().root, root_of(&desired));
}

#[test]
fn a_corrupt_journal_is_discarded_except_for_its_epoch() {
    let mut model = Model::new();
    let mut desired = Desired::new();
    resource(&mut desired, "a", "1", &[]);
    model.push(&desired, (1, 1));
    let good = model.volume.config.len();
    resource(&mut desired, "b", "1", &[]);
    model.push(&desired, (1, 2));
    model.volume.config[good + 20] ^= 0x20;
    model.restart_scalwsd();
    model.restart_agent();
    assert_eq!((model.core.facts().applied, model.core.facts().highest_epoch), (None, 1));
    model.assert_consistent();
    model.push(&desired, (1, 3));
    assert_eq!(model.core.facts().root, root_of(&desired));
    model.assert_consistent();
}

#[test]
fn a_not_live_change_is_reported_without_a_reload() {
    let mut model = Model::new();
    let mut desired = Desired::new();
    resource(&mut desired, "a", "1", &[]);
    model.push(&desired, (1, 1));
    model.reports.clear();
    model.feed(Input::Poll);
    assert!(model.reports.is_empty());
    let taken =
        NotLive { resource: "listener/tcp/80".to_owned(), code: "port_taken".to_owned(), message: "taken".to_owned() };
    model.scalwsd.not_live = vec![taken.clone()];
    model.feed(Input::Poll);
    assert_eq!(model.reports, vec![Report::NotLiveChanged(vec![taken])]);
}

#[test]
fn a_diverged_scalwsd_is_reloaded() {
    let mut model = Model::new();
    let mut desired = Desired::new();
    resource(&mut desired, "a", "1", &[]);
    model.push(&desired, (1, 1));
    model.scalwsd.state.clear();
    model.feed(Input::Poll);
    model.assert_consistent();
    model.feed(Input::Down);
    assert_eq!(model.core.facts().scalwsd, ScalwsdState::Down);
    model.scalwsd.state.clear();
    let response = model.scalwsd.config();
    model.feed(Input::Up(response));
    model.assert_consistent();
    assert_eq!(model.core.facts().scalwsd, ScalwsdState::Ready);
}

#[test]
fn a_member_delta_falls_back_to_put_or_resync() {
    let mut model = Model::new();
    model.put_set(1, "ns/svc:80/tcp", &["10.0.0.1:80"]);
    let base = MemberSet::new("ns/svc:80/tcp", vec!["10.0.0.1:80".into()]);
    let next = MemberSet::new("ns/svc:80/tcp", vec!["10.0.0.1:80".into(), "10.0.0.2:80".into()]);
    let delta = |seq, base: Digest, digest: Digest| {
        let change =
            MembersChange::Delta { base: Prefix::of(&base), add: vec!["10.0.0.2:80".into()], remove: Vec::new() };
        Input::Members(MemberChange { seq, set: "ns/svc:80/tcp".into(), change, digest: Prefix::of(&digest) })
    };
    // scalwsd lost the set: the patch conflicts and the whole set is put.
    model.scalwsd.sets.clear();
    model.feed(delta(2, base.digest, next.digest));
    model.assert_consistent();
    assert_eq!(model.core.member_set("ns/svc:80/tcp"), Some(next.clone()));
    model.reports.clear();
    model.feed(delta(3, Digest([9; 32]), next.digest));
    let root = model.core.facts().member_root;
    let asked = Report::MembersBaseUnknown { set: "ns/svc:80/tcp".into() };
    assert_eq!(model.reports, vec![asked, Report::MembersApplied { seq: 3, root }]);
    model.feed(Input::Members(MemberChange {
        seq: 4,
        set: "ns/svc:80/tcp".into(),
        change: MembersChange::Drop,
        digest: Prefix::of(&Digest([0; 32])),
    }));
    model.assert_consistent();
    assert_eq!(model.core.member_sets().len(), 0);
}

#[test]
fn a_member_set_that_crashes_scalwsd_twice_is_rejected() {
    let mut model = Model::new();
    model.put_set(1, "ns/svc:80/tcp", &["10.0.0.1:80"]);
    model.scalwsd.crashing_member = Some("10.6.6.6:80".into());
    model.reports.clear();
    model.put_set(2, "ns/svc:80/tcp", &["10.6.6.6:80"]);
    assert_eq!(model.scalwsd.crashes, 2);
    assert!(matches!(
        &model.reports[..],
        [Report::MembersRefused { seq: 2, code: rejection::CRASHED, .. }, Report::MembersApplied { seq: 2, .. }]
    ));
    model.assert_consistent();
    // Other sets still apply, and this one is not retried.
    model.put_set(3, "ns/other:80/tcp", &["10.0.0.3:80"]);
    model.put_set(4, "ns/svc:80/tcp", &["10.6.6.6:80"]);
    assert_eq!(model.scalwsd.crashes, 2);
    model.assert_consistent();
    assert_eq!(model.core.member_sets().len(), 2);
}

#[test]
fn member_sets_are_reconciled_after_a_scalwsd_restart() {
    let mut model = Model::new();
    model.put_set(1, "ns/a:80/tcp", &["10.0.0.1:80"]);
    model.put_set(2, "ns/b:80/tcp", &[]);
    model.feed(Input::Down);
    model.scalwsd.sets.remove("ns/a:80/tcp");
    model.scalwsd.sets.insert("ns/c:80/tcp".into(), MemberSet::new("ns/c:80/tcp", Vec::new()));
    let response = model.scalwsd.config();
    model.feed(Input::Up(response));
    model.assert_consistent();
}

#[test]
fn a_torn_member_journal_is_truncated_and_reconciled() {
    let mut model = Model::new();
    model.put_set(1, "ns/a:80/tcp", &["10.0.0.1:80"]);
    model.put_set(2, "ns/a:80/tcp", &["10.0.0.2:80"]);
    for len in (1..model.volume.members.len()).rev() {
        model.volume.members.truncate(len);
        model.restart_agent();
        model.assert_consistent();
    }
}

/// Returns a model with a compaction in progress, and its desired state.
fn compacting_model() -> (Model, Desired, u64) {
    let mut model = Model::new();
    model.slow_compaction = true;
    let mut desired = Desired::new();
    let secret = model.secret("key");
    resource(&mut desired, "kept", "1", &[secret]);
    let mut generation = 0;
    while model.compacting.is_none() {
        generation += 1;
        resource(&mut desired, "big", &format!("{generation}{}", "y".repeat(9_000)), &[]);
        model.push(&desired, (1, generation));
        assert!(generation < 100, "a growing journal is compacted");
    }
    (model, desired, generation)
}

#[test]
fn compaction_does_not_block_members_or_drop_inputs() {
    let (mut model, mut desired, generation) = compacting_model();
    let before = model.volume.config.clone();
    // Members, a new epoch, a restart of scalwsd, a poll, a stream that ends, and a whole new configuration.
    model.put_set(7, "a/b:80/tcp", &["10.0.0.1:80"]);
    assert!(model.reports.iter().any(|r| matches!(r, Report::MembersApplied { seq: 7, .. })), "members do not wait");
    model.feed(Input::StreamEnded);
    model.feed(Input::Epoch(5));
    model.restart_scalwsd();
    model.feed(Input::Down);
    let up = model.scalwsd.config();
    model.feed(Input::Up(up));
    model.feed(Input::Poll);
    desired.remove(&proxy_api::Key::new("fragment", "kept"));
    resource(&mut desired, "new", "2", &[]);
    model.push(&desired, (5, generation + 1));
    assert_eq!(model.volume.config, before, "the old file is unchanged");
    let journal = proxy_api::Replay::of(&model.compacting.clone().unwrap().to_vec()).journal.unwrap();
    model.end_compaction();
    let replay = proxy_api::Replay::of(&model.volume.config);
    assert_eq!((replay.journal.as_deref(), replay.highest_epoch), (Some(&*journal), 5));
    assert_eq!(model.core.facts().applied, Some((Version::new(5, generation + 1), root_of(&desired))));
    model.assert_consistent();
    model.restart_agent();
    assert_eq!(model.core.facts().highest_epoch, 5);
    model.assert_consistent();
}

#[test]
fn an_epoch_reset_keeps_the_configuration_and_accepts_any_controller() {
    for torn in ["", "{\"half\": \"of a li"] {
        let mut model = Model::new();
        let mut desired = Desired::new();
        let secret = model.secret("key");
        resource(&mut desired, "kept", "1", &[secret]);
        model.put_set(1, "a/b:80/tcp", &["10.0.0.1:80"]);
        model.push(&desired, (3_000_000_000_001, 4));
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("config.jsonl");
        std::fs::write(&file, [&*model.volume.config, torn.as_bytes()].concat()).unwrap();
        volume::forget_epoch(dir.path()).unwrap();
        model.volume.config = std::fs::read(&file).unwrap();
        model.restart_agent();
        let facts = model.core.facts();
        assert_eq!((facts.highest_epoch, facts.applied), (0, Some((Version::new(0, 0), root_of(&desired)))));
        assert_eq!(facts.scalwsd, ScalwsdState::Ready, "what scalwsd runs is still what is accepted");
        assert_eq!((model.scalwsd.sets.len(), model.volume.keys.len()), (1, 1), "members and keys stay");
        model.assert_consistent();
        resource(&mut desired, "new", "2", &[]);
        model.push(&desired, (1, 1));
        assert_eq!(model.core.facts().applied, Some((Version::new(1, 1), root_of(&desired))));
        model.assert_consistent();
    }
}

#[test]
fn a_crash_during_compaction_preserves_the_state() {
    let (mut model, desired, _) = compacting_model();
    let applied = model.core.facts().applied;
    model.slow_compaction = false;
    model.restart_agent();
    assert_eq!(model.core.facts().applied, applied);
    assert!(model.volume.config.len() < 40_000, "compaction eventually succeeds: {} bytes", model.volume.config.len());
    assert_eq!(model.core.facts().root, root_of(&desired));
    model.assert_consistent();
}

#[test]
fn queued_work_uses_the_old_journal_after_a_failed_compaction() {
    let (mut model, mut desired, generation) = compacting_model();
    resource(&mut desired, "new", "2", &[]);
    model.push(&desired, (2, generation + 1));
    let len = model.volume.config.len();
    let journal = proxy_api::Replay::of(&model.compacting.take().unwrap().to_vec()).journal.unwrap();
    model.feed(Input::Replaced { file: agent::core::File::Config, len: None });
    assert!(model.volume.config.len() > len, "it was appended to");
    assert_ne!(proxy_api::Replay::of(&model.volume.config).journal.as_deref(), Some(&*journal));
    assert_eq!(model.core.facts().root, root_of(&desired));
    assert_eq!(model.compacting, None, "not again before it has grown");
    model.assert_consistent();
}
