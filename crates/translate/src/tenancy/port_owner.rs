//! The second step of ownership applies the grants of a host's owner, and decides what serves each port (ADR 0015).
//!
//! An Ingress, a listener, and the routes of a wider listener never share a port of a host. A route's longer path would
//! bypass the authentication of an Ingress.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use compact_str::CompactString;
use config::{Domain, ListenerName};

use super::domains::Assignment;
use super::host_grants::Grants;
use super::owner::{Conflict, Owner, Ownership};
use super::port_claims::{Claim, ClaimKind, ListenerClaim, ListenerId, PortClaims, RouteGroup};
use super::reservation::Reservation;
use crate::collections::SmallMap;
use crate::objects::ObjectId;
use crate::owner_table::Scope;

/// The results of both steps for one host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HostOwners {
    pub(crate) scopes: SmallMap<Scope, Arc<Ownership>>,
    /// Empty for a name that only Ingresses claim.
    pub(crate) ports: SmallMap<ListenerName, (Scope, PortOwner)>,
}

impl HostOwners {
    /// Returns the owner of [`Scope::Host`].
    pub(crate) fn owner(&self) -> Option<&Owner> {
        self.scopes.get(&Scope::Host)?.as_ref().as_ref().ok()
    }

    pub(crate) fn port(&self, port: ListenerName) -> Option<&PortOwner> {
        Some(&self.ports.get(&port)?.1)
    }

    /// Returns the claim that has won one of [`HostOwners::rows`]. [`Scope::Keeper`] is not won, and has none.
    pub(crate) fn claim_of_row(&self, scope: Scope) -> Option<&Claim> {
        match scope {
            Scope::Routes(port) => self.port(port)?.route_owner.as_ref(),
            _ => Some(&self.scopes.get(&scope)?.as_ref().as_ref().ok()?.claim),
        }
    }

    /// Returns the rows for the owner table, each with its namespace.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (Scope, &str)> {
        let owners = self.scopes.iter().filter_map(|(scope, ownership)| {
            let owner = ownership.as_ref().as_ref().ok()?;
            Some((*scope, &*owner.namespace))
        });
        let routes = self.ports.iter().filter_map(|(name, (_, port))| {
            let route = port.route_owner.as_ref()?;
            Some((Scope::Routes(*name), route.namespace()))
        });
        let keeper = self.owner().and_then(|owner| Some((Scope::Keeper, owner.keeper.as_deref()?)));
        owners.chain(routes).chain(keeper)
    }
}

/// What serves a host on one port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PortOwner {
    /// `None` if no claim is served.
    pub(crate) winner: Option<Winner>,
    /// The result for every listener that claims the host, itself or through a route.
    pub(crate) listeners: SmallMap<ListenerId, Decision>,
    /// Why the routes of some namespaces are not served on a listener that is.
    pub(crate) refusal: Conflict,
    /// The oldest route of the one namespace whose routes are served, if the host has a row for routes.
    pub(crate) route_owner: Option<Claim>,
    /// Whether unmatched requests may fall only to wider routes of the same namespaces, their Gateways and the owner.
    pub(crate) is_exclusive: bool,
    /// The namespace that owns the host.
    pub(crate) host_owner: Option<CompactString>,
    /// Those namespaces, for the exclusive routes of a wildcard on a wider listener. Otherwise empty.
    pub(super) exclusive_to: Vec<String>,
    /// Whether namespaces that nobody has named may add routes. See [`config::RouteAction::shared_host`].
    pub(crate) is_shared: bool,
    /// The one stream route that gets the connections: that with the most specific hostname, and then the oldest.
    pub(crate) stream_route: Option<ObjectId>,
    /// Set if no claim is served, and a wildcard or catch-all would get the requests without a grant.
    pub(crate) fallback: Option<Fallback>,
    /// Up to two of the namespaces that get requests. More would only decide the hosts below more often.
    recipients: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Winner {
    /// Whether its namespace only has a grant, and so gets no certificate.
    pub(crate) is_non_owner: bool,
    pub(crate) claim: Claim,
    /// The hostname of the listener that gets the requests; `None` for an Ingress.
    pub(super) listener_host: Option<Domain>,
}

/// What gets the requests for a port that the owner of a host does not use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fallback {
    Nothing,
    /// The wider routes of the owner and the namespaces that it trusts, on the listener with this hostname.
    TrustedRoutes(Domain),
}

/// Whether a listener serves a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Serves,
    /// The listener is invalid. Its routes keep their claims and return 503.
    Invalid,
    /// As `Invalid`, because this older object validates client certificates differently.
    Incompatible(ObjectId),
    /// A more specific listener of the same owner takes the requests (Gateway API, listener isolation).
    Isolated(Domain),
    Lost(Conflict),
}

impl Decision {
    /// Returns whether the routes of the listener are sent to the proxies.
    pub(crate) fn holds_host(&self) -> bool {
        matches!(self, Decision::Serves | Decision::Invalid | Decision::Incompatible(_))
    }
}

impl PortOwner {
    /// Returns the winner if it is a listener for exactly this host.
    pub(crate) fn listener(&self) -> Option<&Winner> {
        self.winner.as_ref().filter(|winner| matches!(winner.claim.kind, ClaimKind::Gateway | ClaimKind::ListenerSet))
    }
}

/// A wildcard or catch-all that covers the host, on the same port.
pub(crate) struct Wider<'a> {
    pub(super) domain: &'a Domain,
    ownership: &'a Ownership,
    pub(super) port: &'a PortOwner,
}

impl<'a> Wider<'a> {
    pub(crate) fn new(domain: &'a Domain, owners: &'a HostOwners, port: ListenerName) -> Option<Wider<'a>> {
        let (scope, port) = owners.ports.get(&port)?;
        Some(Wider { domain, ownership: owners.scopes.get(scope)?, port })
    }
}

/// The claims for one host on one port, and what decides between them.
pub(crate) struct Contest<'a> {
    pub(crate) domain: &'a Domain,
    pub(crate) grants: &'a Grants<'a>,
    /// The oldest Ingress of the owner that competes for the port.
    pub(crate) ingress: Option<Claim>,
    pub(crate) claims: &'a PortClaims,
    /// From the most specific to `*`.
    pub(crate) wider: Vec<Wider<'a>>,
    /// The namespace in the owner table for the routes of this port.
    pub(crate) route_holder: Option<&'a str>,
    /// The reservation that follows if that namespace has no such routes.
    pub(crate) route_reservation: Option<&'a Reservation>,
    /// The reservation of the host itself, which is protected even without an owner.
    pub(crate) reservation: Option<&'a Reservation>,
    /// Set for a host that `tenancy.domains` names, which is protected even without an owner.
    pub(crate) assignment: Option<Assignment<'a>>,
    /// Whether this is the HTTP or HTTPS port of the fleet, which clients and CAs try by default.
    pub(crate) is_default_port: bool,
}

impl<'a> Contest<'a> {
    /// Also returns the namespaces whose routes are served.
    pub(crate) fn decide(&self) -> (PortOwner, BTreeSet<&'a str>) {
        let winner = self.winner();
        let fallback = if winner.is_none() && self.is_default_port { self.fallback() } else { None };
        let mut port = PortOwner {
            winner,
            fallback,
            listeners: SmallMap::default(),
            refusal: Conflict::of(self.grants.ownership),
            route_owner: None,
            is_exclusive: false,
            host_owner: self.grants.ownership.as_ref().ok().map(|owner| owner.namespace.clone()),
            exclusive_to: Vec::new(),
            is_shared: false,
            stream_route: None,
            recipients: Vec::new(),
        };

        // Each step reads the decisions of those before it.
        self.decide_listeners(&mut port);
        for (group, _) in self.claims.route_groups() {
            if let Some(decision) = self.decide_wider_listener(&port, group) {
                port.listeners.insert(group.listener.clone(), decision);
            }
        }
        let served = self.decide_routes(&mut port);

        let of_ingress = port.winner.iter().filter(|winner| winner.claim.kind == ClaimKind::Ingress);
        let recipients = of_ingress.map(|winner| winner.claim.namespace()).chain(served.iter().copied());
        port.recipients = recipients.take(2).map(str::to_owned).collect();
        (port, served)
    }

    /// The oldest claim of the owner wins, or else that of a non-owner. A listener isolates the routes of wider ones.
    fn winner(&self) -> Option<Winner> {
        let ingress = self.ingress.clone().map(|claim| Winner { is_non_owner: false, claim, listener_host: None });
        let listener = self.best_listener();
        let route = self.best_route();
        let best = [ingress, listener.clone(), route].into_iter().flatten().min()?;

        // Isolation ignores age, but the listener of a non-owner does not displace the routes of the owner.
        if let Some(listener) = listener
            && best.claim.kind == ClaimKind::Route
            && listener.is_non_owner == best.is_non_owner
        {
            return Some(listener);
        }
        Some(best)
    }

    /// Returns the best of the listeners for exactly this host that may win.
    fn best_listener(&self) -> Option<Winner> {
        let is_below_wildcard = self.next_wider().is_some_and(|wider| !wider.domain.is_any());
        let candidates = self.claims.listeners().filter_map(|(claim, id, listener)| {
            let is_non_owner = !self.grants.is_trusted(id.namespace());
            if is_non_owner && (!self.admits_listener(id, listener) || is_below_wildcard) {
                return None;
            }
            Some(Winner { is_non_owner, claim: claim.clone(), listener_host: Some(self.domain.clone()) })
        });
        candidates.min()
    }

    /// Returns the best of the routes on wider listeners that may win.
    fn best_route(&self) -> Option<Winner> {
        let candidates = self.claims.route_groups().filter_map(|(group, claim)| {
            if !self.inherited(group)?.holds_host() || !self.admits_routes(group) {
                return None;
            }
            let is_non_owner = !self.grants.is_trusted(&group.namespace);
            Some(Winner { is_non_owner, claim: claim.clone(), listener_host: Some(group.host.clone()) })
        });
        candidates.min()
    }

    /// Returns what would serve the host if nothing claimed it, apart from wildcards that its owner does not trust.
    fn next_wider(&self) -> Option<&Wider<'a>> {
        let counts = |wider: &&Wider<'_>| {
            let is_trusted = wider.ownership.as_ref().is_ok_and(|owner| self.grants.is_trusted(&owner.namespace));
            is_trusted || wider.domain.is_any() || self.grants.ownership.is_err()
        };
        self.wider.iter().filter(counts).find(|wider| wider.port.winner.is_some())
    }

    /// Returns whether the requests for the host would reach the listener of `group` even without its routes.
    fn keeps_listener(&self, group: &RouteGroup) -> bool {
        let winner = self.next_wider().and_then(|wider| wider.port.winner.as_ref());
        group.host == *self.domain || winner.is_some_and(|winner| winner.listener_host.as_ref() == Some(&group.host))
    }

    fn admits_listener(&self, id: &ListenerId, listener: &ListenerClaim) -> bool {
        self.grants.is_trusted(id.namespace()) || self.grants.shares_with(id.namespace(), listener.mode.is_stream())
    }

    /// A non-owner cannot move a name to another listener, whose wider routes would then get the requests of a
    /// wildcard.
    fn admits_routes(&self, group: &RouteGroup) -> bool {
        let namespace = &*group.namespace;
        if self.grants.is_trusted(namespace) {
            return true;
        }

        let is_delegate =
            self.grants.delegates.contains(namespace) && self.grants.is_trusted(group.listener.namespace());
        let has_grant = is_delegate || self.grants.shares_with(namespace, group.is_stream);
        has_grant && self.keeps_listener(group)
    }

    /// Returns the decision of a wider listener for this host, before other claims for it are considered.
    fn inherited(&self, group: &RouteGroup) -> Option<Decision> {
        let at = self.wider.iter().position(|wider| *wider.domain == group.host)?;
        let decision = self.wider[at].port.listeners.get(&group.listener)?;

        // A more specific wildcard listener of the same owner takes the requests.
        let isolates =
            |winner: &Winner| self.grants.has_one_gateway || winner.claim.namespace() == group.listener.namespace();
        match self.wider[..at].iter().find(|wider| wider.port.listener().is_some_and(isolates)) {
            Some(between) if decision.holds_host() => Some(Decision::Isolated(between.domain.clone())),
            _ => Some(decision.clone()),
        }
    }

    /// Returns why a claim is not served. `is_admitted` says whether its namespace may use the host at all.
    fn lost(port: &PortOwner, is_admitted: bool) -> Decision {
        Decision::Lost(match &port.winner {
            Some(winner) if is_admitted => Conflict::Older(winner.claim.source.clone()),
            _ => port.refusal.clone(),
        })
    }

    /// Merges the listeners that agree with the winning one, at most one per Gateway.
    fn decide_listeners(&self, port: &mut PortOwner) {
        let winning_claim = port.listener().map(|winner| &winner.claim);
        let winner = self.claims.listeners().find(|(claim, ..)| Some(*claim) == winning_claim);

        // The winner goes first. It is not the oldest if a non-owner is older.
        let mut merged: Vec<&ListenerId> = Vec::new();
        for (_, id, listener) in winner.into_iter().chain(self.claims.listeners()) {
            if port.listeners.contains(id) {
                continue;
            }

            let decision = self.decide_listener(port, winner, &merged, id, listener);
            if decision.holds_host() {
                merged.push(id);
            }
            port.listeners.insert(id.clone(), decision);
        }
    }

    /// Decides whether a listener joins the winning one and those that are `merged` with it.
    fn decide_listener(
        &self,
        port: &PortOwner,
        winner: Option<(&Claim, &ListenerId, &ListenerClaim)>,
        merged: &[&ListenerId],
        id: &ListenerId,
        listener: &ListenerClaim,
    ) -> Decision {
        let lost = || Contest::lost(port, self.admits_listener(id, listener));
        let Some((winning_claim, winning_id, winning_listener)) = winner else { return lost() };

        let may_merge = winning_id.namespace() == id.namespace()
            || self.grants.shares_with(id.namespace(), listener.mode.is_stream());
        if !may_merge || winning_listener.mode != listener.mode {
            return lost();
        }
        if let Some(sibling) = merged.iter().find(|other| other.gateway == id.gateway) {
            return Decision::Lost(Conflict::Older(sibling.parent.clone()));
        }
        if winning_listener.validation != listener.validation {
            return Decision::Incompatible(winning_claim.source.clone());
        }

        if listener.is_valid { Decision::Serves } else { Decision::Invalid }
    }

    /// Returns `None` if the listener of `group` is not wider than the host, or if its decision stays as it is.
    fn decide_wider_listener(&self, port: &PortOwner, group: &RouteGroup) -> Option<Decision> {
        let decision = self.inherited(group)?;
        let is_winner = port.winner.as_ref().is_some_and(|winner| winner.listener_host.as_ref() == Some(&group.host));
        if is_winner || !decision.holds_host() {
            return Some(decision);
        }

        // Within one namespace or Gateway, a more specific listener is not a conflict.
        let is_sibling = |winner: &Winner| {
            let mut own = port.listeners.keys().filter(|id| id.parent == winner.claim.source);
            winner.claim.namespace() == group.listener.namespace() || own.any(|id| id.gateway == group.listener.gateway)
        };
        if port.listener().is_some_and(is_sibling) {
            return Some(Decision::Isolated(self.domain.clone()));
        }

        // A listener can have several groups. One that is not admitted does not replace the decision of another.
        let is_admitted = self.admits_routes(group);
        if !is_admitted && port.listeners.contains(&group.listener) {
            return None;
        }
        Some(Contest::lost(port, is_admitted))
    }

    /// Returns the namespaces whose routes are served.
    fn decide_routes(&self, port: &mut PortOwner) -> BTreeSet<&'a str> {
        let holds = |group: &RouteGroup| port.listeners.get(&group.listener).is_some_and(Decision::holds_host);
        let mut served: Vec<_> =
            self.claims.route_groups().filter(|(group, _)| holds(group) && self.admits_routes(group)).collect();
        let Some(&(first, _)) = served.first() else { return BTreeSet::new() };

        // Unless namespaces share the catch-all, only one has routes on it, and gets a row in the owner table.
        let Grants { shares_hosts, has_one_gateway, .. } = *self.grants;
        let has_row = self.domain.is_any() && !has_one_gateway && (first.is_stream || !shares_hosts);
        if has_row
            && let Some(reservation) = self.route_reservation
            && served.iter().all(|(group, _)| group.namespace != reservation.namespace)
        {
            served.retain(|(group, claim)| reservation.admits(&group.namespace, claim));
            port.refusal = Conflict::Reserved(reservation.clone());
        }
        if has_row && let Some(owner) = self.route_owner(&served) {
            served.retain(|(group, _)| group.namespace == owner.namespace());
            let source = owner.source.clone();
            port.refusal = Conflict::Owned { namespace: owner.namespace().into(), source, wildcard: None };
            port.route_owner = Some(owner.clone());
        }

        let falls_through = self.grants.is_open_to_all() || self.grants.delegates_on(self.domain, first);
        port.is_exclusive = has_row || !falls_through || !(has_one_gateway || self.keeps_listener(first));
        port.is_shared = served.iter().any(|(group, _)| self.grants.admits_others(self.domain, group));
        port.stream_route = self.stream_route(&served);

        if port.is_exclusive && self.domain.is_wildcard() && first.host != *self.domain {
            let namespaces = served.iter().flat_map(|(group, _)| [&group.namespace, &group.listener.gateway.namespace]);
            let namespaces = BTreeSet::from_iter(namespaces.chain(&port.host_owner));
            port.exclusive_to = namespaces.into_iter().map(ToString::to_string).collect();
        }

        served.iter().map(|(group, _)| &*group.namespace).collect()
    }

    /// Returns the oldest route of the namespace in the owner table, or else the oldest of all.
    fn route_owner(&self, served: &[(&RouteGroup, &'a Claim)]) -> Option<&'a Claim> {
        let (_, claim) = served.iter().min_by_key(|(group, claim)| {
            let is_holder = self.route_holder == Some(&group.namespace);
            (!is_holder, *claim)
        })?;
        Some(claim)
    }

    /// See [`PortOwner::stream_route`].
    fn stream_route(&self, served: &[(&RouteGroup, &Claim)]) -> Option<ObjectId> {
        let groups = served.iter().filter(|(group, _)| group.is_stream);
        let routes = groups.flat_map(|(group, _)| self.claims.routes(group));
        let (claim, _) = routes.min_by_key(|&(claim, precedence)| (Reverse(precedence), claim))?;
        Some(claim.source.clone())
    }

    /// See [`PortOwner::fallback`].
    fn fallback(&self) -> Option<Fallback> {
        let reaches_others = match (self.grants.ownership, self.assignment) {
            (Ok(_), _) if self.grants.is_open_to_all() => false,
            (Ok(_), _) => self.reaches_others(&|namespace| self.grants.is_trusted(namespace)),
            (Err(_), _) if self.reservation.is_some() => self.reserved_host_reaches_others(),
            // The namespaces of wider hosts are not among those whose labels this unit reads.
            (Err(_), Some(assignment)) => self.reaches_others(&|namespace| assignment.allows(namespace, |_| None)),
            (Err(_), None) => false,
        };
        if !reaches_others {
            return None;
        }

        let is_trusted = |winner: &Winner| self.grants.is_trusted(winner.claim.namespace());
        let listener = self.wider.iter().find(|wider| wider.port.listener().is_some_and(is_trusted));
        match listener {
            Some(wider) => Some(Fallback::TrustedRoutes(wider.domain.clone())),
            None => Some(Fallback::Nothing),
        }
    }

    /// Returns whether a wildcard or catch-all that the reservation does not admit would get the requests.
    fn reserved_host_reaches_others(&self) -> bool {
        if self.grants.shares_hosts {
            return false;
        }
        let Some(reservation) = self.reservation else { return false };
        let next = self.wider.iter().find_map(|wider| wider.port.winner.as_ref());
        let is_admitted = |namespace: &str| {
            let is_next =
                |next: &Winner| next.claim.namespace() == namespace && reservation.admits(namespace, &next.claim);
            reservation.namespace == namespace || next.is_some_and(is_next)
        };
        self.reaches_others(&is_admitted)
    }

    /// Returns whether a namespace that is not trusted would get the requests, or decide what happens to them.
    fn reaches_others(&self, is_trusted: &dyn Fn(&str) -> bool) -> bool {
        for Wider { domain, ownership, port } in &self.wider {
            if port.fallback.is_some() {
                return true;
            }
            let Some(winner) = &port.winner else { continue };

            // The wildcard belongs to a namespace that the owner of the host does not trust.
            let namespace = ownership.as_ref().map_or("", |owner| &owner.namespace);
            if !domain.is_any() && !is_trusted(namespace) && self.grants.ownership.is_ok() {
                return true;
            }

            // The owner may have delegated a wildcard of its own.
            let is_reserved = self.reservation.is_some_and(|reservation| reservation.namespace == namespace);
            let is_own = !domain.is_any() && (self.grants.is_owner(namespace) || is_reserved);
            if !is_own && (port.recipients.len() > 1 || !port.recipients.iter().all(|one| is_trusted(one))) {
                return true;
            }

            // Exclusive routes pass requests on only to the wildcard's owner, and to the Gateway that has them already.
            if port.is_exclusive || winner.claim.kind != ClaimKind::Route {
                return false;
            }
        }
        false
    }
}
