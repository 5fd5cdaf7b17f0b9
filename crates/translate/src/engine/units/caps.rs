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
    pub(super) fn demand(&mut self, key: &NamespacedName, new: Option<(Tenant, Arc<Parsed>)>) {
        let asked = new.as_ref().map(|(_, parsed)| Arc::clone(parsed));
        if let Some(old) = std::mem::replace(&mut self.stages.ingresses.or_default(key).asked, asked)
            && let Some(tenant) = admission::tenant(&old)
        {
            self.stages.demands.or_default(&tenant).remove(&old.age());
            self.touch(&Key::Demands(tenant));
        }
        if let Some((tenant, parsed)) = new {
            self.stages.demands.or_default(&tenant).insert(parsed.age(), parsed);
            self.touch(&Key::Demands(tenant));
        }
    }

    pub(super) fn caps(&mut self, unit: &Unit, tenant: &Tenant) {
        let any = self.stages.demands.get(tenant).is_some_and(|demands| !demands.is_empty());
        self.declare_while(unit, any);
        if !any {
            self.stages.demands.remove(tenant);
        }
        for parsed in View::new(&self.world, &self.stages, unit).admit(tenant) {
            let key = parsed.key.clone();
            self.pass_on(&key, Some(parsed));
        }
    }
}
