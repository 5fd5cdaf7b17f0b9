//! This unit applies the caps of one namespace.

use std::sync::Arc;

use crate::engine::Engine;
use crate::ingress::admission;
use crate::ingress::parse::Parsed;
use crate::objects::NamespacedName;
use crate::stages::{Key, Unit};
use crate::tenancy::caps::Tenant;

impl Engine {
    /// Replaces the entry of an Ingress in the admission of its namespace.
    pub(super) fn set_pending(&mut self, key: &NamespacedName, new: Option<(Tenant, Arc<Parsed>)>) {
        if let Some(old) = self.stages.ingresses.or_default(key).requested.take()
            && let Some(tenant) = admission::tenant(&old)
        {
            self.stages.admission.or_default(&tenant).remove(&admission::age(&old));
            self.invalidate(&Key::AdmissionQueue(tenant));
        }
        if let Some((tenant, parsed)) = new {
            self.stages.request_admission(&tenant, parsed);
            self.invalidate(&Key::AdmissionQueue(tenant));
        }
    }

    pub(super) fn caps(&mut self, unit: &Unit, tenant: &Tenant) {
        let has_objects = self.stages.admission.get(tenant).is_some_and(|admission| !admission.is_empty());
        self.declare_while(unit, has_objects);
        if !has_objects {
            self.stages.admission.remove(tenant);
        }
        let admitted = self.stages.admit(&self.cluster, tenant);
        self.units_run += admitted.checked + admitted.ingresses.len();
        for parsed in admitted.ingresses {
            let key = parsed.key.clone();
            self.set_parsed(&key, Some(parsed));
        }
        self.queue.extend(admitted.routes.into_iter().map(Unit::RouteOutput));
    }
}
