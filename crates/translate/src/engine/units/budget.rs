//! This unit applies the budgets of one [`BudgetScope`].

use std::fmt;

use crate::collections::SmallMap;
use crate::engine::Engine;
use crate::fleet_name::BudgetScope;
use crate::objects::{Object, ObjectKind};
use crate::stages::Unit;
use crate::tenancy::cost::{self, Usage};
use crate::tenancy::fleet_budget::Division;
use crate::tenancy::namespace_budget::Age;

/// A budget that is nearly full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BudgetUsage {
    /// The ProxyFleet as `NAMESPACE/NAME`, or `NAMESPACE/*` for the Gateways of a namespace that have their own fleets.
    pub fleet: String,
    /// `None` for the budget of the whole fleet.
    pub namespace: Option<String>,
    /// How much of the budget is asked for. It can be above 100.
    pub percent: u64,
}

impl fmt::Display for BudgetUsage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BudgetUsage { fleet, namespace, percent } = self;
        match namespace {
            Some(namespace) => write!(f, "namespace {namespace} needs {percent} % of its budget in fleet {fleet}"),
            None => write!(f, "fleet {fleet} uses or reserves {percent} % of its budget"),
        }
    }
}

impl Engine {
    /// Adds an object to a budget, or removes it if there is no `usage`.
    pub(super) fn request_admission(&mut self, scope: &BudgetScope, age: Age, usage: Option<Usage>) {
        self.stages.request_admission(scope, age, usage);
        self.queue.insert(Unit::Budget(scope.clone()));
    }

    /// Queues the budgets in which the data of a changed object counts.
    pub(super) fn queue_budgets_for(&mut self, object: &Object) {
        for id in cost::affected_by(&self.cluster, object) {
            for scope in self.stages.scopes_of_namespaces.get(&id.key().namespace).into_iter().flat_map(SmallMap::keys)
            {
                let Some(budget) = self.stages.budgets.get_mut(scope) else { continue };
                if budget.data_changed(&id) {
                    self.queue.insert(Unit::Budget(scope.clone()));
                }
            }
        }
    }

    fn record_usage(&mut self, scope: &BudgetScope) {
        let fleet = scope.to_string();
        self.cluster.fleet_shares.waiting.remove(&fleet);
        self.nearly_full.remove(scope);
        let Some(budget) = self.stages.budgets.get(scope) else { return };

        if !budget.waiting.is_empty() {
            self.cluster.fleet_shares.waiting.insert(fleet.clone(), budget.waiting.clone());
        }
        for (namespace, percent) in budget.nearly_full() {
            let usage = BudgetUsage { fleet: fleet.clone(), namespace: namespace.map(str::to_owned), percent };
            self.nearly_full.entry(scope.clone()).or_default().push(usage);
        }
    }

    pub(super) fn budget(&mut self, scope: &BudgetScope) {
        let (changed, checked) = self.stages.admit(&self.cluster, scope, Division::Decide);
        self.units_run += checked + changed.len();
        self.record_usage(scope);
        for age in changed {
            let id = &age.id;
            match id.kind() {
                ObjectKind::Ingress => self.set_parsed(id.key(), self.stages.admitted_ingress(id.key())),
                ObjectKind::Gateway | ObjectKind::ListenerSet => {
                    self.queue.extend([Unit::Listeners(id.clone()), Unit::parent_status(id.clone())]);
                }
                _ => self.set_route(id, self.stages.admitted_route(id)),
            }
        }
    }
}
