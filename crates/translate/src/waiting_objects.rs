//! The cluster state records the objects that wait for room in a full fleet (ADR 0016).

use crate::collections::{SmallMap, Table};
use crate::fleet_name::BudgetScope;
use crate::objects::ObjectId;

/// The objects that arrived or grew while their fleet was full. The [engine](crate::Engine) derives them from the order
/// of changes, and a [full translation](crate::translate) takes them as given.
#[derive(Clone, Debug, Default)]
pub struct WaitingObjects {
    by_scope: Table<BudgetScope, SmallMap<ObjectId, bool>>,
    /// Whether an engine has run. If not, a full translation decides like a controller that starts.
    pub(crate) is_recorded: bool,
}

impl WaitingObjects {
    /// If an object waits, returns whether it keeps its claims.
    pub(crate) fn get(&self, scope: &BudgetScope, id: &ObjectId) -> Option<bool> {
        self.by_scope.get(scope)?.get(id).copied()
    }

    pub(crate) fn insert(&mut self, scope: &BudgetScope, id: &ObjectId, keeps_claims: bool) {
        self.by_scope.or_default(scope).insert(id.clone(), keeps_claims);
    }

    pub(crate) fn remove(&mut self, scope: &BudgetScope, id: &ObjectId) {
        self.by_scope.remove_nested(scope, id);
    }
}
