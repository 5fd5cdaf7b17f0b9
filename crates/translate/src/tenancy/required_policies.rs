//! `tenancy.requiredPolicies` names the RoutePolicies that a domain or a Gateway cannot be served without.

use config::Domain;

use crate::objects::{NamespacedName, ObjectId, ObjectKind, RequiredPolicy, Tenancy};

fn name(reference: &str) -> NamespacedName {
    let (namespace, name) = reference.split_once('/').unwrap_or_default();
    NamespacedName::new(namespace, name)
}

fn select(tenancy: &Tenancy, applies: impl Fn(&RequiredPolicy) -> bool) -> impl Iterator<Item = NamespacedName> {
    tenancy.required_policies.iter().filter(move |entry| applies(entry)).map(|entry| name(&entry.policy))
}

pub(crate) fn all(tenancy: &Tenancy) -> impl Iterator<Item = NamespacedName> {
    select(tenancy, |_| true)
}

/// Returns the policies for a host. If its object `has_backends`, a wildcard or catch-all also gets those of the
/// domains that it covers, because it serves their requests when nothing else does.
pub(crate) fn of_host(tenancy: &Tenancy, host: &Domain, has_backends: bool) -> impl Iterator<Item = NamespacedName> {
    select(tenancy, move |entry| {
        let Some(domain) = &entry.domain else { return false };
        host.enclosing_domains().any(|own| own == domain) || (has_backends && host.covers(domain))
    })
}

pub(crate) fn of_gateway(tenancy: &Tenancy, gateway: &NamespacedName) -> impl Iterator<Item = NamespacedName> {
    select(tenancy, move |entry| entry.gateway.as_deref().is_some_and(|own| name(own) == *gateway))
}

/// Returns the objects that the entries name, each with its field.
pub(crate) fn references(tenancy: &Tenancy) -> Vec<(String, ObjectId)> {
    let mut all = Vec::new();
    for (at, entry) in tenancy.required_policies.iter().enumerate() {
        let field = |name| format!("spec.settings.tenancy.requiredPolicies[{at}].{name}");
        all.push((field("policy"), ObjectId::new(ObjectKind::RoutePolicy, name(&entry.policy))));
        if let Some(gateway) = &entry.gateway {
            all.push((field("gateway"), ObjectId::new(ObjectKind::Gateway, name(gateway))));
        }
    }
    all
}

/// Returns the message for a policy that does not exist.
pub(crate) fn missing(policy: &NamespacedName) -> String {
    format!("the fleet requires RoutePolicy {policy}, which does not exist; contact the fleet owner")
}

/// Returns the message for a policy that an object gets.
pub(crate) fn applied(policy: &NamespacedName) -> String {
    format!("the fleet's tenancy.requiredPolicies applies RoutePolicy {policy}")
}
