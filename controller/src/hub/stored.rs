//! Tells the report, after a publication, what only statuses depend on.

use std::sync::Arc;

use translate::{ObjectId, World};

use super::Hub;
use crate::source::cluster::Stored;

/// So many objects are noted while the report is locked.
const PART: usize = 256;

impl Hub {
    /// The changes of these objects are published, and led to `world`.
    pub(crate) fn settle(&self, mut changed: Vec<ObjectId>, world: &World) {
        if changed.iter().any(|object| matches!(object.kind(), "ProxyFleet" | "Service")) {
            let addresses = world.addresses();
            self.tell(|report| report.set_addresses(addresses));
        }
        if changed.iter().any(|object| matches!(object.kind(), "GatewayClass" | "Gateway")) {
            let gateways = world.our_gateways();
            self.tell(|report| report.set_gateways(gateways));
        }
        changed.retain(|object| Stored::is_kept_of(object.kind()));
        for part in changed.chunks(PART) {
            self.tell(|report| part.iter().for_each(|object| report.settle(object, world)));
        }
    }

    /// Notes what the API server has. `world` is what is published.
    pub(crate) fn set_stored(&self, stored: &[(ObjectId, Option<Arc<Stored>>)], world: &World) {
        for part in stored.chunks(PART) {
            self.tell(|report| part.iter().for_each(|(object, new)| report.set_stored(object, new.clone(), world)));
        }
    }
}
