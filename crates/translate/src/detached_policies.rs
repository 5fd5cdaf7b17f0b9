//! Remembers the RoutePolicies that have stopped covering a target, which then gets a warning.

use std::collections::{BTreeMap, BTreeSet};

use crate::objects::{NamespacedName, Object, ObjectId};

/// How long a warning lasts, in seconds. An API server keeps an Event for as long.
const WARNING_SECONDS: u32 = 3600;

/// For each target, the policy that last left it, with the time in Unix seconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct DetachedPolicies {
    by_target: BTreeMap<ObjectId, (u32, NamespacedName)>,
    by_time: BTreeSet<(u32, ObjectId)>,
}

impl DetachedPolicies {
    pub(crate) fn get(&self, target: &ObjectId) -> Option<&NamespacedName> {
        Some(&self.by_target.get(target)?.1)
    }

    /// Notes the change of an object. `exists` says whether a target does.
    pub(crate) fn update(
        &mut self,
        old: Option<&Object>,
        new: Option<&Object>,
        now: u32,
        exists: impl Fn(&ObjectId) -> bool,
    ) {
        let Some(object) = old.or(new) else { return };
        if new.is_none() {
            self.remove(&object.id());
        }
        let [before, after] = [old, new].map(|one| one.map(Object::policy_targets).unwrap_or_default());
        for (target, section) in after.difference(&before) {
            if section.is_none() && self.get(target) == Some(object.key()) {
                self.remove(target);
            }
        }
        for (target, _) in before.difference(&after) {
            if exists(target) && !after.contains(&(target.clone(), None)) {
                self.remove(target);
                self.by_target.insert(target.clone(), (now, object.key().clone()));
                self.by_time.insert((now, target.clone()));
            }
        }
    }

    /// Removes and returns a target whose warning has expired.
    pub(crate) fn pop_expired(&mut self, now: u32) -> Option<ObjectId> {
        let (time, target) = self.by_time.first()?.clone();
        if now.saturating_sub(time) <= WARNING_SECONDS {
            return None;
        }
        self.remove(&target);
        Some(target)
    }

    fn remove(&mut self, target: &ObjectId) {
        if let Some((time, _)) = self.by_target.remove(target) {
            self.by_time.remove(&(time, target.clone()));
        }
    }
}
