//! Keeps the member sets with the public addresses of each namespace up to date.

use std::collections::BTreeSet;

use config::MemberSetName;

use super::Engine;
use crate::fleet::public_addresses;
use crate::model::BackendRef;
use crate::objects::NamespacedName;

#[derive(Clone, Debug, Default)]
pub(super) struct PublicServices {
    /// The Services that have a public address.
    pub(super) all: BTreeSet<NamespacedName>,
    /// The Services, public or not, to read again at the end of the step.
    pub(super) stale: BTreeSet<NamespacedName>,
}

impl Engine {
    pub(super) fn flush_public_addresses(&mut self) {
        let PublicServices { all, stale } = &mut self.public_services;
        let mut namespaces = BTreeSet::new();
        for service in std::mem::take(stale) {
            let was_public = all.remove(&service);
            let is_public = public_addresses::has_any(&self.cluster, &service);
            if was_public || is_public {
                namespaces.insert(service.namespace.clone());
            }
            if is_public {
                all.insert(service);
            }
        }
        for namespace in namespaces {
            let services =
                all.range(NamespacedName::new(&namespace, "")..).take_while(|key| key.namespace == namespace);
            let members = public_addresses::member_set(&self.cluster, services);
            let set = BackendRef::from(&MemberSetName::public_addresses(&namespace));
            for fleet in self.cluster.fleet_names() {
                self.ledger.members(&fleet, &set, members.clone());
            }
        }
    }
}
