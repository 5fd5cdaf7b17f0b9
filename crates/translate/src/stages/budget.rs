//! The Ingresses, routes, Gateways and ListenerSets of a fleet are admitted together.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Key, Stages, gateway_reads};
use crate::cluster::{ClusterState, FleetName};
use crate::fleet_name::{BudgetScope, ScopeFleets};
use crate::gateway::parent::Parent;
use crate::gateway::route::Route;
use crate::ingress::admission;
use crate::ingress::parse::Parsed;
use crate::objects::{Budget, NamespacedName, ObjectId, ObjectKind, Tenancy};
use crate::references::{grant, subrequest};
use crate::route_policy;
use crate::tenancy::cost::{self, Usage};
use crate::tenancy::fleet_budget::{BudgetContext, Division, Settlement};
use crate::tenancy::namespace_budget::Age;
use crate::tenancy::refusal::Refusal;

/// Returns the objects that a reference stands for.
fn objects_behind(cluster: &ClusterState, id: &ObjectId) -> BTreeSet<ObjectId> {
    if id.kind() != cost::POLICY_DATA {
        return BTreeSet::from([id.clone()]);
    }

    let namespace = &id.key().namespace;
    let of_tls_policies = cluster.policies(namespace).flat_map(|policy| gateway_reads::policy(cluster, policy));
    let reads = if *id == cost::parent_policy_data(namespace) {
        reads_of_parent_policies(cluster, namespace)
    } else if *id == cost::tls_policy_data(namespace) {
        of_tls_policies.collect()
    } else {
        of_tls_policies.chain(gateway_reads::route_policies(cluster, namespace)).collect()
    };
    reads.into_iter().filter_map(Key::into_referenced_object).collect()
}

fn reads_of_parent_policies(cluster: &ClusterState, namespace: &str) -> Vec<Key> {
    let mut reads = Vec::new();
    for (_, policy) in cluster.route_policies(namespace).into_iter().filter_map(|object| route_policy::decoded(object))
    {
        let mut targets = policy.spec.target_refs.iter().filter_map(|target| target.id(namespace));
        if targets.any(|target| target.kind().is_parent()) {
            reads.extend(gateway_reads::route_policy(namespace, &policy.spec));
        }
    }
    reads
}

/// Returns whether an object behind a reference of namespace `from` counts as that namespace's own data.
fn is_own_data(from: &str, reference: &ObjectId, object: &ObjectId) -> bool {
    *object.key().namespace == *from && *reference != cost::parent_policy_data(from)
}

/// Returns the cost of the data behind a reference, without shared data.
fn data_cost(cluster: &ClusterState, id: &ObjectId) -> u64 {
    if id.kind() != cost::POLICY_DATA {
        return cost::data(cluster, id);
    }
    let objects = objects_behind(cluster, id).into_iter().filter(|to| is_own_data(&id.key().namespace, id, to));
    objects.map(|to| cost::data(cluster, &to)).sum()
}

/// Returns the shared data behind a reference of namespace `from`. Data that the namespace may not use is left out, or
/// any tenant could fill the budget of its owner.
fn shared_data(cluster: &ClusterState, fleets: &[&Tenancy], from: &str, id: &ObjectId) -> Vec<ObjectId> {
    let mut data = Vec::new();
    for to in objects_behind(cluster, id).into_iter().filter(|to| !is_own_data(from, id, to)) {
        let is_service = to.kind() == ObjectKind::Service;
        let is_listed = is_service && fleets.iter().any(|tenancy| subrequest::is_listed(to.key(), tenancy));
        let grants = cluster.grants(from, &to.key().namespace);
        let is_granted = grants.into_iter().any(|one| grant::has_target(one, to.kind(), to.key()));
        if *to.key().namespace != *from && !is_listed && !is_granted {
            continue;
        }
        if is_service {
            data.push(cost::tls_policy_data(&to.key().namespace));
        }
        data.push(to);
    }
    data
}

impl Stages {
    /// Adds an object to a budget, or removes it if there is no `usage`.
    pub(crate) fn request_admission(&mut self, scope: &BudgetScope, age: Age, usage: Option<Usage>) {
        self.scopes_of_namespaces.count(&age.id.key().namespace, scope, usage.is_some());
        self.budgets.or_default(scope).request(age, usage);
    }

    /// Returns the fleets that share a budget.
    pub(super) fn fleets_in(&self, scope: &BudgetScope) -> Vec<FleetName> {
        match scope.fleets() {
            ScopeFleets::ProxyFleet(fleet) => vec![fleet.clone()],
            ScopeFleets::GatewaysIn(namespace) => self.gateway_fleets_in(namespace),
        }
    }

    fn gateway_fleets_in(&self, namespace: &str) -> Vec<FleetName> {
        let following = self.gateway.placements.range(NamespacedName::new(namespace, "")..);
        let placements = following.take_while(|(gateway, _)| gateway.namespace == namespace);
        placements.filter_map(|(_, placement)| placement.fleet.clone().ok()).collect()
    }

    /// Returns the settings of a budget. Among Gateways of several classes, the largest applies, so that a new Gateway
    /// does not take room from the others.
    pub(crate) fn budget_of(&self, scope: &BudgetScope) -> Option<&Budget> {
        let rules = self.fleets_in(scope).into_iter().filter_map(|fleet| self.fleets.get(&fleet)?.rules());
        let budgets = rules.map(|rules| &rules.settings.tenancy.budget);
        budgets.max_by_key(|budget| (budget.fleet_bytes, budget.namespace_bytes))
    }

    /// Runs [`Unit::Budget`](super::Unit::Budget).
    ///
    /// The settings are its only declared read. A change of data or of a ReferenceGrant reaches it through
    /// [`Stages::scopes_of_namespaces`].
    pub(crate) fn admit(&mut self, cluster: &ClusterState, scope: &BudgetScope, division: Division<'_>) -> Settlement {
        // Taken out of the table, because its settings are borrowed from `self` while it changes.
        let Some(mut fleet_budget) = self.budgets.remove(scope) else { return Settlement::default() };

        let default = Budget::default();
        let rules = self.fleets_in(scope).into_iter().filter_map(|fleet| self.fleets.get(&fleet)?.rules());
        let tenancies: Vec<&Tenancy> = rules.map(|rules| &rules.settings.tenancy).collect();
        let result = fleet_budget.settle(&BudgetContext {
            budget: self.budget_of(scope).unwrap_or(&default),
            data: &|id| data_cost(cluster, id),
            shared_data: &|from, id| shared_data(cluster, &tenancies, from, id),
            subrequest_targets: tenancies.iter().flat_map(|tenancy| &tenancy.subrequest_targets).cloned().collect(),
            owners: cluster.owner_table(),
            division,
        });

        for (id, is_used) in &result.shared_data {
            self.scopes_of_namespaces.count(&id.key().namespace, scope, *is_used);
        }
        if !fleet_budget.is_empty() {
            self.budgets.insert(scope.clone(), fleet_budget);
        }
        result
    }

    fn refusal(&self, fleet: &FleetName, age: &Age) -> Option<&Refusal> {
        self.budgets.get(&BudgetScope::of(fleet))?.refusal(age)
    }

    /// Returns an Ingress after admission.
    pub(crate) fn admitted_ingress(&self, key: &NamespacedName) -> Option<Arc<Parsed>> {
        let parsed = self.ingresses.get(key)?.requested.as_ref()?;
        if let Some(fleet) = &parsed.fleet
            && let Some(refusal) = self.refusal(fleet, &admission::age(parsed))
        {
            return Some(Arc::new(admission::refuse(parsed, refusal)));
        }
        Some(Arc::clone(parsed))
    }

    /// Returns a route after admission in all its fleets.
    pub(crate) fn admitted_route(&self, id: &ObjectId) -> Option<Arc<Route>> {
        let mut route = Arc::clone(self.gateway.requested_routes.get(id)?);
        for scope in route.budget_scopes() {
            if let Some(refusal) = self.budgets.get(&scope).and_then(|budget| budget.refusal(&route.age())) {
                Arc::make_mut(&mut route).refuse(&scope, refusal);
            }
        }
        Some(route)
    }

    /// Returns a Gateway or ListenerSet after admission.
    pub(super) fn admitted_parent(&self, id: &ObjectId) -> Option<Cow<'_, Parent>> {
        let mut parent = Cow::Borrowed(&**self.gateway.parents.get(id)?);
        if let Some(refusal) = parent.fleet.as_ref().and_then(|fleet| self.refusal(fleet, &parent.age())) {
            parent.to_mut().refuse(refusal);
        }
        Some(parent)
    }
}
