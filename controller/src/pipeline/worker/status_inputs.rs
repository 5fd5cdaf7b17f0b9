//! Updates the parts of the report that no push depends on.

use std::collections::HashSet;
use std::sync::Arc;

use translate::{ClusterState, Engine, FleetName, NamespacedName, Object, ObjectId, ObjectKind};

use crate::fleets::declared::Declared;
use crate::pipeline::publisher::Publisher;
use crate::source::cluster::Stored;

/// The maximum number of objects updated per acquisition of the report lock.
const CHUNK: usize = 256;

/// Remembers which objects the status of others depends on.
#[derive(Debug, Default)]
pub(super) struct StatusInputs {
    /// The Services that ProxyFleets take their addresses from.
    fleet_services: HashSet<NamespacedName>,
}

impl StatusInputs {
    /// Updates what status writes depend on, after the `changed` objects were published.
    pub(super) fn update(&mut self, publisher: &Publisher, state: &ClusterState, mut changed: Vec<ObjectId>) {
        if changed.iter().any(|object| self.affects_addresses(object)) {
            let addresses = state.addresses();
            self.fleet_services = addresses.keys().filter_map(|fleet| service_of(state, fleet)).collect();
            publisher.report.update(|report| report.set_addresses(addresses));
        }

        // A step without changes can be the expiry of a kept certificate.
        if changed.is_empty() || changed.iter().any(|object| object.kind() != ObjectKind::EndpointSlice) {
            publisher.report.update(|report| report.set_kept_certificates(&state.kept_certificates));
        }

        changed.retain(|object| Stored::has_status(object.kind()));
        for chunk in changed.chunks(CHUNK) {
            publisher.report.update(|report| {
                for object in chunk {
                    report.mark_published(object, state);
                }
            });
        }
    }

    fn affects_addresses(&self, object: &ObjectId) -> bool {
        let is_fleet_service = object.kind() == ObjectKind::Service && self.fleet_services.contains(object.key());
        is_fleet_service || Declared::depends_on_object(object)
    }
}

/// Returns the Service that a fleet's ProxyFleet names.
fn service_of(state: &ClusterState, fleet: &FleetName) -> Option<NamespacedName> {
    let id = ObjectId::new(ObjectKind::ProxyFleet, NamespacedName::new(&fleet.namespace, &fleet.name));
    let Object::ProxyFleet(object) = &**state.object(&id)? else { return None };
    Some(NamespacedName::new(&fleet.namespace, object.spec.service_name.as_ref()?))
}

/// Records the API server's versions of the objects that get a status.
pub(super) fn report_stored(publisher: &Publisher, state: &ClusterState, stored: &[(ObjectId, Option<Arc<Stored>>)]) {
    for chunk in stored.chunks(CHUNK) {
        publisher.report.update(|report| {
            for (object, version) in chunk {
                report.set_stored(object, version.clone(), state);
            }
        });
    }
}

/// Records the budgets that are nearly full, if they have changed.
pub(super) fn report_budgets(publisher: &Publisher, engine: &Engine) {
    if publisher.report.read(|report| engine.nearly_full_budgets().ne(&report.budgets)) {
        publisher.report.update(|report| report.budgets = engine.nearly_full_budgets().cloned().collect());
    }
}
