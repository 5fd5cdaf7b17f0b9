//! The unit of a host decides its owner, and then what serves each of its ports.

use std::collections::BTreeSet;
use std::sync::Arc;

use compact_str::CompactString;
use config::ListenerName;

use super::{Key, View};
use crate::collections::{SmallMap, SmallSet};
use crate::fleet_rules::{FleetView, Rules};
use crate::gateway::host::{self, ListenerHosts};
use crate::gateway::parent::ParentView;
use crate::ingress::hosts::{self, HostState};
use crate::model::HostKey;
use crate::owner_table::{Row, Scope};
use crate::tenancy::claims::{HostClaims, NamespaceClaims};
use crate::tenancy::domains::Assignment;
use crate::tenancy::host_grants::Grants;
use crate::tenancy::login_hosts::Answers;
use crate::tenancy::owner::{self, History, Wildcard};
use crate::tenancy::port_claims::{Claim, PortClaims};
use crate::tenancy::port_owner::{Contest, Decision, HostOwners, Wider};
use crate::tenancy::reservation::Reservation;
use crate::tenancy::solvers;

/// The result of the unit of a host.
#[derive(Default)]
pub(crate) struct DecidedHost {
    pub(crate) owners: Option<HostOwners>,
    /// The namespaces whose routes are served on each port. It is apart from `owners`, so that a namespace that joins
    /// a host does not rebuild the routes of all others.
    pub(crate) served: SmallSet<(ListenerName, CompactString)>,
    pub(crate) ingress: Option<HostState>,
    pub(crate) listeners: Option<ListenerHosts>,
    /// See [`crate::tenancy::login_hosts`].
    pub(crate) answers: Option<Answers>,
    /// The reservations whose end may change the result.
    pub(crate) reservations: Vec<Reservation>,
    /// The namespaces that claim the host and could get it, but are not served.
    pub(crate) waiting: SmallSet<CompactString>,
}

impl View<'_> {
    pub(crate) fn decide_host(&self, key: &HostKey) -> DecidedHost {
        let Some((fleet, rules)) = self.fleet(&key.fleet).zip(self.rules(&key.fleet)) else {
            return DecidedHost::default();
        };
        self.reads(|| Key::Claims(key.clone()));
        let no_ports = SmallMap::default();
        let no_claims = PortClaims::default();
        let ports = self.stages.gateway.claims.get(key).unwrap_or(&no_ports);
        let default_ports @ [http_port, _] = [fleet.http_port, fleet.https_port].map(ListenerName::tcp);
        let has_one_gateway = key.fleet.is_of_gateway();
        let scope_of = |port| Scope::of(&key.domain, port, !has_one_gateway && default_ports.contains(&port));
        let wider_keys = self.stages.wider_hosts(key);
        let wider: Vec<_> = wider_keys.iter().filter_map(|key| Some((key, self.owners(key)?))).collect();
        let wildcards = if has_one_gateway { Vec::new() } else { self.wildcards(&wider) };

        let mut decided = DecidedHost::default();
        let mut owners = HostOwners::default();
        let is_assigned_host = self.stages.is_assigned_host(key);
        let is_protected = self.stages.is_protected_host(key);
        let of_name = (self.stages.claims.host(key).is_some() || is_protected).then_some(Scope::Host);
        let mut is_shared = false;
        for scope in ports.keys().copied().map(scope_of).chain(of_name).collect::<BTreeSet<_>>() {
            let in_scope = || ports.iter().filter(|(port, _)| scope_of(**port) == scope);
            let ingresses = if scope == Scope::Host { self.stages.claims.host(key) } else { None };
            let has_names = in_scope().all(|(_, claims)| claims.has_hostnames());
            let assignment = if has_names { rules.domains.find(&key.domain) } else { Assignment::Open };
            let is_allowed = |namespace: &str| assignment.allows(namespace, |name| self.namespace_labels(name));
            let mut candidates = owner::candidates(&key.domain, ingresses, in_scope().map(|(_, claims)| claims));

            let row = self.row(key, scope);
            let is_claimed_by = |row: &Row| candidates.iter().any(|one| one.namespace == row.namespace);
            let own_reservation =
                self.reservation(key, row.filter(|row| row.is_released || !is_claimed_by(row)), assignment);
            let mut reservation = own_reservation.clone();
            if reservation.is_none() && row.is_none_or(|row| row.is_released) && matches!(assignment, Assignment::Open)
            {
                reservation = self.wildcard_reservation(key, rules, &wildcards);
            }

            let with_solvers = ingresses.filter(|claims| claims.has_solver());
            let is_free = reservation.is_none() && matches!(assignment, Assignment::Open);
            let is_holder = |namespace| row.is_some_and(|row| !row.is_released && row.namespace == namespace);
            let of_catch_all = with_solvers
                .and_then(|claims| solvers::of_catch_all(claims, &candidates, &wider, http_port))
                .filter(|namespace| is_free && !is_holder(*namespace));
            candidates.retain(|one| of_catch_all != Some(one.namespace));

            let keeper_row = if scope == Scope::Host { self.row(key, Scope::Keeper) } else { None };
            let of_keeper = self.reservation(key, keeper_row, assignment);
            let history = History { row, reservation: reservation.as_ref(), of_keeper: of_keeper.as_ref() };
            let ownership = owner::decide(&key.domain, candidates, history, &wildcards, assignment, &is_allowed);
            match &ownership {
                Ok(owner) => decided.reservations.extend(owner.reservation.as_deref().cloned()),
                // The labels of its namespace may decide whether the reservation counts.
                Err(_) => decided.reservations.extend(reservation.or_else(|| self.possible_reservation(key, row?))),
            }

            let mut grants = Grants {
                ownership: &ownership,
                is_allowed: &is_allowed,
                delegates: BTreeSet::new(),
                shares_hosts: rules.settings.tenancy.cross_namespace_paths,
                has_one_gateway,
                is_assigned_explicitly: assignment.is_explicit(),
            };
            in_scope().for_each(|(_, claims)| grants.delegate(&key.domain, claims));
            let own_ingresses = ownership.as_ref().ok().and_then(|owner| ingresses?.of(&owner.namespace));
            let ingress = own_ingresses.and_then(NamespaceClaims::oldest_except_solvers);
            let mut solver_site = None;
            let mut contested: BTreeSet<_> = in_scope().map(|(port, _)| *port).collect();
            // Only a solver reads the ports of a name that only Ingresses claim.
            let has_readers = key.domain.is_wildcard() || !ports.is_empty() || is_protected || with_solvers.is_some();
            if scope == Scope::Host && !has_one_gateway && has_readers {
                contested.extend(default_ports);
            }
            for port in contested {
                let is_default_port = default_ports.contains(&port);
                let route_row = if key.domain.is_any() { self.row(key, Scope::Routes(port)) } else { None };
                let route_reservation = self.reservation(key, route_row, assignment);
                let mut contest = Contest {
                    domain: &key.domain,
                    grants: &grants,
                    ingress: if is_default_port { ingress.map(Claim::of_ingress) } else { None },
                    claims: ports.get(&port).unwrap_or(&no_claims),
                    wider: wider.iter().filter_map(|(key, owners)| Wider::new(&key.domain, owners, port)).collect(),
                    route_holder: route_row.map(|row| &*row.namespace),
                    route_reservation: route_reservation.as_ref(),
                    reservation: if ownership.is_err() { own_reservation.as_ref() } else { None },
                    assignment: is_assigned_host.then_some(assignment),
                    is_default_port,
                };

                // The owner's solvers get only a port that nothing else needs.
                if is_default_port
                    && ingress.is_none()
                    && let Some(solver) = own_ingresses.and_then(NamespaceClaims::oldest)
                    && !contest.is_served_by_listener()
                {
                    contest.ingress = Some(Claim::of_ingress(solver));
                }

                let (owner, served) = contest.decide();
                if port == http_port
                    && let Some(claims) = with_solvers
                {
                    solver_site = contest.solver_site(port, &owner, &served, claims, of_catch_all).map(Box::new);
                }
                for namespace in served.into_iter() {
                    _ = decided.served.insert((port, namespace.into()), ())
                }
                if owner.route_owner.is_none() {
                    decided.reservations.extend(route_reservation);
                }
                is_shared |= owner.is_shared;
                owners.ports.insert(port, (scope, owner));
            }
            if ingresses.is_some() {
                is_shared |= own_ingresses.is_some() && rules.shares_host(&key.domain);
                decided.ingress = hosts::decide(self, key, &ownership, &owners, solver_site, &is_allowed);
            }
            owners.scopes.insert(scope, Arc::new(ownership));
        }
        decided.listeners = host::build(key, ports, &owners, fleet.https_port);
        decided.waiting = self.waiting_namespaces(key, rules, &owners, &decided);
        decided.answers = self.answers(key, &owners, &decided, is_shared);
        DecidedHost { owners: Some(owners), ..decided }
    }

    /// Returns the reservation that a row gives, whatever is assigned. The engine tracks the Namespace that it reads.
    fn possible_reservation(&self, host: &HostKey, row: &Row) -> Option<Reservation> {
        // The namespaces of a Gateway's own fleet share all its hosts.
        if host.fleet.is_of_gateway() {
            return None;
        }
        Reservation::of(row, &self.rules(&host.fleet)?.settings.tenancy, self.cluster)
    }

    /// Returns the reservation that a row gives, unless the fleet's owner has decided who gets the host.
    fn reservation(&self, host: &HostKey, row: Option<&Row>, assignment: Assignment<'_>) -> Option<Reservation> {
        let reservation = self.possible_reservation(host, row?)?;
        if assignment.overrides_reservation(&reservation.namespace, self.cluster.namespace(&reservation.namespace)) {
            return None;
        }
        Some(reservation)
    }

    /// Returns the reservation of a released wildcard that is nearer than any of the owned `wildcards`.
    fn wildcard_reservation(&self, host: &HostKey, rules: &Rules, wildcards: &[Wildcard<'_>]) -> Option<Reservation> {
        let is_owned = |key: &HostKey| wildcards.iter().any(|wildcard| *wildcard.domain == key.domain);
        let wider = host.parent().into_iter().chain(host.wildcards());
        wider.take_while(|key| !is_owned(key)).find_map(|key| {
            let row = self.row(&key, Scope::Host)?;
            if owner::is_for_public_suffix(&key.domain) {
                return None;
            }
            self.reservation(&key, Some(row), rules.domains.find(&key.domain))
        })
    }

    /// See [`DecidedHost::waiting`].
    fn waiting_namespaces(
        &self,
        key: &HostKey,
        rules: &Rules,
        owners: &HostOwners,
        decided: &DecidedHost,
    ) -> SmallSet<CompactString> {
        let assignment = rules.domains.find(&key.domain);
        let is_allowed = |namespace: &str| assignment.allows(namespace, |name| self.namespace_labels(name));
        let mut waiting = SmallSet::default();

        // A default backend beside rules asks for nothing.
        let namespaces = self.stages.claims.host(key).into_iter().flat_map(HostClaims::namespaces);
        let ingresses = namespaces.filter_map(|claims| claims.oldest_except_solvers().or(claims.oldest()));
        for claim in ingresses.filter(|claim| !claim.weak) {
            let namespace = &claim.source.namespace;
            let is_owner = owners.owner().is_some_and(|owner| owner.namespace == namespace);
            let is_served = decided.ingress.as_ref().is_some_and(|state| state.admits_ingress(&claim.source));
            if !is_owner && !is_served && is_allowed(namespace) {
                waiting.insert(namespace.clone(), ());
            }
        }

        for (port, claims) in self.stages.gateway.claims.get(key).into_iter().flat_map(SmallMap::iter) {
            let Some((scope, port_owner)) = owners.ports.get(port) else { continue };
            let ownership = owners.scopes.get(scope).and_then(|ownership| ownership.as_ref().as_ref().ok());
            let owner = ownership.map(|owner| &*owner.namespace);
            let holds = |id| port_owner.listeners.get(id).is_some_and(Decision::holds_host);
            // TCP and UDP ports cannot be assigned.
            let may_win =
                |namespace: &str| owner != Some(namespace) && (!claims.has_hostnames() || is_allowed(namespace));
            for (claim, id, _) in claims.listeners() {
                if !holds(id) && may_win(claim.namespace()) {
                    waiting.insert(claim.namespace().into(), ());
                }
            }
            for (group, _) in claims.route_groups() {
                let is_served = decided.served.contains(&(*port, group.namespace.clone()));
                if !is_served && may_win(&group.namespace) {
                    waiting.insert(group.namespace.clone(), ());
                }
            }
        }
        waiting
    }

    /// See [`DecidedHost::answers`].
    fn answers(&self, key: &HostKey, owners: &HostOwners, decided: &DecidedHost, is_shared: bool) -> Option<Answers> {
        if self.stages.is_assigned_explicitly(key) {
            return Some(Answers::Everyone);
        }

        let owner = &owners.owner()?.namespace;
        let ports = self.stages.gateway.claims.get(key).into_iter().flat_map(SmallMap::iter);
        let routes = ports.flat_map(|(port, claims)| {
            claims.route_groups().filter(|(group, _)| decided.served.contains(&(*port, group.namespace.clone())))
        });
        let responder = routes.map(|(_, claim)| claim).min().map_or(owner.as_str(), Claim::namespace);
        Some(Answers::OwnNamespace { owner: owner.clone(), responder: responder.into(), is_shared })
    }

    pub(super) fn owners(&self, host: &HostKey) -> Option<&HostOwners> {
        self.reads(|| Key::Owners(host.clone()));
        self.stages.owners.get(host)
    }

    /// The owner table is read without a key. A step changes it only at its end, to what every unit has decided.
    fn row(&self, host: &HostKey, scope: Scope) -> Option<&Row> {
        self.cluster.owner_table().get(host.row(scope))
    }

    fn wildcards<'k>(&'k self, wider: &[(&'k HostKey, &'k HostOwners)]) -> Vec<Wildcard<'k>> {
        let wildcards = wider.iter().filter_map(|(key, owners)| {
            let owner = owners.owner().filter(|owner| owner.covers_names_below(&key.domain))?;
            Some(Wildcard {
                domain: &key.domain,
                owner,
                row: self.row(key, Scope::Host).filter(|row| row.namespace == owner.namespace),
            })
        });
        wildcards.collect()
    }
}
