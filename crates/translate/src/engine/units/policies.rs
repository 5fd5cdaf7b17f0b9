//! These units compile the RoutePolicies of a namespace.

use std::collections::{BTreeMap, BTreeSet};

use crate::engine::Engine;
use crate::objects::{NamespacedName, ObjectId, ObjectKind};
use crate::route_policy::NamespacePolicies;
use crate::stages::{Key, Unit, View};

/// Returns the keys whose values differ, or that only one of the maps has.
fn changed<'a, K: Ord, V: PartialEq>(old: &'a BTreeMap<K, V>, new: &'a BTreeMap<K, V>) -> BTreeSet<&'a K> {
    old.keys().chain(new.keys()).filter(|key| old.get(key) != new.get(key)).collect()
}

impl Engine {
    /// Queues the policies of a namespace if an object is one of them, or a target whose existence they report.
    pub(super) fn queue_policies_for(&mut self, id: &ObjectId) {
        let namespace = &id.key().namespace;
        let is_target = || self.stages.route_policies.get(namespace).is_some_and(|all| all.by_target.contains_key(id));
        if id.kind() == ObjectKind::RoutePolicy || is_target() {
            self.queue.insert(Unit::PolicyReads(namespace.clone()));
        }
    }

    /// Records which policies the filters of a route name or a fleet requires, because the URLs of those are reserved
    /// on shared hosts.
    pub(super) fn replace_filter_policies(&mut self, old: &BTreeSet<NamespacedName>, new: &BTreeSet<NamespacedName>) {
        for key in old.symmetric_difference(new) {
            let is_named = |engine: &Engine| {
                engine.stages.filter_policies.get(&key.namespace).is_some_and(|names| names.contains(key))
            };
            let was_named = is_named(self);
            self.stages.filter_policies.count(&key.namespace, key, new.contains(key));
            if was_named != is_named(self) {
                self.queue.insert(Unit::PolicyReads(key.namespace.clone()));
            }
        }
    }

    pub(super) fn policy_reads(&mut self, namespace: &str) {
        let unit = Unit::Policies(namespace.into());
        self.declare_while(&unit, !self.cluster.route_policies(namespace).is_empty());
        self.queue.insert(unit);
    }

    pub(super) fn policies(&mut self, unit: &Unit, namespace: &str) {
        let mut new = View::new(&self.cluster, &self.stages, unit).compile_policies(namespace);
        new.find_auth_users(self.stages.filter_policies.get(&namespace.into()));
        let old: NamespacePolicies = self.stages.route_policies.remove(&namespace.into()).unwrap_or_default();
        for id in changed(&old.drafts, &new.drafts) {
            self.ledger.draft(id, new.drafts.get(id).cloned());
        }
        for name in changed(&old.by_name, &new.by_name) {
            self.invalidate(&Key::RoutePolicy(name.clone()));
        }
        for target in changed(&old.by_target, &new.by_target) {
            self.invalidate(&Key::PoliciesOf(target.clone()));
        }
        for (name, user) in old.auth_users.difference(&new.auth_users) {
            self.stages.policy_auth_users.remove_nested(name, user);
            self.invalidate(&Key::PolicyAuthUsers(name.clone()));
        }
        for (name, user) in new.auth_users.difference(&old.auth_users) {
            self.stages.policy_auth_users.or_default(name).insert(user.clone(), ());
            self.invalidate(&Key::PolicyAuthUsers(name.clone()));
        }
        if !new.by_name.is_empty() {
            self.stages.route_policies.insert(namespace.into(), new);
        }
    }
}
