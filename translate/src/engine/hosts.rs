//! The indexes of claims, and the unit of a host.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Engine;
use crate::claims::HostKey;
use crate::objects::NamespacedName;
use crate::parse::Parsed;
use crate::stages::Registration;
use crate::tls::TlsChoices;
use crate::view::{Key, Unit, View};
use crate::{emit, host};

impl Engine {
    /// Brings the indexes of claims up to date with one Ingress.
    pub(super) fn register(&mut self, key: &NamespacedName) {
        let Some(ingress) = self.stages.ingresses.get_mut(key) else { return };
        let new = ingress.parsed.clone().map(|parsed| (parsed, ingress.tls.clone()));
        if ingress.registered == new {
            return;
        }
        let registration = |of: &Option<(Arc<Parsed>, Option<Arc<TlsChoices>>)>| {
            let made = of.as_ref().map(|(parsed, tls)| Registration::new(parsed, tls.as_deref()));
            made.unwrap_or_default()
        };
        let (old, new) = (registration(&std::mem::replace(&mut ingress.registered, new.clone())), registration(&new));
        let mut hosts = BTreeSet::new();
        for (host, claim) in &old.hosts {
            if new.hosts.get(host) != Some(claim) {
                self.stages.claims.remove_host(host, &claim.0);
                hosts.insert(host.clone());
            }
        }
        for (host, claim) in &new.hosts {
            if old.hosts.get(host) != Some(claim) {
                self.stages.claims.add_host(host.clone(), claim.0.clone(), &claim.1);
                hosts.insert(host.clone());
            }
        }
        for host in hosts {
            self.touch(&Key::Claims(host));
        }
        for (slot, contender) in old.slots.iter().filter(|slot| new.slots.binary_search(slot).is_err()) {
            if self.stages.claims.remove_path(slot, contender) {
                self.touch(&Key::Path(slot.clone()));
            }
        }
        for (slot, contender) in new.slots.iter().filter(|slot| old.slots.binary_search(slot).is_err()) {
            if self.stages.claims.add_path(slot.clone(), contender.clone()) {
                self.touch(&Key::Path(slot.clone()));
            }
        }
    }

    pub(super) fn host(&mut self, unit: &Unit, key: &HostKey) {
        let claimed = self.stages.claims.host(key).is_some();
        let refs = if claimed { unit.refs(&self.world, &self.stages) } else { Vec::new() };
        self.declare(unit, refs);
        if !claimed {
            self.host_reads.remove(unit);
        }
        let new = if claimed { host::decide(&View::new(&self.world, &self.stages, unit), key) } else { None };
        let old = self.stages.hosts.get(key).cloned();
        if old.as_deref() == new.as_ref() {
            return;
        }
        for id in old.iter().flat_map(|state| emit::host_ids(key, &state.listeners)) {
            self.ledger.resource(&key.fleet, &id, None);
        }
        for resource in new.iter().flat_map(|state| emit::host(key, state)) {
            let id = resource.id.clone();
            self.ledger.resource(&key.fleet, &id, Some(resource));
        }
        let served = |state: Option<&host::HostState>| {
            let state = state.filter(|state| state.first.is_some());
            state.and_then(|state| state.tls.as_ref()).map(|tls| tls.certificates.clone()).unwrap_or_default()
        };
        for certificate in served(new.as_ref()) {
            self.needs.certificate(&key.fleet, &certificate, true);
        }
        for certificate in served(old.as_deref()) {
            self.needs.certificate(&key.fleet, &certificate, false);
        }
        match new {
            Some(new) => drop(self.stages.hosts.insert(key.clone(), Arc::new(new))),
            None => drop(self.stages.hosts.remove(key)),
        }
        self.touch(&Key::Host(key.clone()));
    }
}
