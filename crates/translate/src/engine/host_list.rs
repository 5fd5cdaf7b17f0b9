//! Lists the owner of each host, for `scalwsctl hosts`.

use std::collections::BTreeSet;

use config::{Domain, ListenerName};

use super::Engine;
use crate::cluster::FleetName;
use crate::model::HostKey;
use crate::objects::{ObjectId, ObjectKind};
use crate::owner_table::{OwnerTable, Scope};
use crate::tenancy::login_hosts::{self, MissingAssignment};
use crate::tenancy::port_claims::Claim;
use crate::tenancy::port_owner::{Decision, HostOwners};

/// A row of the owner table, or a claimed host that has no owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostOwner {
    /// The fleet.
    pub fleet: FleetName,
    /// The name, wildcard or catch-all; `None` for a TCP or UDP port.
    pub host: Option<Domain>,
    /// Set if the row covers one port only.
    pub port: Option<ListenerName>,
    /// Whether the row covers only the routes of a listener that another row covers.
    pub is_for_routes: bool,
    /// The namespace, or why no claim gets the host.
    pub owner: Result<String, String>,
    /// Whether an entry of `tenancy.domains` matches the host.
    pub is_assigned: bool,
    /// Since when the namespace has the host, in Unix seconds.
    pub since: Option<u32>,
    /// The other namespaces that are served.
    pub shared_with: BTreeSet<String>,
    /// The objects of other namespaces that claim the host and are not served, oldest first.
    pub waiting: Vec<ObjectId>,
}

impl Engine {
    /// Lists the claimed hosts of all shared fleets, sorted. It takes time in proportion to all claims.
    pub fn hosts(&self) -> Vec<HostOwner> {
        self.list_rows(self.stages.owners.sorted())
    }

    /// Like [`Engine::hosts`], for only the hosts that some objects claim. The objects of a namespace give every row
    /// that names this namespace.
    pub fn hosts_of(&self, objects: &[ObjectId]) -> Vec<HostOwner> {
        // A listener also claims the hostnames of its routes.
        let routes = objects.iter().flat_map(|object| self.routes_of(object));
        let keys: BTreeSet<HostKey> = objects.iter().chain(routes).flat_map(|id| self.hosts_claimed_by(id)).collect();
        self.list_rows(keys.iter().filter_map(|key| Some((key, self.stages.owners.get(key)?))).collect())
    }

    /// Returns the hosts of an Ingress, a route, a Gateway or a ListenerSet, possibly more than once.
    pub(super) fn hosts_claimed_by(&self, id: &ObjectId) -> Vec<HostKey> {
        let stages = &self.stages;
        if id.kind() == ObjectKind::Ingress {
            return stages.parsed(id.key()).into_iter().flat_map(|parsed| parsed.hosts()).collect();
        }

        let of_route = stages.gateway.routes.get(id).into_iter().flat_map(|route| route.entries());
        let of_parent = stages.gateway.resolved.get(id).into_iter().flat_map(|resolved| resolved.entries());
        of_route.map(|entry| entry.host).chain(of_parent.map(|entry| entry.host.clone())).collect()
    }

    fn list_rows(&self, decided: Vec<(&HostKey, &HostOwners)>) -> Vec<HostOwner> {
        let mut hosts = Vec::new();
        for (key, owners) in decided {
            if key.fleet.is_of_gateway() || !self.stages.is_claimed(key) {
                continue;
            }
            for (scope, ownership) in owners.scopes.iter() {
                let (owner, is_assigned) = match &**ownership {
                    Ok(owner) => (Ok(owner.namespace.to_string()), owner.is_assigned),
                    Err(conflict) => (Err(conflict.to_string()), false),
                };
                let row = self.list_row(key, owners, *scope, owner);
                // An ACME solver can be served without a claim.
                if row.owner.is_ok() || row.shared_with.is_empty() {
                    hosts.push(HostOwner { is_assigned, ..row });
                }
            }
            for (scope, namespace) in owners.rows().filter(|(scope, _)| matches!(scope, Scope::Routes(_))) {
                hosts.push(self.list_row(key, owners, scope, Ok(namespace.to_owned())));
            }
        }
        hosts
    }

    /// Leaves out the rows that are older than this engine's, unless their namespaces held their hosts then and still
    /// claim them. Any other row of a backup would take a host from its owner only to give it to the oldest claim.
    pub(super) fn without_outdated_rows(&self, stored: &OwnerTable) -> OwnerTable {
        let mut table = stored.clone();
        let own = self.cluster.owner_table();
        let is_older = |id| own.get(id).zip(stored.get(id)).is_some_and(|(own, stored)| stored.since < own.since);
        for id in stored.ids().filter(|id| is_older(*id)) {
            table.set(id, None);
        }

        for (key, owners) in self.stages.owners.sorted() {
            let of_routes = owners.ports.keys().map(|port| Scope::Routes(*port));
            for scope in owners.scopes.keys().copied().chain(of_routes) {
                let id = key.row(scope);
                let Some(row) = stored.get(id).filter(|row| !row.is_released && is_older(id)) else { continue };
                let is_owner = owners.rows().any(|(other, namespace)| other == scope && namespace == row.namespace);
                let claims = || self.claims_of_row(key, owners, scope);
                if is_owner || claims().iter().any(|(claim, _)| claim.namespace() == row.namespace) {
                    table.set(id, Some(row.clone()));
                }
            }
        }
        table
    }

    /// Lists the entries of `tenancy.domains` that the `auth-url` of Ingresses and the `globalAuth` of fleets need.
    pub fn missing_assignments(&self) -> BTreeSet<MissingAssignment> {
        let of_ingresses = self.stages.ours().map(|(key, parsed)| (key, &parsed.annotations.access.external));
        let fleets = self.stages.fleets.sorted();
        let of_fleets = fleets.into_iter().filter_map(|(name, fleet)| Some((name.key(), &fleet.rules()?.global_auth)));
        let missing = of_ingresses.chain(of_fleets).filter_map(|(sender, auth)| {
            let hosts = login_hosts::hosts_of(auth.as_ref()?.server.as_ref()?);
            self.stages.login_hosts.find(&hosts, &sender.namespace)
        });
        missing.collect()
    }

    fn list_row(&self, key: &HostKey, owners: &HostOwners, scope: Scope, owner: Result<String, String>) -> HostOwner {
        let mut row = HostOwner {
            fleet: key.fleet.clone(),
            host: Some(key.domain.clone()),
            port: None,
            is_for_routes: matches!(scope, Scope::Routes(_)),
            since: owner.as_ref().ok().and(self.cluster.owner_table().get(key.row(scope))).map(|row| row.since),
            owner,
            is_assigned: false,
            shared_with: BTreeSet::new(),
            waiting: Vec::new(),
        };
        if let Scope::Port(port) | Scope::Routes(port) = scope {
            row.port = Some(port);
            let claims = self.stages.gateway.claims.get(key).and_then(|ports| ports.get(&port));
            if claims.is_some_and(|claims| !claims.has_hostnames()) {
                row.host = None;
            }
        }
        let mut listed = BTreeSet::new();
        for (claim, is_served) in self.claims_of_row(key, owners, scope) {
            if row.owner.as_deref() == Ok(claim.namespace()) {
                continue;
            } else if is_served {
                row.shared_with.insert(claim.namespace().to_owned());
            } else if listed.insert(claim.source.clone()) {
                row.waiting.push(claim.source);
            }
        }
        row
    }

    /// Returns the claims, each with whether it is served.
    fn claims_of_row(&self, key: &HostKey, owners: &HostOwners, scope: Scope) -> BTreeSet<(Claim, bool)> {
        let mut all = BTreeSet::new();
        if scope == Scope::Host
            && let Some((claims, state)) = self.stages.claims.host(key).zip(self.stages.hosts.get(key))
        {
            all.extend(
                claims.all().map(|one| (Claim::of_ingress(one), !one.weak && state.admits_ingress(&one.source))),
            );
        }
        for (port, (of_port, decided)) in owners.ports.iter() {
            let Some(claims) = self.stages.gateway.claims.get(key).and_then(|ports| ports.get(port)) else { continue };
            if scope == *of_port {
                let holds = |id| decided.listeners.get(id).is_some_and(Decision::holds_host);
                all.extend(claims.listeners().map(|(claim, id, _)| (claim.clone(), holds(id))));
            }
            let of_routes = if decided.route_owner.is_some() { Scope::Routes(*port) } else { *of_port };
            if scope != of_routes {
                continue;
            }
            for (group, _) in claims.route_groups() {
                let is_served = self.stages.serves_routes(key, *port, &group.namespace);
                all.extend(claims.routes(group).map(|(claim, _)| (claim.clone(), is_served)));
            }
        }
        all
    }
}
