//! This unit applies the caps of one namespace.

use std::sync::Arc;

use crate::engine::Engine;
use crate::ingress::admission;
use crate::ingress::parse::Parsed;
use crate::objects::NamespacedName;
use crate::stages::{Key, Unit, View};
use crate::tenancy::caps::Tenant;

impl Engine {
    /// Replaces the entry of an Ingress in the admission queue of its namespace.
    pub(super) fn set_pending(&mut self, key: &NamespacedName, new: Option<(Tenant, Arc<Parsed>)>) {
        let requested = new.as_ref().map(|(_, parsed)| Arc::clone(parsed));
        if let Some(old) = std::mem::replace(&mut self.stages.ingresses.or_default(key).requested, requested)
            && let Some(tenant) = admission::tenant(&old)
        {
            self.stages.admission.or_default(&tenant).remove(&old.age());
            self.invalidate(&Key::AdmissionQueue(tenant));
        }
        if let Some((tenant, parsed)) = new {
            self.stages.admission.or_default(&tenant).insert(parsed.age(), parsed);
            self.invalidate(&Key::AdmissionQueue(tenant));
        }
    }

    pub(super) fn caps(&mut self, unit: &Unit, tenant: &Tenant) {
        let has_ingresses = self.stages.admission.get(tenant).is_some_and(|admission| !admission.is_empty());
        self.declare_while(unit, has_ingresses);
        if !has_ingresses {
            self.stages.admission.remove(tenant);
        }
        let admitted = View::new(&self.cluster, &self.stages, unit).admit(tenant);
        for parsed in admitted.ingresses {
            let key = parsed.key.clone();
            self.set_parsed(&key, Some(parsed));
        }
        for (route, why) in admitted.routes {
            let exceeded = &mut self.stages.gateway.exceeded_caps;
            if exceeded.get(&route).and_then(|fleets| fleets.get(&tenant.fleet)) != why.as_ref() {
                match why {
                    Some(why) => drop(exceeded.or_default(&route).insert(tenant.fleet.clone(), why)),
                    None => exceeded.remove_nested(&route, &tenant.fleet),
                }
                self.queue.insert(Unit::RouteOutput(route));
            }
        }
    }
}
