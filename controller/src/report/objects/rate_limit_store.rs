//! Warns of fleet-wide rate limits that each proxy counts alone. The store is a flag of the proxies, so only their
//! agents can tell that there is none.

use status::Event;
use translate::objects::{GatewayObject, GatewayObjectSpec};
use translate::{FleetName, NamespacedName, Object, ObjectId, ObjectKind};

use crate::report::Report;

/// A proxy that serves a policy with `limits.fleetWide` has no store.
pub(super) const MISSING: &str = "RateLimitStoreMissing";

fn has_fleet_wide_limit(object: &Object) -> bool {
    let Object::Gateway(GatewayObject { spec: GatewayObjectSpec::RoutePolicy(policy), .. }) = object else {
        return false;
    };
    policy.spec.limits.as_ref().is_some_and(|limits| limits.fleet_wide)
}

impl Report {
    /// Returns the warning for a RoutePolicy that needs a store and has none.
    pub(super) fn rate_limit_store_event(&self, object: &ObjectId) -> Option<Event> {
        let fleet = self.fleet_without_store(object)?;
        let fix = if fleet.gateway().is_some() {
            "a Gateway's own fleet gets no store, so remove fleetWide and divide the rates by the number of proxies"
        } else {
            "ask the fleet owner to set the Helm value fleet.rateLimitStore.url, or remove fleetWide"
        };
        let message =
            format!("spec.limits.fleetWide: fleet {fleet} has no rate limit store, so each proxy counts alone; {fix}");
        Some(Event::warning(MISSING, message))
    }

    /// Returns the RoutePolicies that have that warning, sorted.
    pub(in crate::report) fn policies_without_store(&self) -> Vec<&ObjectId> {
        let first = ObjectId::new(ObjectKind::RoutePolicy, NamespacedName::default());
        let objects = self.objects.sources.range(first..).map(|(object, _)| object);
        let policies = objects.take_while(|object| object.kind() == ObjectKind::RoutePolicy);
        policies.filter(|policy| self.fleet_without_store(policy).is_some()).collect()
    }

    /// Has the status writer send the new warnings.
    pub(in crate::report) fn mark_policies_without_store_dirty(&mut self) {
        let policies: Vec<ObjectId> = self.policies_without_store().into_iter().cloned().collect();
        for policy in &policies {
            self.status_targets.edit().mark_dirty(policy);
        }
    }

    fn fleet_without_store(&self, policy: &ObjectId) -> Option<&FleetName> {
        if !has_fleet_wide_limit(self.objects.sources.get(policy)?) {
            return None;
        }

        self.fleets_needed_by(policy).into_iter().find(|name| {
            let mut agents = self.proxies.fleets.get(*name).into_iter().flat_map(|fleet| fleet.agents.values());
            agents.any(|agent| agent.has_stream && agent.lacks_rate_limit_store)
        })
    }
}
