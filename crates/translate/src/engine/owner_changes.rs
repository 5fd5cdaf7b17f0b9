//! Reports the hosts that change their owner, and those for which another namespace waits.

use std::collections::BTreeSet;

use compact_str::CompactString;

use super::Engine;
use crate::cluster::FleetName;
use crate::fleet::FleetState;
use crate::model::HostKey;
use crate::objects::ObjectId;
use crate::owner_table::Scope;
use crate::tenancy::port_owner::HostOwners;

/// A host or port that has passed from one namespace to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerChange {
    /// The fleet.
    pub fleet: FleetName,
    /// What has passed, such as `host shop.example`.
    pub what: String,
    /// The previous namespace.
    pub from: String,
    /// The new namespace.
    pub to: String,
    /// The claim that has won.
    pub claim: ObjectId,
    /// Whether that claim had been waiting, and no assignment has moved the host.
    pub is_takeover: bool,
}

impl Engine {
    /// Returns the changes of owner since the last call.
    pub fn take_owner_changes(&mut self) -> Vec<OwnerChange> {
        std::mem::take(&mut self.owner_changes)
    }

    /// Describes the hosts of an object that its namespace is served on, and for which another namespace waits.
    pub fn contested_hosts(&self, id: &ObjectId) -> BTreeSet<String> {
        let mut hosts = self.hosts_claimed_by(id);
        let namespace = &id.key().namespace;
        hosts.retain(|host| self.waiting.get(host).is_some_and(|waiting| !waiting.contains(namespace)));
        hosts.iter().map(HostKey::describe).collect()
    }

    /// Compares the new owners of a host with the previous ones, before either is stored.
    pub(super) fn record_owner_changes(&mut self, host: &HostKey, new: Option<&HostOwners>) {
        // The namespaces of a Gateway's own fleet share all its hosts.
        if host.fleet.is_of_gateway() {
            return;
        }
        let Some(new) = new else { return };
        let old = self.stages.owners.get(host);
        for (scope, to) in new.rows() {
            // A restored table already names the new owner.
            let decided = old.into_iter().flat_map(HostOwners::rows).find(|(other, _)| *other == scope);
            let stored = || self.cluster.owner_table().get(host.row(scope)).map(|row| &*row.namespace);
            let Some(from) = decided.map(|(_, namespace)| namespace).or_else(stored) else { continue };
            if from == to {
                continue;
            }
            let Some(claim) = new.claim_of_row(scope) else { continue };

            // At a start, every claim was there before.
            let was_waiting = self.is_rebuilding
                || self.waiting.get(host).is_some_and(|waiting| waiting.contains(&CompactString::from(to)));
            let is_chosen = self.is_moved_by_assignment(host, from)
                || self.cluster.owner_table().get(host.row(scope)).is_some_and(|row| row.namespace == to);
            self.owner_changes.push(OwnerChange {
                fleet: host.fleet.clone(),
                what: describe(host, scope),
                from: from.to_owned(),
                to: to.to_owned(),
                claim: claim.source.clone(),
                is_takeover: was_waiting && !is_chosen,
            });
        }
    }

    /// Returns whether `tenancy.domains` no longer allows the previous owner of a host.
    fn is_moved_by_assignment(&self, host: &HostKey, from: &str) -> bool {
        let Some(rules) = self.stages.fleets.get(&host.fleet).and_then(FleetState::rules) else { return false };
        rules.domains.find(&host.domain).overrides_reservation(from, self.cluster.namespace(from))
    }
}

fn describe(host: &HostKey, scope: Scope) -> String {
    match scope {
        Scope::Host | Scope::Keeper => host.describe(),
        Scope::Port(port) => format!("port {port}"),
        Scope::Routes(port) => format!("the right to routes without a hostname on port {port}"),
    }
}
