//! The cluster state records the objects that wait for room in a full fleet (ADR 0098).

use crate::collections::{SmallMap, Table};
use crate::fleet_name::BudgetScope;
use crate::objects::ObjectId;

/// The objects that arrived or grew while their fleet was full. The [engine](crate::Engine) derives them from the order
/// of changes, and a [full translation](crate::translate) takes them as given.
#[derive(Clone, Debug, Default)]
pub struct WaitingObjects(Table<BudgetScope, SmallMap<ObjectId, bool>>);

impl WaitingObjects {
    /// If an object waits, returns whether it keeps its claims.
    pub(crate) fn get(&self, scope: &BudgetScope, id: &ObjectId) -> Option<bool> {
        self.0.get(scope)?.get(id).copied()
    }

    pub(crate) fn insert(&mut self, scope: &BudgetScope, id: &ObjectId, keeps_claims: bool) {
        self.0.or_default(scope).insert(id.clone(), keeps_claims);
    }

    pub(crate) fn remove(&mut self, scope: &BudgetScope, id: &ObjectId) {
        self.0.remove_nested(scope, id);
    }
}
