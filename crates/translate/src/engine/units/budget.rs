//! This unit applies the budgets of one [`BudgetScope`].

use crate::collections::SmallMap;
use crate::engine::Engine;
use crate::fleet_name::BudgetScope;
use crate::objects::{Object, ObjectKind};
use crate::stages::Unit;
use crate::tenancy::admission::Age;
use crate::tenancy::cost::{self, Usage};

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
                let is_used = budget.data_changed(&id);
                self.queue.extend(is_used.then(|| Unit::Budget(scope.clone())));
            }
        }
    }

    pub(super) fn budget(&mut self, scope: &BudgetScope) {
        let (changed, checked) = self.stages.admit(&self.cluster, scope, false);
        self.units_run += checked + changed.len();
        // An object that was created again has two ages, and only one of them can wait.
        for age in &changed {
            self.cluster.waiting_objects_mut().remove(scope, &age.id);
        }
        for age in changed {
            if let Some(keeps_claims) = self.stages.budgets.get(scope).and_then(|budget| budget.waits(&age)) {
                self.cluster.waiting_objects_mut().insert(scope, &age.id, keeps_claims);
            }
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
