//! Keeps a deleted class, or the objects of a deleted CRD, in effect until an operator confirms (ADR 0005).
//!
//! Only a cluster's administrators can delete either, so no tenant can cause this. Other changes are not affected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use translate::{BUILTIN_CLASS, BUILTIN_GATEWAY_CLASSES, Change, Engine, Object, ObjectId, ObjectKind};

use super::GUARDED_FROM;

/// What the leader stores for its successors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StoredDefinitions {
    /// The classes in effect, each with whether its deletion awaits confirmation.
    classes: Vec<(Value, bool)>,
    /// The number of objects that await confirmation, by kind.
    pub(crate) kinds: BTreeMap<String, usize>,
    /// The number of confirmations so far, by which followers learn of one.
    confirmations: u64,
}

/// The deletions that await confirmation. It does no I/O and reads no clock.
#[derive(Debug, Default)]
pub struct DefinitionGuard {
    /// Each class, with whether it was found to serve most hosts of a fleet.
    classes: BTreeMap<ObjectId, bool>,
    /// The objects of deleted CRDs.
    objects: BTreeSet<ObjectId>,
    /// The stored classes, until the initial sync.
    stored: Vec<(Value, bool)>,
    confirmations: u64,
}

fn is_class(kind: ObjectKind) -> bool {
    matches!(kind, ObjectKind::IngressClass | ObjectKind::GatewayClass)
}

impl DefinitionGuard {
    /// Takes the deletions that need confirmation out of `changes`. `is_crd_deleted` is the cause of all of them.
    pub fn filter(&mut self, changes: &mut Vec<Change>, is_crd_deleted: bool, engine: &Engine) {
        let mut is_used = None;
        changes.retain(|change| {
            let Some(id) = change.object_id() else { return true };
            if !matches!(change, Change::Delete(_)) {
                self.classes.remove(&id);
                self.objects.remove(&id);
                return true;
            }
            if is_class(id.kind()) {
                return !self.hold_class(id, engine);
            }
            let is_held = is_crd_deleted && *is_used.get_or_insert_with(|| engine.serves_users_of(id.kind()));
            // The garbage collector deletes the proxies of such a Gateway anyway.
            if !is_held || engine.has_own_fleet(&id) {
                return true;
            }
            self.objects.insert(id);
            false
        });
    }

    fn hold_class(&mut self, class: ObjectId, engine: &Engine) -> bool {
        let name = &*class.key().name;
        let is_builtin = match class.kind() {
            ObjectKind::IngressClass => name == BUILTIN_CLASS,
            _ => BUILTIN_GATEWAY_CLASSES.contains(&name),
        };
        if is_builtin && engine.cluster().settings().builtin_classes {
            return false;
        }
        let all = self.classes.keys().cloned().chain([class.clone()]).collect();
        let is_held =
            engine.class_usage(&all).hosts >= GUARDED_FROM && engine.class_usage(&[class.clone()].into()).objects > 0;
        if is_held {
            self.classes.insert(class, true);
        }
        is_held
    }

    /// Adds the stored classes that the initial sync lacks. [`DefinitionGuard::review`] then decides about them.
    pub fn complete_initial_sync(&mut self, changes: &mut Vec<Change>) {
        let existing: BTreeSet<_> =
            changes.iter().filter_map(Change::object_id).filter(|id| is_class(id.kind())).collect();
        for (class, is_held) in std::mem::take(&mut self.stored) {
            if let Ok(class) = Object::from_value(class)
                && !existing.contains(&class.id())
            {
                self.classes.insert(class.id(), is_held);
                changes.push(Change::Put(Arc::new(class)));
            }
        }
    }

    /// Returns the number of kept objects.
    pub fn count(&self) -> usize {
        self.classes.len() + self.objects.len()
    }

    /// Returns whether any class is kept.
    pub fn has_classes(&self) -> bool {
        !self.classes.is_empty()
    }

    /// Returns the deletions of the classes that need no confirmation after all, because nothing uses them any more.
    pub fn review(&mut self, engine: &Engine) -> Vec<Change> {
        let is_most = engine.class_usage(&self.classes.keys().cloned().collect()).hosts >= GUARDED_FROM;
        let released = self.classes.extract_if(.., |class, is_held| {
            // Otherwise a migration to another class would drop the Ingresses that have not moved yet.
            *is_held |= is_most;
            !*is_held || engine.class_usage(&[class.clone()].into()).objects == 0
        });
        released.map(|(class, _)| Change::Delete(class.reference())).collect()
    }

    /// Approves all deletions and returns them.
    pub fn confirm(&mut self) -> Vec<Change> {
        self.confirmations += 1;
        let ids = std::mem::take(&mut self.classes).into_keys().chain(std::mem::take(&mut self.objects));
        ids.map(|id| Change::Delete(id.reference())).collect()
    }

    /// Takes what the leader has stored, and returns the deletions that were confirmed there.
    pub fn restore(&mut self, stored: StoredDefinitions) -> Vec<Change> {
        let confirmed = if stored.confirmations > self.confirmations { self.confirm() } else { Vec::new() };
        self.confirmations = stored.confirmations;
        self.stored = stored.classes;
        confirmed
    }

    /// Returns what to store.
    pub fn to_stored(&self, engine: &Engine) -> StoredDefinitions {
        let classes = engine.class_manifests().map(|(id, class)| (class, self.classes.get(&id) == Some(&true)));
        StoredDefinitions { classes: classes.collect(), kinds: self.kinds(), confirmations: self.confirmations }
    }

    fn kinds(&self) -> BTreeMap<String, usize> {
        let mut kinds = BTreeMap::new();
        for object in &self.objects {
            *kinds.entry(object.kind().to_string()).or_default() += 1;
        }
        kinds
    }

    /// Returns the first deletion that awaits confirmation, and a description of all.
    pub fn unconfirmed(&self) -> Option<(ObjectId, String)> {
        let first = self.classes.keys().chain(&self.objects).next()?.clone();
        let classes = self.classes.keys().map(|class| {
            format!("{} {} was deleted, but it serves most hosts of a fleet", class.kind(), class.key().name)
        });
        let kinds =
            self.kinds().into_iter().map(|(kind, count)| format!("the CRD of {kind} was deleted with {count} objects"));
        let all: Vec<_> = classes.chain(kinds).collect();
        Some((first, format!("{}; the routes stay until you restore what was deleted or confirm", all.join("; "))))
    }
}
