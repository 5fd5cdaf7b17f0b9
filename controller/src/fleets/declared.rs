//! Lists the declared fleets, which determine the pods that may enroll.

use std::collections::{BTreeMap, BTreeSet};

pub use translate::objects::{Workload, WorkloadKind};
use translate::webhook::Classes;
use translate::{ClusterState, FleetName, ObjectId, ObjectKind};

/// The label of the objects and pods of a Gateway's own fleet. Its value is [`FleetName::workload_name`].
pub(crate) const GATEWAY_FLEET_LABEL: &str = "scalws.io/gateway-fleet";

/// All declared fleets. Pods of any other fleet are denied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Declared {
    /// The declarations by fleet name.
    pub fleets: BTreeMap<FleetName, Declaration>,
    /// The GatewayClasses that give each Gateway its own fleet.
    pub(crate) template_classes: BTreeSet<String>,
    /// The UIDs of the Gateways that are terminating or have no fleet of their own.
    pub(crate) gateways_without_fleet: BTreeSet<String>,
    /// What the validating webhook may know.
    pub(crate) ingress_classes: Classes,
}

/// The declaration of one fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Declaration {
    /// `ProxyFleet.spec.workload` or a Gateway's own Deployment, in the fleet's namespace. `None` for a fleet declared
    /// by a flag.
    pub workload: Option<Workload>,
    /// Whether a class references the fleet, explicitly or as the default. Otherwise it has no routes or keys.
    pub consented: bool,
}

impl Declaration {
    /// Returns the workload whose pods are expected to connect. Creating a ProxyFleet for an arbitrary workload must
    /// not be enough to raise an alert.
    pub(crate) fn consented_workload(&self) -> Option<&Workload> {
        if self.consented { self.workload.as_ref() } else { None }
    }
}

impl Declared {
    /// Combines fleets with class references. A class reference alone does not declare a fleet.
    pub fn new(
        fleets: impl IntoIterator<Item = (FleetName, Option<Workload>)>,
        named_by_classes: &BTreeSet<FleetName>,
    ) -> Declared {
        let declaration = |(name, workload)| {
            let consented = named_by_classes.contains(&name);
            (name, Declaration { workload, consented })
        };
        Declared { fleets: fleets.into_iter().map(declaration).collect(), ..Declared::default() }
    }

    /// Collects the declarations in a cluster state.
    pub fn of(state: &ClusterState) -> Declared {
        Declared {
            template_classes: state.template_classes(),
            gateways_without_fleet: state.gateways_without_fleet(),
            ingress_classes: Classes::of(state),
            ..Declared::new(state.fleets(), &state.fleets_named_by_classes())
        }
    }

    /// Returns whether objects of this kind affect the declarations.
    pub fn depends_on(kind: ObjectKind) -> bool {
        matches!(
            kind,
            ObjectKind::ProxyFleet
                | ObjectKind::ProxyFleetTemplate
                | ObjectKind::IngressClass
                | ObjectKind::GatewayClass
                | ObjectKind::Gateway
        )
    }

    /// Like [`Declared::depends_on`], and also true for a Gateway's own Service, which counts against the limits of its
    /// class.
    pub(crate) fn depends_on_object(object: &ObjectId) -> bool {
        Declared::depends_on(object.kind())
            || object.kind() == ObjectKind::Service && FleetName::is_gateway_workload(&object.key().name)
    }

    /// Returns the fleets that run in pods.
    pub(crate) fn with_workload(&self) -> impl Iterator<Item = &FleetName> {
        self.fleets.iter().filter(|(_, declaration)| declaration.workload.is_some()).map(|(name, _)| name)
    }

    /// Returns a fleet's declaration.
    pub fn get(&self, name: &FleetName) -> Option<&Declaration> {
        self.fleets.get(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_class_reference_does_not_declare_a_fleet() {
        let [edge, idle, dream] = ["edge", "idle", "dream"].map(|name| FleetName::new("proxies", name));
        let workload = Workload { kind: WorkloadKind::DaemonSet, name: "edge".to_owned() };
        let fleets = [(edge.clone(), Some(workload.clone())), (idle.clone(), None)];
        let declared = Declared::new(fleets, &BTreeSet::from([edge.clone(), dream.clone()]));
        assert_eq!(declared.get(&edge), Some(&Declaration { workload: Some(workload), consented: true }));
        assert_eq!(declared.get(&idle), Some(&Declaration { workload: None, consented: false }));
        assert_eq!(declared.get(&dream), None, "no object and no flag makes it a fleet");
    }
}
