//! The engine reports which Secrets and ConfigMaps are in use, so that a source can drop the data of the others.

use std::collections::BTreeSet;

use super::Engine;
use crate::collections::SmallMap;
use crate::objects::{ObjectId, ObjectKind};
use crate::stages::Key;

impl Engine {
    /// Returns whether translation reads a Secret or ConfigMap, or would if it existed.
    pub fn refers_to(&self, id: &ObjectId) -> bool {
        let is_read = |key: fn(_) -> Key| self.readers.contains_key(&key(id.key().clone()));
        match id.kind() {
            ObjectKind::Secret => is_read(Key::Certificate) || is_read(Key::Files),
            ObjectKind::ConfigMap => is_read(Key::ConfigMap),
            _ => false,
        }
    }

    /// Takes the objects for which [`Engine::refers_to`] may have changed since the last call.
    pub fn take_changed_references(&mut self) -> BTreeSet<ObjectId> {
        std::mem::take(&mut self.changed_references)
    }

    /// Returns the largest budget of a namespace among the fleets in which it has objects, in bytes.
    pub fn largest_budget(&self, namespace: &str) -> u64 {
        let scopes = self.stages.scopes_of_namespaces.get(&namespace.into()).into_iter().flat_map(SmallMap::keys);
        scopes.filter_map(|scope| self.stages.budget_of(scope)).map(|budget| budget.of(namespace)).max().unwrap_or(0)
    }

    /// Notes that a key has gained its first reader or lost its last.
    pub(super) fn note_readers_changed(&mut self, key: &Key) {
        self.queue.extend(key.source());
        self.changed_references.extend(match key {
            Key::Certificate(name) | Key::Files(name) => Some(ObjectId::new(ObjectKind::Secret, name.clone())),
            Key::ConfigMap(name) => Some(ObjectId::new(ObjectKind::ConfigMap, name.clone())),
            _ => None,
        });
    }
}
