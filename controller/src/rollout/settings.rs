//! Decides which settings of one ProxyFleet are translated: those of the object, or the last good ones.

use std::sync::Arc;

use proxy_api::Digest;
use serde::{Deserialize, Serialize};
use status::{Rollout, RolloutState};
use translate::Object;
use translate::objects::{ProxyFleet, ProxySettings};

use crate::changes::changed_fields;

/// A change that also gives this annotation a new value needs no trial.
const PROMOTE: &str = "scalws.io/promote";
/// With this value, no change does.
const ALWAYS: &str = "always";

/// The settings that all proxies of a fleet serve outside a trial. The leader stores them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LastGood {
    uid: String,
    /// The ProxyFleet's generation when it had these settings, or 0.
    generation: i64,
    settings: ProxySettings,
    /// The value of [`PROMOTE`] that was last seen.
    promotion: String,
    /// How these settings were rolled out, if they were changed.
    result: String,
    /// The [`trial_digest`] of the settings that were rolled back, and why.
    rolled_back: Option<(Digest, String)>,
}

/// Identifies the part of the settings that needs a trial.
pub(super) fn trial_digest(settings: &ProxySettings) -> Digest {
    let part = settings.clone().with_access_control_of(&ProxySettings::default());
    Digest::of(&serde_json::to_vec(&part).unwrap_or_default())
}

/// The wanted and the last good settings of a fleet.
#[derive(Debug)]
pub(super) struct FleetSettings {
    pub(super) wanted: ProxyFleet,
    /// `None` if the ProxyFleet has never been valid, so that its routes fail closed.
    pub(super) last_good: Option<LastGood>,
}

impl FleetSettings {
    /// `is_running` means that the fleet has been serving without a ProxyFleet, and so with the default settings.
    pub(super) fn new(wanted: ProxyFleet, is_running: bool) -> FleetSettings {
        let has_defaults = is_running && translate::invalid_access_control(&wanted).is_none();
        let last_good = has_defaults.then(|| LastGood { uid: wanted.metadata.uid.to_string(), ..LastGood::default() });
        FleetSettings { wanted, last_good }
    }

    /// Takes what the leader has stored, unless that is of another object or older.
    pub(super) fn restore(&mut self, stored: &LastGood) {
        let is_newer = self.last_good.as_ref().is_none_or(|own| own.generation <= stored.generation);
        if *stored.uid == *self.wanted.metadata.uid && is_newer {
            self.last_good = Some(stored.clone());
        }
    }

    /// Accepts the part of the wanted settings that needs no trial, and returns the state of the rest.
    pub(super) fn reconcile(&mut self) -> Rollout {
        let ProxyFleet { metadata, spec, .. } = &self.wanted;
        // A relist shows an object that was deleted and created again as an update.
        if let Some(good) = self.last_good.as_mut().filter(|good| *good.uid != *metadata.uid) {
            good.uid = metadata.uid.to_string();
            good.generation = 0;
        }
        if let Some(invalid) = translate::invalid_access_control(&self.wanted) {
            let message = format!(
                "{}: {}; this is an access control setting, so all proxies keep the last good settings",
                invalid.field, invalid.why
            );
            let rejected = Rollout { state: RolloutState::Rejected, message };
            return if self.last_good.is_some() { rejected } else { Rollout::default() };
        }
        let first =
            || LastGood { uid: metadata.uid.to_string(), settings: (*spec.settings).clone(), ..LastGood::default() };
        let good = self.last_good.get_or_insert_with(first);
        if good.settings != *spec.settings {
            good.result.clear();
        }
        good.settings = std::mem::take(&mut good.settings).with_access_control_of(&spec.settings);
        let promotion = metadata.annotations.get(PROMOTE).unwrap_or(&good.promotion).to_owned();
        let is_promoted =
            promotion == ALWAYS && metadata.annotations.get(PROMOTE).is_some() || promotion != good.promotion;
        good.promotion = promotion;
        if good.settings == *spec.settings {
            good.generation = metadata.generation;
            good.rolled_back = None;
            return Rollout { state: RolloutState::Complete, message: good.result.clone() };
        }
        if is_promoted {
            self.promote(&format!("promoted by the annotation {PROMOTE}"));
            return self.reconcile();
        }
        match good.rolled_back.as_ref().filter(|(digest, _)| *digest == trial_digest(&spec.settings)) {
            Some((_, message)) => Rollout { state: RolloutState::RolledBack, message: message.clone() },
            None => Rollout { state: RolloutState::Preparing, message: format!("preparing to try {}", self.change()) },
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
            "rolled back {}: {why}. All proxies serve the last good settings; fix the ProxyFleet, or run `scalwsctl \
             rollout promote`",
            self.change()
        );
        if let Some(good) = &mut self.last_good {
            good.rolled_back = Some((trial_digest(&self.wanted.spec.settings), message));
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
