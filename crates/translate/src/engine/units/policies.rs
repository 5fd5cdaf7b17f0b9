//! These units compile the RoutePolicies of a namespace.

use std::collections::{BTreeMap, BTreeSet};

use crate::engine::Engine;
use crate::objects::{ObjectId, ObjectKind};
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

    pub(super) fn policy_reads(&mut self, namespace: &str) {
        let unit = Unit::Policies(namespace.into());
        self.declare_while(&unit, !self.cluster.route_policies(namespace).is_empty());
        self.queue.insert(unit);
    }

    pub(super) fn policies(&mut self, unit: &Unit, namespace: &str) {
        let new = View::new(&self.cluster, &self.stages, unit).compile_policies(namespace);
        let old: NamespacePolicies = self.stages.route_policies.remove(&namespace.into()).unwrap_or_default();
        for id in changed(&old.drafts, &new.drafts) {
            self.queue.insert(Unit::PolicyStatus(id.clone()));
        }
        for name in changed(&old.by_name, &new.by_name) {
            self.invalidate(&Key::RoutePolicy(name.clone()));
        }
        for target in changed(&old.by_target, &new.by_target) {
            self.invalidate(&Key::PoliciesOf(target.clone()));
        }
        for id in changed(&old.contents, &new.contents) {
            self.refcounts.policy_changed(id);
        }
        if !new.by_name.is_empty() {
            self.stages.route_policies.insert(namespace.into(), new);
        }
    }
}
