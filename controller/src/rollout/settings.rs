//! Decides which settings of one ProxyFleet are translated: those of the object, or the last good ones. They are never
//! mixed, because a mixture can admit a client that both versions deny. Only new blocked ranges, which admit nobody, are
//! taken from invalid settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use proxy_api::Digest;
use serde::{Deserialize, Serialize};
use status::{Rollout, RolloutState};
use translate::Object;
use translate::objects::{PROMOTE_ANNOTATION, ProxyFleet, ProxySettings};

use crate::changes::changed_fields;

/// With this value of [`PROMOTE_ANNOTATION`], no change needs a trial.
const ALWAYS: &str = "always";

/// The settings that all proxies of a fleet serve outside a trial. The leader stores them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LastGood {
    uid: String,
    /// The ProxyFleet's generation when it had these settings, or 0.
    generation: i64,
    settings: ProxySettings,
    /// The value of [`PROMOTE_ANNOTATION`] that was last seen.
    promotion: String,
    /// How these settings were rolled out, if they were changed.
    result: String,
    /// The [`digest`] of the settings that were rolled back, and why.
    rolled_back: Option<(Digest, String)>,
}

impl LastGood {
    /// Adds the blocked ranges of `wanted`. They are stored, so that neither another mistake nor a rollback lifts them.
    fn add_blocked_ranges(&mut self, wanted: &ProxySettings) {
        let blocked = &mut self.settings.blocked_source_ranges;
        let mut only_old = BTreeSet::from_iter(blocked.iter().copied());
        if wanted.blocked_source_ranges.iter().all(|range| only_old.contains(range)) {
            return;
        }
        for range in &wanted.blocked_source_ranges {
            only_old.remove(range);
        }

        // A full list loses only ranges that the administrator has removed.
        let all = wanted.blocked_source_ranges.iter().copied().chain(only_old);
        *blocked = all.take(ProxySettings::NETWORKS_MAX).collect();
    }
}

/// The digest of rolled-back settings is stored, so a new field must not be serialized while it has its default.
fn digest(settings: &ProxySettings) -> Digest {
    Digest::of(&serde_json::to_vec(settings).unwrap_or_default())
}

/// The wanted and the last good settings of a fleet.
#[derive(Debug)]
pub(super) struct FleetSettings {
    pub(super) wanted: ProxyFleet,
    /// `None` if the ProxyFleet has never been valid, so that its routes fail closed.
    pub(super) last_good: Option<LastGood>,
}

impl FleetSettings {
    /// The first valid settings need no trial. A rollback could only lead to the defaults, which protect nothing.
    pub(super) fn new(wanted: ProxyFleet) -> FleetSettings {
        FleetSettings { wanted, last_good: None }
    }

    pub(super) fn changes_proxy_protocol(&self) -> bool {
        let wanted = &self.wanted.spec.settings.proxy_protocol_source_ranges;
        self.last_good.as_ref().is_some_and(|good| good.settings.proxy_protocol_source_ranges != *wanted)
    }

    /// Takes what the leader has stored, unless that is of another object or older.
    pub(super) fn restore(&mut self, stored: &LastGood) {
        let is_newer = self.last_good.as_ref().is_none_or(|own| own.generation <= stored.generation);
        if *stored.uid == *self.wanted.metadata.uid && is_newer {
            self.last_good = Some(stored.clone());
        }
    }

    /// Accepts the wanted settings if they need no trial, and returns the state of their rollout.
    pub(super) fn reconcile(&mut self) -> Rollout {
        let ProxyFleet { metadata, spec, .. } = &self.wanted;
        // A relist shows an object that was deleted and created again as an update.
        if let Some(good) = self.last_good.as_mut().filter(|good| *good.uid != *metadata.uid) {
            good.uid = metadata.uid.to_string();
            good.generation = 0;
        }
        if let Some(invalid) = translate::invalid_access_control(&self.wanted) {
            let Some(good) = &mut self.last_good else { return Rollout::default() };
            good.add_blocked_ranges(&spec.settings);
            let message = format!(
                "{}: {}; this is an access control setting, so all proxies keep the last good settings, apart from \
                 new blockedSourceRanges",
                invalid.field, invalid.why
            );
            return Rollout { state: RolloutState::Rejected, message, invalid_field: Some(invalid.field) };
        }
        let first =
            || LastGood { uid: metadata.uid.to_string(), settings: (*spec.settings).clone(), ..LastGood::default() };
        let good = self.last_good.get_or_insert_with(first);
        if good.settings != *spec.settings {
            good.result.clear();
        }
        if !spec.needs_trial(&good.settings) {
            good.settings.clone_from(&spec.settings);
        }

        let promotion = metadata.annotations.get(PROMOTE_ANNOTATION).unwrap_or(&good.promotion).to_owned();
        let is_promoted = promotion == ALWAYS && metadata.annotations.get(PROMOTE_ANNOTATION).is_some()
            || promotion != good.promotion;
        good.promotion = promotion;
        if good.settings == *spec.settings {
            good.generation = metadata.generation;
            good.rolled_back = None;
            return Rollout::new(RolloutState::Complete, good.result.clone());
        }
        if is_promoted {
            self.promote(&format!("promoted by the annotation {PROMOTE_ANNOTATION}"));
            return self.reconcile();
        }
        match good.rolled_back.as_ref().filter(|(rolled_back, _)| *rolled_back == digest(&spec.settings)) {
            Some((_, message)) => Rollout::new(RolloutState::RolledBack, message.clone()),
            None => Rollout::new(RolloutState::Preparing, format!("preparing to try {}", self.change())),
        }
    }

    /// Describes the difference between the wanted and the last good settings.
    pub(super) fn change(&self) -> String {
        let fields = changed_fields(&self.last_good.as_ref().map(|good| &good.settings), &self.wanted.spec.settings);
        match self.wanted.metadata.generation {
            0 => format!("the change to {fields}"),
            generation => format!("the change to {fields} (generation {generation})"),
        }
    }

    pub(super) fn promote(&mut self, why: &str) {
        let result = format!("rolled out {}: {why}", self.change());
        if let Some(good) = &mut self.last_good {
            good.settings.clone_from(&self.wanted.spec.settings);
            good.result = result;
        }
    }

    pub(super) fn roll_back(&mut self, why: &str) {
        let message = format!(
            "rolled back {}: {why}. All proxies serve the last good settings, so no protection that the change adds is \
             in effect. Revert it, or run `scalwsctl rollout promote`. Until then, an edit of tenancy or \
             blockedSourceRanges applies it too",
            self.change()
        );
        if let Some(good) = &mut self.last_good {
            good.rolled_back = Some((digest(&self.wanted.spec.settings), message));
        }
    }

    /// Returns the ProxyFleet to translate in a state.
    pub(super) fn object(&self, state: RolloutState) -> Arc<Object> {
        let mut fleet = self.wanted.clone();
        if let Some(good) = &self.last_good
            && state != RolloutState::Trying
        {
            *fleet.spec.settings = good.settings.clone();
        }
        if state == RolloutState::Rejected {
            fleet.bad_settings = Box::default();
        }
        Arc::new(Object::ProxyFleet(Box::new(fleet)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn fleet(rollout: &Value, settings: &Value) -> ProxyFleet {
        let spec = json!({"workload": {"kind": "Deployment", "name": "a"}, "rollout": rollout, "settings": settings});
        serde_json::from_value(json!({"metadata": {"namespace": "a", "name": "a"}, "spec": spec})).unwrap()
    }

    fn invalid_with(blocked: &Value) -> ProxyFleet {
        let global_auth = json!({"url": "http://sso.test/$no_such_variable"});
        fleet(
            &json!({}),
            &json!({"blockedSourceRanges": blocked, "blockedUserAgents": ["a"], "globalAuth": global_auth}),
        )
    }

    #[test]
    fn invalid_settings_add_blocked_ranges_and_remove_none() {
        let blocking = |ranges: Value| fleet(&json!({}), &json!({"blockedSourceRanges": ranges}));
        let mut settings = FleetSettings::new(blocking(json!(["192.0.2.1"])));
        settings.reconcile();

        for wanted in [json!(["192.0.2.2"]), json!([])] {
            settings.wanted = invalid_with(&wanted);
            let state = settings.reconcile().state;
            assert_eq!(state, RolloutState::Rejected);
            assert_eq!(*settings.object(state), Object::ProxyFleet(blocking(json!(["192.0.2.2", "192.0.2.1"])).into()));
        }

        settings.wanted = blocking(json!([]));
        let state = settings.reconcile().state;
        assert_eq!(*settings.object(state), Object::ProxyFleet(blocking(json!([])).into()));
    }

    #[test]
    fn invalid_settings_cannot_grow_the_blocked_ranges_beyond_their_limit() {
        let mut settings = FleetSettings::new(fleet(&json!({}), &json!({"blockedSourceRanges": ["192.0.2.1"]})));
        settings.reconcile();
        let full = (0..ProxySettings::NETWORKS_MAX).map(|number| format!("2001:db8::{number:x}"));
        settings.wanted = invalid_with(&full.collect());
        settings.reconcile();
        let blocked = settings.last_good.unwrap().settings.blocked_source_ranges;
        assert_eq!(blocked, settings.wanted.spec.settings.blocked_source_ranges);
    }

    #[test]
    fn every_edit_is_served_whole_or_not_at_all() {
        // Each version has a number that is equal where `tenancy` and `blockedSourceRanges` are.
        let versions = [
            (0, json!({})),
            (0, json!({"blockedUserAgents": ["bot"]})),
            (0, json!({"globalAuth": {"url": "https://sso.example.com/"}})),
            (0, json!({"defaultAllowSourceRanges": ["10.0.0.0/8"]})),
            (0, json!({"forwarded": {"trustedProxies": ["10.0.0.0/8"]}, "proxyProtocolSourceRanges": ["10.0.0.0/8"]})),
            (1, json!({"blockedSourceRanges": ["192.0.2.0/24"]})),
            (1, json!({"blockedSourceRanges": ["192.0.2.0/24"], "blockedUserAgents": ["bot"]})),
            (2, json!({"tenancy": {"requireAssignment": true}, "blockedUserAgents": ["bot"]})),
        ];
        let pairs = versions.iter().flat_map(|one| versions.iter().map(move |other| [one, other]));

        for (rollout, is_canary) in [(json!({}), false), (json!({"strategy": "Canary"}), true)] {
            let mut settings = FleetSettings::new(fleet(&rollout, &json!({})));
            let mut served = &versions[0];
            for edit in pairs.clone().flatten() {
                settings.wanted = fleet(&rollout, &edit.1);
                if settings.reconcile().state == RolloutState::Preparing {
                    settings.roll_back("clients failed");
                }
                if !is_canary || edit.0 != served.0 {
                    served = edit;
                }

                let state = settings.reconcile().state;
                assert_eq!(state, if served == edit { RolloutState::Complete } else { RolloutState::RolledBack });
                assert_eq!(*settings.object(state), Object::ProxyFleet(fleet(&rollout, &served.1).into()), "{edit:?}");
            }
        }
    }
}
