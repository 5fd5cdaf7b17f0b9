//! Tests that the core repairs a damaged volume without disturbing the running `scalwsd`.

use agent::core::{File, Input, Report};
use proxy_api::Replay;
use push::{Version, rejection};

use crate::model::{Desired, Model, resource, root_of};

/// Returns a model with two commits and three member updates.
fn running() -> (Model, Desired) {
    let (mut model, mut desired) = (Model::new(), Desired::new());
    let secret = model.secret("a key");
    resource(&mut desired, "a", "1", &[]);
    model.push(&desired, (1, 1));
    resource(&mut desired, "b", "1", &[secret]);
    model.push(&desired, (1, 2));
    model.put_set(1, "a", &["10.0.0.1:80"]);
    model.put_set(2, "b", &["10.0.0.2:80"]);
    model.put_set(3, "a", &["10.0.0.3:80"]);
    model.reports.clear();
    (model, desired)
}

/// Calls `test` for every truncation of either journal, and for a flipped bit in every byte. The default
/// tier takes the line ends and a sample of the rest.
fn for_each_damage(test: impl Fn(Model, &Desired, File)) {
    let (volume, step) = (running().0.volume, testkit::scaled(13, 1));
    for (file, text) in [(File::Config, volume.config), (File::Members, volume.members)] {
        for at in (0..text.len()).filter(|at| at % step == 0 || text[at - 1] == b'\n' || text[*at] == b'\n') {
            let mut flipped = text.clone();
            flipped[at] ^= 1;
            for damaged in [flipped, text[..at].to_vec()] {
                let (mut model, desired) = running();
                *model.volume.file(file) = damaged;
                test(model, &desired, file);
            }
        }
    }
}

#[test]
fn a_running_agent_restores_a_journal_without_a_controller() {
    for_each_damage(|mut model, desired, file| {
        let sets = model.scalwsd.sets.clone();
        model.feed(Input::Damaged(file));
        if file == File::Config {
            assert_eq!(model.scalwsd.config().journal, Replay::of(&model.volume.config).journal, "scalwsd reopens it");
        }
        model.restart_scalwsd();
        assert_eq!((model.scalwsd.root(), &model.scalwsd.sets), (root_of(desired), &sets));
        model.assert_consistent();
    });
}

#[test]
fn an_agent_that_starts_on_a_damaged_journal_takes_nothing_from_scalwsd() {
    for_each_damage(|mut model, desired, _| {
        let sets = model.scalwsd.sets.clone();
        model.restart_agent();
        model.feed(Input::Poll);
        model.feed(Input::Compare);
        assert_eq!((model.scalwsd.root(), &model.scalwsd.sets), (root_of(desired), &sets));
        model.push(desired, (1, 2));
        assert_eq!(model.core.facts().root, root_of(desired));
        model.assert_consistent();
    });
}

#[test]
fn a_restarted_proxy_never_serves_an_older_commit_that_damage_has_exposed() {
    for_each_damage(|mut model, desired, _| {
        model.restart_agent();
        model.restart_scalwsd();
        assert!(model.scalwsd.state.is_empty() || model.scalwsd.root() == root_of(desired));
        model.push(desired, (1, 2));
        model.assert_consistent();
    });
}

#[test]
fn a_proxy_that_is_ahead_of_the_journal_goes_back_if_the_controller_wants_the_older_root() {
    let (mut model, mut desired) = (Model::new(), Desired::new());
    resource(&mut desired, "a", "1", &[]);
    model.push(&desired, (1, 1));
    let (root, len) = (root_of(&desired), model.volume.config.len());
    resource(&mut desired, "b", "1", &[]);
    model.push(&desired, (1, 2));
    model.volume.config.truncate(len);
    model.restart_agent();
    desired.pop_last();
    model.push(&desired, (1, 3));
    assert_eq!(model.core.facts().applied, Some((Version::new(1, 3), root)));
    model.assert_consistent();
}

#[test]
fn a_push_onto_a_damaged_journal_may_be_retried() {
    let (mut model, mut desired) = running();
    resource(&mut desired, "c", "1", &[]);
    let transfer = model.transfer_to(&desired, (1, 3));
    model.volume.config[0] ^= 1;
    model.feed(Input::Transfer(Box::new(transfer)));
    let reports = &model.reports;
    assert!(matches!(reports[..], [Report::Refused { code: rejection::VOLUME, transient: true, .. }]), "{reports:?}");
}

#[test]
fn a_lost_key_file_is_requested_again() {
    let (mut model, desired) = running();
    model.volume.keys.clear();
    model.feed(Input::Keys(Default::default()));
    assert_eq!(model.reports, [Report::LocalStateChanged]);
    assert_ne!(model.core.facts().root, root_of(&desired));
    assert_eq!(model.scalwsd.root(), root_of(&desired));
    model.push(&desired, (1, 2));
    model.assert_consistent();
}
