//! GatewayClasses select the Gateways of this controller and the fleet that serves them.

use std::collections::BTreeSet;

use gateway_types::GatewayClassSpec;

use crate::cluster::{ClusterState, FleetName, Settings};
use crate::objects::{FLEET_GROUP, GatewayObject, GatewayObjectSpec, NamespacedName, Object};

/// Returns the fleet that a GatewayClass of this controller refers to.
pub(crate) fn fleet_of(settings: &Settings, class: &GatewayClassSpec) -> Option<FleetName> {
    match &class.parameters_ref {
        _ if class.controller_name != gateway_types::GATEWAY_CONTROLLER => None,
        None => Some(settings.default_fleet.clone()),
        Some(p) if p.group == FLEET_GROUP && p.kind == "ProxyFleet" => {
            p.namespace.as_ref().map(|namespace| FleetName::new(namespace, &p.name))
        }
        Some(_) => None,
    }
}

impl ClusterState {
    /// Returns the Gateways whose class names this controller. They depend only on Gateways and GatewayClasses.
    pub fn our_gateways(&self) -> BTreeSet<NamespacedName> {
        let classes = self.classes().filter_map(|class| match class {
            Object::Gateway(GatewayObject { metadata, spec: GatewayObjectSpec::GatewayClass(spec) }) => {
                (spec.controller_name == gateway_types::GATEWAY_CONTROLLER).then(|| metadata.name())
            }
            _ => None,
        });
        let classes: BTreeSet<&str> = classes.collect();
        let gateways = self.gateway_objects().filter_map(|object| match &**object {
            Object::Gateway(GatewayObject { metadata, spec: GatewayObjectSpec::Gateway(spec) }) => {
                classes.contains(&*spec.gateway_class_name).then(|| metadata.key.clone())
            }
            _ => None,
        });
        gateways.collect()
    }
}
