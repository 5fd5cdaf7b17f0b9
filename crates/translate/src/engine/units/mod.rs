//! This module runs each unit and stores its result.

mod budget;
mod fleets;
mod gateway;
mod hosts;
mod ingress;
mod invalidate;
mod policies;
mod references;

pub use self::budget::BudgetUsage;
use super::Engine;
use crate::stages::Unit;

impl Engine {
    /// Queues every unit that depends only on an object.
    pub(super) fn enqueue_all(&mut self) {
        let ids: Vec<_> = self.cluster.gateway_objects().map(|object| object.id()).collect();
        for id in ids.iter() {
            self.gateway_object_changed(id);
        }
        self.queue.extend(self.cluster.fleet_names().into_iter().map(Unit::Fleet));
        self.queue.extend(self.cluster.ingress_keys().cloned().map(Unit::Parse));
        self.queue.extend(self.cluster.acme_secrets().cloned().map(Unit::Challenge));
        self.public_services.stale.extend(self.cluster.service_keys().cloned());
    }

    pub(super) fn run_unit(&mut self, unit: &Unit) {
        match unit {
            Unit::Placements => self.placements(),
            Unit::Fleet(name) => self.fleet(unit, name),
            Unit::Parent(id) => self.parent(unit, id),
            Unit::Route(id) => self.route(unit, id),
            Unit::Listeners(id) => self.listeners(unit, id),
            Unit::TlsPolicy(id) => self.tls_policy(unit, id),
            Unit::RouteOutput(id) => self.route_output(unit, id),
            Unit::ParentStatus { id, .. } => self.parent_status(unit, id),
            Unit::PolicyStatus(id) => self.policy_status(unit, id),
            Unit::ClassStatus(id) => self.class_status(unit, id),
            Unit::Parse(key) => self.parse(unit, key),
            Unit::Budget(name) => self.budget(name),
            Unit::Backend(key) => self.backend(unit, key),
            Unit::Certificate(key) => self.certificate(unit, key),
            Unit::Files(key) => self.files(unit, key),
            Unit::PolicyReads(namespace) => self.policy_reads(namespace),
            Unit::Policies(namespace) => self.policies(unit, namespace),
            Unit::Tls(key) => self.tls(unit, key),
            Unit::Host(_, key) => self.host(unit, key),
            Unit::Alias(key) => self.alias(unit, key),
            Unit::Output(key) | Unit::Canary(key) => self.output(unit, key),
            Unit::FleetOutput(name) => self.fleet_output(unit, name),
            Unit::Challenge(key) => self.challenge(unit, key),
        }
    }
}
