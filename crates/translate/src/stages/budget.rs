//! The Ingresses, routes, Gateways and ListenerSets of a fleet are admitted together.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Key, Stages, Unit, View, gateway_reads};
use crate::cluster::{ClusterState, FleetName};
use crate::gateway::parent::Parent;
use crate::gateway::route::Route;
use crate::ingress::admission;
use crate::ingress::parse::Parsed;
use crate::ingress::rules::FleetView;
use crate::objects::{Budget, NamespacedName, ObjectId};
use crate::tenancy::admission::{Age, Refusal};
use crate::tenancy::cost::{self, Usage};
use crate::tenancy::fleet_budget::BudgetContext;

/// Returns the cost of the data behind a reference.
fn data(cluster: &ClusterState, id: &ObjectId) -> u64 {
    let namespace = &id.key().namespace;
    if id.kind() != cost::POLICY_DATA {
        return cost::data(cluster, id);
    }
    let tls_policies = cluster.policies(namespace).flat_map(|policy| gateway_reads::policy(cluster, policy));
    let reads = tls_policies.chain(gateway_reads::route_policies(cluster, namespace));
    let references = reads.filter_map(|key| match key {
        Key::Files(name) => Some(ObjectId::new("Secret", name)),
        Key::ConfigMap(name) => Some(ObjectId::new("ConfigMap", name)),
        Key::Backend(name) => Some(ObjectId::new("Service", name)),
        _ => None,
    });
    let references: BTreeSet<_> = references.filter(|to| to.key().namespace == namespace).collect();
    references.iter().map(|to| cost::data(cluster, to)).sum()
}

impl Stages {
    /// Adds an object to the budget of a fleet, or removes it if there is no `usage`.
    pub(crate) fn request_admission(&mut self, fleet: &FleetName, age: Age, usage: Option<Usage>) {
        self.fleets_of_namespaces.count(&age.id.key().namespace, fleet, usage.is_some());
        self.budgets.or_default(fleet).request(age, usage);
    }

    /// Runs [`Unit::Budget`]. Returns the objects that were requested or whose result changed, and the number of checks.
    ///
    /// The settings are its only declared read. A change of data reaches it through [`Stages::fleets_of_namespaces`].
    pub(crate) fn admit(
        &mut self,
        cluster: &ClusterState,
        fleet: &FleetName,
        is_replay: bool,
    ) -> (BTreeSet<Age>, usize) {
        let Some(mut objects) = self.budgets.remove(fleet) else { return Default::default() };
        let view = View::new(cluster, self, &Unit::Budget(fleet.clone()));
        let default = Budget::default();
        let result = objects.settle(&BudgetContext {
            budget: view.rules(fleet).map_or(&default, |rules| &rules.settings.tenancy.budget),
            data: &|id| data(cluster, id),
            recorded: &|id| cluster.waiting_objects().get(fleet, id),
            is_replay,
        });
        if !objects.is_empty() {
            self.budgets.insert(fleet.clone(), objects);
        }
        result
    }

    fn refusal(&self, fleet: &FleetName, age: &Age) -> Option<Refusal> {
        self.budgets.get(fleet)?.refusal(age)
    }

    /// Returns an Ingress after admission.
    pub(crate) fn admitted_ingress(&self, key: &NamespacedName) -> Option<Arc<Parsed>> {
        let parsed = self.ingresses.get(key)?.requested.as_ref()?;
        Some(match parsed.fleet.as_ref().and_then(|fleet| self.refusal(fleet, &admission::age(parsed))) {
            Some(refusal) => Arc::new(admission::refuse(parsed, &refusal)),
            None => Arc::clone(parsed),
        })
    }

    /// Returns a route after admission in all its fleets.
    pub(crate) fn admitted_route(&self, id: &ObjectId) -> Option<Arc<Route>> {
        let mut route = Arc::clone(self.gateway.requested_routes.get(id)?);
        for fleet in route.fleets() {
            if let Some(refusal) = self.refusal(&fleet, &route.age()) {
                Arc::make_mut(&mut route).refuse(&fleet, &refusal);
            }
        }
        Some(route)
    }

    /// Returns a Gateway or ListenerSet after admission.
    pub(super) fn admitted_parent(&self, id: &ObjectId) -> Option<Cow<'_, Parent>> {
        let mut parent = Cow::Borrowed(&**self.gateway.parents.get(id)?);
        if let Some(refusal) = parent.fleet.as_ref().and_then(|fleet| self.refusal(fleet, &parent.age())) {
            parent.to_mut().refuse(&refusal);
        }
        Some(parent)
    }
}
