//! A changed object or result queues the units that read it.

use crate::cluster::{Change, FleetName};
use crate::collections::SmallSet;
use crate::engine::Engine;
use crate::objects::{Object, ObjectId};
use crate::stages::{Key, Unit, class_reads};
use crate::tenancy::claims::HostClaims;
use crate::{fleet, gateway};

impl Engine {
    /// Applies a change to the cluster state and queues the affected units.
    pub(crate) fn apply_change(&mut self, change: &Change) {
        let (id, new): (ObjectId, _) = match change {
            Change::Settings(_) => return,
            Change::Put(object) => (object.id(), Some(object)),
            Change::Delete(reference) => (reference.into(), None),
        };
        let old = self.cluster.object(&id).cloned();
        if old.as_ref() == new {
            return;
        }
        self.cluster.apply(change);
        if old.as_ref().or(new).is_some_and(|object| matches!(object.as_ref(), Object::Gateway(_))) {
            self.ledger.draft(&id, new.and_then(|object| gateway::draft(object)));
        }
        for object in [old.as_ref(), new].into_iter().flatten() {
            let key = object.key().clone();
            if let Some(fleet) = fleet::named_by(self.cluster.settings(), object) {
                self.invalidate(&Key::Consent(fleet));
            }
            match object.as_ref() {
                Object::ProxyFleet(_) => self.invalidate(&Key::ProxyFleet(FleetName::of(&key))),
                Object::Ingress(_) => self.invalidate(&Key::Ingress(key)),
                Object::IngressClass(class) => {
                    self.invalidate(&Key::Class(class.metadata.name().into()));
                    self.invalidate(&Key::DefaultClass);
                    // The class may replace the built-in class, which refers to the default fleet.
                    self.invalidate(&Key::Consent(self.cluster.settings().default_fleet.clone()));
                }
                Object::Service(_) => self.invalidate(&Key::Service(key)),
                Object::EndpointSlice(slice) => {
                    if let Some(service) = slice.service() {
                        self.invalidate(&Key::Slices(service));
                    }
                }
                Object::Secret(_) => self.invalidate(&Key::Secret(key)),
                Object::ConfigMap(_) => self.invalidate(&Key::ConfigMap(key)),
                Object::Namespace(_) | Object::Gateway(_) => {}
            }
        }
    }

    /// Queues every unit that reads `key`.
    pub(super) fn invalidate(&mut self, key: &Key) {
        if let Some(unit) = key.reader() {
            // Unreferenced Services are not translated.
            if unit.product().is_none_or(|product| self.readers.contains_key(&product)) {
                self.queue.insert(unit);
            }
            return;
        }
        match key {
            Key::Secret(secret) => {
                let products = [Key::Certificate(secret.clone()), Key::Files(secret.clone())];
                let in_use = products.iter().filter(|product| self.readers.contains_key(product));
                self.queue.extend(in_use.filter_map(Key::source));
            }
            Key::Fleet(fleet) => {
                let readers = self.readers_of_fleet(fleet);
                self.queue.extend(readers);
            }
            Key::Host(host) => {
                let claimants = self.stages.claims.host(host).into_iter().flat_map(HostClaims::all);
                self.queue.extend(claimants.map(|claimant| Unit::Output(claimant.source.clone())));
            }
            Key::Alias(name) => {
                let alias_claims = self.stages.alias_claims.get(name).into_iter().flat_map(SmallSet::keys);
                let claimants =
                    alias_claims.filter_map(|one| self.stages.claims.host(&one.host)).flat_map(HostClaims::all);
                self.queue.extend(claimants.map(|claimant| Unit::Output(claimant.source.clone())));
            }
            Key::Path(slot) => {
                let contenders = self.stages.paths.contenders(slot);
                self.queue.extend(contenders.map(|contender| Unit::Output(contender.claimant.source.clone())));
            }
            _ => {}
        }
        if let Some(units) = self.readers.get(key) {
            self.queue.extend(units.keys().cloned());
        }
    }

    /// Returns the units of a fleet's Ingresses and hosts. A class that left the fleet has queued its own Ingresses.
    fn readers_of_fleet(&self, name: &FleetName) -> Vec<Unit> {
        let mut readers = Vec::new();
        let classes = class_reads(&self.cluster, name);
        for unit in classes.iter().filter_map(|class| self.readers.get(class)).flat_map(SmallSet::keys) {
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
                return self.unit_reads.or_default(unit);
            }
        };
        let ingress = self.stages.ingresses.or_default(key);
        &mut ingress.reads[number]
    }
}
