//! These units give Gateways their own fleets, and compute the state and the output of each fleet.

use crate::cluster::FleetName;
use crate::engine::Engine;
use crate::fleet::{self, FleetOutput, FleetState, Unmatched};
use crate::gateway::placement;
use crate::model::HostKey;
use crate::objects::{ObjectId, ObjectKind};
use crate::stages::{Key, Unit, View};

impl Engine {
    pub(super) fn placements(&mut self) {
        let old = std::mem::replace(&mut self.stages.gateway.placements, placement::place(&self.cluster));
        let new = &self.stages.gateway.placements;
        for (one, other) in [(&old, new), (new, &old)] {
            for (gateway, placement) in one.iter().filter(|(gateway, placement)| other.get(gateway) != Some(placement))
            {
                self.queue.extend(placement.fleet.clone().map(Unit::Fleet));
                self.queue.insert(Unit::Parent(ObjectId::new(ObjectKind::Gateway, gateway.clone())));
            }
        }
    }

    pub(super) fn fleet(&mut self, unit: &Unit, name: &FleetName) {
        let new = View::new(&self.cluster, &self.stages, unit).read_fleet(name);
        let old = self.stages.fleets.set(name, new.clone());
        let last = Unit::FleetOutput(name.clone());
        self.declare_while(&last, new.is_some());
        self.queue.insert(last);
        if !name.is_of_gateway() {
            // A new fleet needs all sets, and the Service of any fleet is partly left out of them.
            self.public_services.stale.extend(self.public_services.all.iter().cloned());
        }
        if old == new {
            return;
        }

        let lists = new.as_ref().and_then(FleetState::default_lists);
        for id in lists.into_iter().flat_map(|lists| lists.contents.keys()) {
            self.refcounts.policy_changed(id);
        }
        if old.as_ref().map(FleetState::default_allow_list) != new.as_ref().map(FleetState::default_allow_list) {
            self.invalidate(&Key::DefaultAllowList(name.clone()));
        }
        if old.as_ref().zip(new.as_ref()).is_some_and(|(old, new)| old.equals_except_addresses(new)) {
            return;
        }

        self.queue.extend(old.iter().chain(&new).flat_map(|state| state.assigned_hosts(name)).map(Unit::host));
        if !name.is_of_gateway() {
            // The settings say how long a released host stays reserved.
            let stored = self.cluster.owner_table().hosts().filter(|(fleet, _)| fleet == name).cloned();
            self.queue.extend(stored.map(|(fleet, domain)| Unit::host(HostKey { fleet, domain })));
        }
        match new {
            Some(FleetState::Usable(..)) => self.ledger.fleet(name),
            Some(FleetState::Refused) | None => self.ledger.end_fleet(name),
        }
        self.invalidate(&Key::Fleet(name.clone()));
    }

    pub(super) fn fleet_output(&mut self, unit: &Unit, name: &FleetName) {
        let (new, draft) = View::new(&self.cluster, &self.stages, unit).fleet_output(name);
        self.ledger.draft(&ObjectId::new(ObjectKind::ProxyFleet, name.key().clone()), draft);
        let old = self.stages.fleet_outputs.set(name, new.clone());
        if old == new {
            return;
        }
        for (output, add) in [(&new, true), (&old, false)] {
            let Some(FleetOutput { shared, backend, .. }) = output else { continue };
            self.refcounts.update(name, shared, add);
            for backend in backend.iter() {
                self.refcounts.backend(backend, add);
            }
        }
        for listener in old.iter().flat_map(|old| &old.listeners) {
            self.ledger.resource(name, &listener.id, None);
        }
        let Some(new) = new else { return };
        for listener in &new.listeners {
            self.ledger.put(name, listener.clone());
        }
        let old = old.map(|old| old.unmatched);
        if old.as_ref() != Some(&new.unmatched) {
            self.emit_unmatched(name, old.as_ref(), &new.unmatched);
        }
    }

    /// Emits the catch-all host again, and all other hosts if there is or was a default backend.
    fn emit_unmatched(&mut self, name: &FleetName, old: Option<&Unmatched>, new: &Unmatched) {
        for id in old.iter().flat_map(|old| old.ids(name)) {
            self.ledger.resource(name, &id, None);
        }
        let mut hosts = vec![HostKey::any(name)];
        if new.route.is_some() || old.is_some_and(|old| old.route.is_some()) {
            hosts.extend(self.stages.names().filter(|key| key.fleet == *name).cloned());
        }
        for key in hosts {
            self.ledger.resource(name, &fleet::default_backend_fragment(name, &key.domain), None);
            self.emit_host(&key);
        }
    }
}
