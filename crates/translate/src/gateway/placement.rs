//! A Gateway whose class names a ProxyFleetTemplate gets its own fleet, as far as the template's limits allow (ADR 0072).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::class::{self, Target};
use super::problem::Problem;
use crate::cluster::{ClusterState, FleetName};
use crate::objects::{FleetTemplate, GatewayObjectSpec, NamespacedName, Object, TemplateLimits};

/// The fleet of a Gateway whose class names a usable template.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Placement {
    template: Arc<Object>,
    /// The fleet, or the limit that denies it.
    pub(crate) fleet: Result<FleetName, Problem>,
}

impl Placement {
    /// Returns the template if `fleet` is the fleet of this Gateway.
    pub(crate) fn template_of(&self, fleet: &FleetName) -> Option<&FleetTemplate> {
        match &*self.template {
            Object::FleetTemplate(template) if self.fleet.as_ref() == Ok(fleet) => Some(template),
            _ => None,
        }
    }
}

/// The placements by Gateway.
pub(crate) type Placements = BTreeMap<NamespacedName, Placement>;

/// Places all Gateways, in time proportional to their number.
///
/// A Gateway that has its Service keeps its place, so an older one that switches to the class cannot displace it.
pub(crate) fn place(cluster: &ClusterState) -> Placements {
    let mut candidates = Vec::new();
    for gateway in cluster.gateways() {
        let GatewayObjectSpec::Gateway(spec) = &gateway.spec else { continue };
        let name = &spec.gateway_class_name;
        let Some(Ok(Target::Template(template))) = class::select(cluster.settings(), name, cluster.gateway_class(name))
        else {
            continue;
        };
        let Some(object) = cluster.fleet_template_object(&template) else { continue };
        let fleet = FleetName::of_gateway(&gateway.metadata.key, &gateway.metadata.uid);
        let service = cluster.service(&NamespacedName::new(&fleet.namespace, fleet.workload_name()));
        let served_since = service.map_or(i64::MAX, |service| service.metadata.creation_timestamp);
        candidates.push(((served_since, gateway.metadata.creation_timestamp, &gateway.metadata.key), fleet, object));
    }
    candidates.sort_by_key(|(order, ..)| *order);

    let (mut placements, mut usages) = (Placements::new(), BTreeMap::<_, Usage>::new());
    for ((.., gateway), fleet, object) in candidates {
        let Object::FleetTemplate(template) = &**object else { continue };
        if class::template_problem(template).is_some() {
            continue;
        }
        let usage = usages.entry(object.key()).or_default();
        let admitted = template.spec.limits.as_ref().map_or(Ok(()), |limits| usage.add(limits, &gateway.namespace));
        let fleet = admitted.map(|()| fleet).map_err(|(field, why)| {
            let message =
                format!("{why}; its owner can change spec.limits.{field} of ProxyFleetTemplate {}", object.key());
            Problem::new("InvalidParameters", "spec.gatewayClassName", message)
        });
        placements.insert(gateway.clone(), Placement { template: Arc::clone(object), fleet });
    }
    placements
}

/// The number of fleets that one template has given.
#[derive(Default)]
struct Usage<'a> {
    total: u32,
    by_namespace: BTreeMap<&'a str, u32>,
}

impl<'a> Usage<'a> {
    /// Counts a Gateway, or returns the limit that it exceeds and a message.
    fn add(&mut self, limits: &TemplateLimits, namespace: &'a str) -> Result<(), (&'static str, String)> {
        let own = self.by_namespace.entry(namespace).or_default();
        if !limits.namespaces.is_empty() && !limits.namespaces.iter().any(|allowed| allowed == namespace) {
            return Err(("namespaces", format!("the class does not serve namespace {namespace}")));
        }
        if let Some(limit) = limits.gateways_per_namespace.filter(|limit| *own >= *limit) {
            return Err(("gatewaysPerNamespace", format!("the class serves at most {limit} Gateways per namespace")));
        }
        if let Some(limit) = limits.gateways.filter(|limit| self.total >= *limit) {
            return Err(("gateways", format!("the class serves at most {limit} Gateways")));
        }
        (*own, self.total) = (*own + 1, self.total + 1);
        Ok(())
    }
}
