//! The cluster state records how a full fleet is divided among its namespaces (ADR 0016).

use std::collections::BTreeMap;

use compact_str::CompactString;

use crate::collections::Table;
use crate::fleet_name::BudgetScope;

/// By namespace, the bytes that the fleet has room for.
pub(crate) type Shares = BTreeMap<CompactString, u64>;

/// The shares of the namespaces that wait for room. The [engine](crate::Engine) derives them from the order of changes,
/// and a [full translation](crate::translate) takes them as given.
#[derive(Clone, Debug, Default)]
pub struct FleetShares(Table<BudgetScope, Shares>);

impl FleetShares {
    /// Returns the share of a namespace, or `None` if no engine has divided the fleet.
    pub(crate) fn get(&self, scope: &BudgetScope, namespace: &str) -> Option<u64> {
        Some(self.0.get(scope)?.get(namespace).copied().unwrap_or(u64::MAX))
    }

    pub(crate) fn set(&mut self, scope: &BudgetScope, shares: Option<Shares>) {
        self.0.set(scope, shares);
    }
}
