//! A changed object or result queues the units that read it.

use crate::cluster::{Change, FleetName};
use crate::collections::Set;
use crate::engine::Engine;
use crate::objects::{Object, ObjectId};
use crate::stages::{Key, Unit, class_reads};
use crate::tenancy::claims::HostClaims;
use crate::{fleet, gateway};

impl Engine {
    /// Applies a change to the cluster state and queues the affected units.
    pub(crate) fn take(&mut self, change: &Change) {
        let (id, new): (ObjectId, _) = match change {
            Change::Settings(_) => return,
            Change::Put(object) => (object.id(), Some(object)),
            Change::Delete(reference) => (reference.into(), None),
        };
        let old = self.world.object(&id).cloned();
        if old.as_ref() == new {
            return;
        }
        self.world.apply(change);
        if old.as_ref().or(new).is_some_and(|object| matches!(object.as_ref(), Object::Gateway(_))) {
            self.ledger.draft(&id, new.and_then(|object| gateway::draft(object)));
        }
        for object in [old.as_ref(), new].into_iter().flatten() {
            let key = object.key().clone();
            if let Some(fleet) = fleet::named_by(self.world.settings(), object) {
                self.touch(&Key::Consent(fleet));
            }
            match object.as_ref() {
                Object::ProxyFleet(_) => self.touch(&Key::ProxyFleet(FleetName::of(&key))),
                Object::Ingress(_) => self.touch(&Key::Ingress(key)),
                Object::IngressClass(class) => {
                    self.touch(&Key::Class(class.metadata.name().into()));
                    self.touch(&Key::DefaultClass);
                    // The class may replace the built-in class, which refers to the default fleet.
                    self.touch(&Key::Consent(self.world.settings().default_fleet.clone()));
                }
                Object::Service(_) => self.touch(&Key::Service(key)),
                Object::EndpointSlice(slice) => {
                    if let Some(service) = slice.service() {
                        self.touch(&Key::Slices(service));
                    }
                }
                Object::Secret(_) => self.touch(&Key::Secret(key)),
                Object::ConfigMap(_) => self.touch(&Key::ConfigMap(key)),
                Object::Namespace(_) | Object::Gateway(_) => {}
            }
        }
    }

    /// Queues every unit that reads `key`.
    pub(super) fn touch(&mut self, key: &Key) {
        if let Some(unit) = key.reader() {
            // Unreferenced Services are not translated.
            if unit.product().is_none_or(|product| self.dependents.contains_key(&product)) {
                self.queue.insert(unit);
            }
            return;
        }
        match key {
            Key::Secret(secret) => {
                let products = [Key::Certificate(secret.clone()), Key::Files(secret.clone())];
                let asked_for = products.iter().filter(|product| self.dependents.contains_key(product));
                self.queue.extend(asked_for.filter_map(Key::source));
            }
            Key::Fleet(fleet) => {
                let readers = self.readers_of_fleet(fleet);
                self.queue.extend(readers);
            }
            Key::Host(host) => {
                let claimants = self.stages.claims.host(host).into_iter().flat_map(HostClaims::all);
                self.queue.extend(claimants.map(|claimant| Unit::Output(claimant.ingress.clone())));
            }
            Key::Alias(name) => {
                let applicants = self.stages.applicants.get(name).into_iter().flat_map(Set::keys);
                let claimants =
                    applicants.filter_map(|one| self.stages.claims.host(&one.host)).flat_map(HostClaims::all);
                self.queue.extend(claimants.map(|claimant| Unit::Output(claimant.ingress.clone())));
            }
            Key::Path(slot) => {
                let contenders = self.stages.paths.contenders(slot);
                self.queue.extend(contenders.map(|contender| Unit::Output(contender.claimant.ingress.clone())));
            }
            _ => {}
        }
        if let Some(units) = self.dependents.get(key) {
            self.queue.extend(units.keys().cloned());
        }
    }

    /// Returns the units of a fleet's Ingresses and hosts. A class that left the fleet has queued its own Ingresses.
    fn readers_of_fleet(&self, name: &FleetName) -> Vec<Unit> {
        let mut readers = Vec::new();
        let classes = class_reads(&self.world, name);
        for unit in classes.iter().filter_map(|class| self.dependents.get(class)).flat_map(Set::keys) {
            let Unit::Parse(key) = unit else { continue };
            readers.push(unit.clone());
            if let Some(parsed) = self.stages.parsed(key).filter(|parsed| parsed.fleet.as_ref() == Some(name)) {
                readers.extend([Unit::Tls(key.clone()), Unit::Output(key.clone())]);
                readers.extend(parsed.hosts().map(Unit::host));
            }
        }
        readers
    }

    /// Returns where the indexed reads of a unit are stored.
    pub(crate) fn reads(&mut self, unit: &Unit) -> &mut Box<[Key]> {
        let (key, number) = match unit {
            Unit::Parse(key) => (key, 0),
            Unit::Tls(key) => (key, 1),
            Unit::Output(key) | Unit::Canary(key) => (key, 2),
            Unit::Fleet(_)
            | Unit::FleetOutput(_)
            | Unit::Caps(_)
            | Unit::Alias(_)
            | Unit::Host(..)
            | Unit::Backend(_)
            | Unit::Certificate(_)
            | Unit::Files(_) => {
                return self.host_reads.or_default(unit);
            }
        };
        let ingress = self.stages.ingresses.or_default(key);
        &mut ingress.reads[number]
    }
}
