//! Isolates panics in the translation engine by skipping and reporting the change that caused them.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use translate::{Change, ClaimDates, ClaimRecord, ClusterState, Delta, Engine, Object, ObjectId, Settings};

/// The result of translating a batch of changes.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The deltas to publish, in order.
    pub deltas: Vec<Delta>,
    /// The changes that were applied.
    pub applied: Vec<Change>,
    /// Objects whose change caused a panic. Their previous version, if any, stays active.
    pub faults: Vec<ObjectId>,
}

/// An [`Engine`] that is rebuilt after a panic.
#[derive(Debug)]
pub struct Translator {
    engine: Engine,
    dates_claims: bool,
    /// The objects in the next changes whose previous version could not be decoded.
    pub(super) repaired: BTreeSet<ObjectId>,
    /// Tests make the engine panic on objects of this name.
    #[cfg(test)]
    pub(super) poison: Option<&'static str>,
}

/// The previous versions of changed objects; `None` for new objects.
type Before = BTreeMap<ObjectId, Option<Arc<Object>>>;

impl Translator {
    /// Creates a translator with an empty cluster state.
    pub fn new(settings: Settings) -> Translator {
        Translator {
            engine: Engine::new(settings),
            dates_claims: false,
            repaired: BTreeSet::new(),
            #[cfg(test)]
            poison: None,
        }
    }

    /// Sets whether the claims that edits add are dated. The result then depends on the order of changes, not only on the objects.
    pub(super) fn dating_claims(self, dates_claims: bool) -> Translator {
        Translator { dates_claims, ..self }
    }

    /// See [`Engine::restore_claim_dates`].
    pub(super) fn restore_claim_dates(&mut self, dates: ClaimDates) -> Delta {
        self.engine.restore_claim_dates(dates)
    }

    /// See [`Engine::restore_claim_record`].
    pub(super) fn restore_claim_record(&mut self, record: ClaimRecord) {
        self.engine.restore_claim_record(record);
    }

    /// Returns the active objects.
    pub fn cluster(&self) -> &ClusterState {
        self.engine.cluster()
    }

    pub(super) fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Applies changes as one batch. After a panic, applies them one at a time and skips those that panic again.
    pub fn apply(&mut self, changes: Vec<Change>) -> Outcome {
        let (before, dates) = (self.before(&changes), Arc::clone(self.cluster().claim_dates()));
        if let Some(delta) = self.attempt(changes.clone()) {
            return Outcome { deltas: vec![delta], applied: changes, faults: Vec::new() };
        }
        tracing::error!(changes = changes.len(), "translation panicked; retrying the changes one at a time");
        self.rebuild(before.as_ref(), &dates);
        let (mut outcome, record) = (Outcome::default(), self.engine.claim_record().clone());
        let has_started = before.is_some();
        for change in changes {
            let (before, dates) =
                (self.before(std::slice::from_ref(&change)), Arc::clone(self.cluster().claim_dates()));
            if let Some(delta) = self.attempt(vec![change.clone()]) {
                outcome.deltas.push(delta);
                outcome.applied.push(change);
                continue;
            }
            self.rebuild(before.as_ref(), &dates);
            if let Some(reference) = change.object_id() {
                tracing::error!(object = %reference, "translation panicked; skipping this change");
                outcome.faults.push(reference);
            }
        }
        if outcome.deltas.is_empty() {
            outcome.deltas.extend(self.attempt(Vec::new()));
        }
        if !has_started {
            // The stored dates and record apply only to a first step that has all objects.
            let mut engine = Engine::new(self.cluster().settings().clone());
            engine.restore_claim_dates(ClaimDates::clone(&dates));
            engine.restore_claim_record(record);
            let one_at_a_time = std::mem::replace(&mut self.engine, engine);
            match self.attempt(outcome.applied.clone()) {
                Some(delta) => outcome.deltas = vec![delta],
                None => self.engine = one_at_a_time,
            }
        }
        outcome
    }

    /// Returns the current versions of the changed objects, or `None` if the cluster state is empty.
    fn before(&self, changes: &[Change]) -> Option<Before> {
        let state = self.engine.cluster();
        if state.is_empty() {
            return None;
        }
        let before = changes
            .iter()
            .filter_map(Change::object_id)
            .map(|id| {
                let object = state.object(&id).cloned();
                (id, object)
            })
            .collect();
        Some(before)
    }

    fn attempt(&mut self, changes: Vec<Change>) -> Option<Delta> {
        #[cfg(test)]
        let poison = self.poison;
        let (engine, dates_claims, repaired) = (&mut self.engine, self.dates_claims, &self.repaired);
        // The engine is discarded after a panic, so its partial state is never published.
        catch_unwind(AssertUnwindSafe(|| {
            #[cfg(test)]
            assert!(!changes.iter().filter_map(Change::object_id).any(|o| Some(&*o.key().name) == poison), "poison");
            let now = Timestamp::now().as_second();
            if dates_claims { engine.apply_and_date_claims(changes, repaired, now) } else { engine.apply(changes) }
        }))
        .ok()
    }

    /// Rebuilds the engine from the state before the failed changes. Translation is deterministic, so the resulting
    /// delta is already published and can be dropped. An empty state is not applied, because its delta (the listeners)
    /// may not be published yet.
    fn rebuild(&mut self, before: Option<&Before>, dates: &ClaimDates) {
        let state = self.engine.cluster();
        let mut engine = Engine::new(state.settings().clone());
        engine.restore_claim_dates(dates.clone());
        engine.restore_claim_record(self.engine.claim_record().clone());
        if let Some(before) = before {
            let untouched = state.iter().filter(|object| !before.contains_key(&object.id()));
            let objects = untouched.chain(before.values().flatten());
            engine.apply(objects.map(|object| Change::Put(Arc::clone(object))).collect());
        }
        self.engine = engine;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use translate::Translation;

    fn map(name: &str) -> Change {
        let value = serde_json::json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name } });
        Change::Put(Arc::new(Object::from_value(value).unwrap()))
    }

    fn ingress(name: &str, host: &str) -> Change {
        let value = serde_json::json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": { "name": name },
            "spec": { "ingressClassName": "nginx", "rules": [{ "host": host, "http": { "paths": [{
                "path": "/", "pathType": "Prefix",
                "backend": { "service": { "name": "s", "port": { "number": 80 } } },
            }] } }] },
        });
        Change::Put(Arc::new(Object::from_value(value).unwrap()))
    }

    #[test]
    fn a_panic_in_the_initial_sync_still_publishes_the_listeners() {
        for changes in [vec![map("bad")], vec![map("bad"), ingress("a", "a.example")]] {
            let mut translator = Translator::new(Settings::local(80, 443));
            translator.poison = Some("bad");
            let outcome = translator.apply(changes);
            let mut seen = Translation::default();
            outcome.deltas.iter().for_each(|delta| seen.apply(delta));
            assert_eq!(outcome.faults.len(), 1);
            assert_eq!(seen, translate::translate(translator.cluster()), "including the listeners");
        }
    }

    #[test]
    fn a_change_that_panics_is_skipped() {
        let mut translator = Translator::new(Settings::local(80, 443));
        translator.poison = Some("bad");
        let mut seen = Translation::default();
        let take =
            |seen: &mut Translation, outcome: &Outcome| outcome.deltas.iter().for_each(|delta| seen.apply(delta));
        let first = translator.apply(vec![ingress("a", "a.example"), map("m")]);
        assert!(first.faults.is_empty());
        take(&mut seen, &first);
        let second = translator.apply(vec![ingress("b", "b.example"), map("bad"), ingress("a", "c.example")]);
        assert_eq!(second.faults.iter().map(ToString::to_string).collect::<Vec<_>>(), ["ConfigMap/default/bad"]);
        assert_eq!(second.applied.len(), 2);
        take(&mut seen, &second);
        assert_eq!(seen, translate::translate(translator.cluster()), "the deltas add up to a full translation");
        assert_eq!(translator.cluster().len(), 3);
        let third = translator.apply(vec![ingress("b", "d.example")]);
        take(&mut seen, &third);
        assert_eq!(seen, translate::translate(translator.cluster()));
    }
}
