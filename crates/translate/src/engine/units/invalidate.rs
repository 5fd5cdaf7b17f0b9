//! A changed object or result queues the units that read it.

use std::sync::Arc;

use crate::cluster::{Change, FleetName, grant_pairs};
use crate::collections::{SmallMap, SmallSet};
use crate::engine::Engine;
use crate::fleet;
use crate::fleet_name::BudgetScope;
use crate::model::HostKey;
use crate::objects::{Object, ObjectId};
use crate::stages::{Key, Unit, class_reads};
use crate::tenancy::claims::HostClaims;
use crate::tenancy::port_claims::{ClaimKind, PortClaims};

impl Engine {
    /// Applies a change to the cluster state and queues the affected units.
    pub(crate) fn apply_change(&mut self, change: &Change) {
        let Some(id) = change.object_id() else { return };
        let new = if let Change::Put(object) = change { Some(object) } else { None };
        let old = self.cluster.object(&id).cloned();
        if old.as_ref() == new {
            return;
        }
        if let Some(Object::Secret(old)) = old.as_deref() {
            self.keep_certificate(old, new.map(|new| &**new));
        }
        self.cluster.apply(change);
        let [before, after] = [old.as_ref(), new].map(|one| one.map(|one| one.policy_targets()).unwrap_or_default());
        for (target, _) in before.symmetric_difference(&after) {
            self.invalidate(&Key::PoliciesOf(target.clone()));
        }
        if old.as_ref().or(new).is_some_and(|object| matches!(object.as_ref(), Object::Gateway(_))) {
            self.gateway_object_changed(&id);
        }
        for object in [old.as_ref(), new].into_iter().flatten() {
            let key = object.key().clone();
            self.queue_budgets_for(object);
            if let Some(fleet) = fleet::named_by(self.cluster.settings(), object) {
                self.invalidate(&Key::Consent(fleet));
            }
            match object.as_ref() {
                Object::ProxyFleet(_) => {
                    self.invalidate(&Key::ProxyFleet(FleetName::of(&key)));
                    self.invalidate(&Key::Addresses(key));
                }
                Object::FleetTemplate(_) => {
                    self.queue.insert(Unit::Placements);
                    self.invalidate(&Key::FleetTemplate(key));
                }
                Object::Ingress(_) => self.invalidate(&Key::Ingress(key)),
                Object::IngressClass(class) => {
                    self.invalidate(&Key::Class(class.metadata.name().into()));
                    self.invalidate(&Key::DefaultClass);
                    // The class may replace the built-in class, which refers to the default fleet.
                    self.invalidate(&Key::Consent(self.cluster.settings().default_fleet.clone()));
                }
                Object::Service(_) => {
                    self.queue.extend(FleetName::is_gateway_workload(&key.name).then_some(Unit::Placements));
                    self.public_services.stale.insert(key.clone());
                    self.invalidate(&Key::Service(key.clone()));
                    self.invalidate(&Key::Addresses(key));
                }
                Object::EndpointSlice(slice) => {
                    if let Some(service) = slice.service() {
                        self.public_services.stale.insert(service.clone());
                        self.invalidate(&Key::Slices(service));
                    }
                }
                Object::Secret(_) => self.invalidate(&Key::Secret(key)),
                Object::ConfigMap(_) => self.invalidate(&Key::ConfigMap(key)),
                Object::Namespace(_) => {
                    self.queue.extend(self.reservations.of_namespace(&key.name).cloned().map(Unit::host));
                    self.invalidate(&Key::Namespace(key.name.clone()));
                }
                Object::Gateway(grant) => {
                    for pair in grant_pairs(grant).into_iter() {
                        let grants = Key::Grants(pair);
                        self.note_grants_changed(&grants);
                        self.invalidate(&grants);
                    }
                }
            }
        }
    }

    /// Queues every unit that reads `key`.
    pub(crate) fn invalidate(&mut self, key: &Key) {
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
                self.queue.extend(self.cluster.is_acme_secret(secret).then(|| Unit::Challenge(secret.clone())));
            }
            Key::Fleet(fleet) => {
                let readers = self.readers_of_fleet(fleet);
                self.queue.extend(readers);
            }
            Key::Host(host) => {
                let claimants = self.stages.claims.host(host).into_iter().flat_map(HostClaims::all);
                self.queue.extend(claimants.map(|claimant| Unit::Output(claimant.source.clone())));
                // A host inherits TLS from the wildcard of an Ingress.
                if !host.domain.is_any() {
                    self.queue.extend(self.subdomains.below(host).cloned().map(Unit::host));
                }
            }
            Key::TlsPolicies(service) => {
                // The policies of a Service are always read together with the Service.
                let readers = self.readers.get(&Key::Backend(service.clone())).into_iter().flat_map(SmallSet::keys);
                self.queue.extend(readers.cloned());
            }
            Key::PoliciesOf(parent) => {
                let sets = self.readers_of(&Key::Parent(parent.clone())).filter_map(|unit| match unit {
                    Unit::Parent(set) => Some(set),
                    _ => None,
                });
                let routes: Vec<_> = sets.chain([parent]).flat_map(|parent| self.routes_of(parent)).cloned().collect();
                self.queue.extend(routes.into_iter().map(Unit::RouteOutput));
                self.queue.insert(Unit::parent_status(parent.clone()));
            }
            Key::Owners(host) => {
                let readers = self.readers_of_owners(host);
                self.queue.extend(readers);
            }
            Key::Alias(name) => {
                let alias_claims = self.stages.alias_claims.get(name).into_iter().flat_map(SmallSet::keys);
                let claimants =
                    alias_claims.filter_map(|one| self.stages.claims.host(&one.host)).flat_map(HostClaims::all);
                self.queue.extend(claimants.map(|claimant| Unit::Output(claimant.source.clone())));
            }
            Key::Path(slot) => {
                let contenders = self.stages.paths.contenders(slot).map(|contender| &contender.claimant);
                let claimants = contenders.chain(self.stages.claims.host(&slot.host).and_then(HostClaims::only));
                self.queue.extend(claimants.map(|claimant| Unit::Output(claimant.source.clone())));
            }
            // The readers of these keys are in the index, follow from the key, or are queued where the key changes.
            Key::ProxyFleet(_)
            | Key::FleetTemplate(_)
            | Key::Placement(_)
            | Key::Consent(_)
            | Key::DefaultAllowList(_)
            | Key::Ingress(_)
            | Key::Class(_)
            | Key::DefaultClass
            | Key::Service(_)
            | Key::Slices(_)
            | Key::ConfigMap(_)
            | Key::Backend(_)
            | Key::Certificate(_)
            | Key::Files(_)
            | Key::RoutePolicy(_)
            | Key::Parsed(_)
            | Key::Tls(_)
            | Key::Claims(_)
            | Key::LoginHost(_)
            | Key::Decisions(_)
            | Key::AliasClaims(_)
            | Key::Coverage(_)
            | Key::Object(_)
            | Key::GatewayClass(_)
            | Key::Namespace(_)
            | Key::Grants(_)
            | Key::Addresses(_)
            | Key::Parent(_)
            | Key::Ports(_)
            | Key::ClientCertificate(_)
            | Key::Attached(_) => {}
        }
        if let Some(units) = self.readers.get(key) {
            self.queue.extend(units.keys().cloned());
        }
    }

    /// Returns the units of a fleet's Ingresses, routes and hosts. A class that left the fleet has queued its own
    /// Ingresses.
    fn readers_of_fleet(&self, name: &FleetName) -> Vec<Unit> {
        let mut readers = vec![Unit::Budget(BudgetScope::of(name))];
        let classes = class_reads(&self.cluster, name);
        for unit in classes.iter().flat_map(|class| self.readers_of(class)) {
            let Unit::Parse(key) = unit else { continue };
            readers.push(unit.clone());
            if let Some(parsed) = self.stages.parsed(key).filter(|parsed| parsed.fleet.as_ref() == Some(name)) {
                readers.extend([Unit::Tls(key.clone()), Unit::Output(key.clone())]);
                readers.extend(parsed.hosts().map(Unit::host));
            }
        }
        for unit in self.readers_of(&Key::Fleet(name.clone())) {
            let Unit::Parent(parent) = unit else { continue };
            for id in self.routes_of(parent) {
                readers.extend([Unit::Route(id.clone()), Unit::RouteOutput(id.clone())]);
            }
        }
        let any = HostKey::any(name);
        let hosts =
            self.subdomains.below(&any).chain([&any]).filter(|key| self.stages.gateway.claims.get(key).is_some());
        readers.extend(hosts.cloned().map(Unit::host));
        readers
    }

    /// Returns the routes that name a Gateway or ListenerSet as their parent.
    pub(in crate::engine) fn routes_of<'a>(
        &'a self,
        parent: &ObjectId,
    ) -> impl Iterator<Item = &'a ObjectId> + use<'a> {
        self.readers_of(&Key::Parent(parent.clone())).filter_map(|unit| match unit {
            Unit::Route(id) => Some(id),
            _ => None,
        })
    }

    /// Returns the units of the listeners and routes that claim a host, and of the hosts that it covers.
    fn readers_of_owners(&self, host: &HostKey) -> Vec<Unit> {
        let claims = self.stages.gateway.claims.get(host).into_iter().flat_map(SmallMap::values);
        let claimants = claims.flat_map(PortClaims::claims).map(|claim| match claim.kind {
            ClaimKind::Route => Unit::RouteOutput(claim.source.clone()),
            ClaimKind::Ingress | ClaimKind::Gateway | ClaimKind::ListenerSet => {
                Unit::parent_status(claim.source.clone())
            }
        });
        // The catch-all does not affect a host that only Ingresses claim, since they serve both default ports.
        // A solver leaves those ports to a listener.
        let is_any = host.domain.is_any();
        let below = self.subdomains.below(host).filter(|key| {
            !is_any
                || self.stages.gateway.claims.get(key).is_some()
                || self.stages.is_protected_host(key)
                || self.stages.claims.host(key).is_some_and(HostClaims::has_solver)
        });
        let fleet = is_any.then(|| Unit::FleetOutput(host.fleet.clone()));
        claimants.chain(below.cloned().map(Unit::host)).chain(fleet).collect()
    }

    /// Returns where the indexed reads of a unit are stored.
    pub(crate) fn reads(&mut self, unit: &Unit) -> &mut Arc<[Key]> {
        let (key, number) = match unit {
            Unit::Parse(key) => (key, 0),
            Unit::Tls(key) => (key, 1),
            Unit::Output(key) | Unit::Canary(key) => (key, 2),
            _ => return self.unit_reads.or_default(unit),
        };
        let ingress = self.stages.ingresses.or_default(key);
        &mut ingress.reads[number]
    }
}
