//! The oldest claim of either input owns a host on a port (ADR 0069).
//!
//! [`super::owner`] first decides among Ingresses. Its winner competes here with listeners and routes.

use std::cmp::Reverse;
use std::fmt;

use config::Domain;

use super::port_claims::{Claim, ClaimKind, ListenerClaim, ListenerId, PortClaims};
use crate::collections::SmallMap;
use crate::objects::ObjectId;

/// Who serves a host on one port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PortOwner {
    /// The winning claim.
    pub(crate) claim: Claim,
    /// Set if the winning claim is for this wildcard, which covers the host.
    pub(crate) covered_by: Option<Domain>,
    /// The result for every listener that claims the host, itself or through a route.
    pub(crate) listeners: SmallMap<ListenerId, Decision>,
    /// The oldest route on a winning listener. Only routes of its kind are served.
    pub(crate) first_route: Option<ObjectId>,
    /// Whether only the namespace of `first_route` is served. Otherwise the listener delegates the host.
    pub(crate) is_exclusive: bool,
    /// Whether the winning claim is that of a route on a listener without a hostname.
    pub(crate) is_hostless: bool,
    /// The one stream route that gets the connections: that with the most specific hostname, and then the oldest.
    pub(crate) stream_route: Option<ObjectId>,
    /// With ACME, if a listener owns the port: an older claim of another namespace for the host on any port.
    pub(crate) older_claim: Option<Box<Conflict>>,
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

/// The claim that won against another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Conflict {
    pub(crate) winner: ObjectId,
    pub(crate) wildcard: Option<Domain>,
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} claims ", self.winner.kind(), self.winner.key())?;
        match &self.wildcard {
            Some(wildcard) => write!(f, "{}, which covers it,", wildcard.as_str().replace("**", "*"))?,
            None => f.write_str("it")?,
        }
        f.write_str(" and is older or sorts first")
    }
}

impl PortOwner {
    /// Returns the owner of a wildcard that only Ingresses claim.
    pub(crate) fn of_ingress(claim: Claim) -> PortOwner {
        let listeners = SmallMap::default();
        PortOwner {
            claim,
            covered_by: None,
            listeners,
            first_route: None,
            is_exclusive: false,
            is_hostless: false,
            stream_route: None,
            older_claim: None,
        }
    }

    pub(crate) fn conflict(&self) -> Conflict {
        Conflict { winner: self.claim.source.clone(), wildcard: self.covered_by.clone() }
    }

    pub(crate) fn is_ingress(&self) -> bool {
        self.covered_by.is_none() && self.claim.kind == ClaimKind::Ingress
    }

    pub(crate) fn is_listener(&self) -> bool {
        self.covered_by.is_none() && matches!(self.claim.kind, ClaimKind::Gateway | ClaimKind::ListenerSet)
    }

    fn has_namespace_of(&self, claim: &Claim) -> bool {
        self.claim.namespace() == claim.namespace()
    }

    /// Returns whether the host is that of a listener with the same namespace or Gateway as `other`.
    fn is_sibling_of(&self, other: &ListenerId) -> bool {
        let has_gateway = |own: &ListenerId| own.parent == self.claim.source && own.gateway == other.gateway;
        self.is_listener() && (self.claim.namespace() == other.namespace() || self.listeners.keys().any(has_gateway))
    }

    /// Returns whether the owner of this wildcard owns the names below it. A delegated route does not.
    fn covers(&self) -> bool {
        self.covered_by.is_none() && (self.claim.kind != ClaimKind::Route || self.is_exclusive)
    }
}

/// The claims for one host on one port, and what decides between them.
pub(crate) struct Contest<'a> {
    pub(crate) domain: &'a Domain,
    pub(crate) ingress: Option<Claim>,
    pub(crate) claims: &'a PortClaims,
    /// The owners of the wildcards that cover the host, most specific first, including `*`.
    pub(crate) wildcards: Vec<(&'a Domain, &'a PortOwner)>,
    /// `crossNamespacePaths`, which lets the listeners and routes of several namespaces share a host.
    pub(crate) shares_hosts: bool,
    /// Whether the fleet belongs to one Gateway. Namespaces then own no hosts: its listeners admit every claim.
    pub(crate) has_one_gateway: bool,
    /// Whether the fleet's `globalAuth.url` names the host. A route that took its path could admit every request.
    pub(crate) is_auth_host: bool,
}

impl Contest<'_> {
    /// Returns `None` if nothing that could be served claims the host.
    pub(crate) fn decide(&self) -> Option<PortOwner> {
        let inherited: Vec<_> = self.claims.routes.keys().filter_map(|key| Some((key, self.inherited(key)?))).collect();
        let competing = inherited.iter().filter(|(_, decision)| decision.holds_host());
        let routes = competing.filter_map(|(key, _)| {
            let claims = self.claims.routes.get(key)?.keys();
            let mut covered = claims
                .map(|claim| (self.cover(claim, |owner| owner.has_namespace_of(claim), &key.1), claim, Some(*key)));
            let oldest = covered.next()?;
            Some(if oldest.0.is_some() {
                covered.find(|(cover, ..)| cover.is_none()).unwrap_or(oldest)
            } else {
                oldest
            })
        });
        let ingress = self.ingress.iter().map(|claim| (self.ingress_cover(claim), claim));
        let listeners = self.claims.listeners().map(|(claim, id, _)| (self.listener_cover(claim, id), claim));
        let others = ingress.chain(listeners).map(|(cover, claim)| (cover, claim, None));
        let (cover, claim, route) = others.chain(routes).min_by_key(|(cover, claim, _)| (cover.is_some(), *claim))?;

        let mut owner = PortOwner::of_ingress(claim.clone());
        if let Some((wildcard, above)) = cover {
            (owner.claim, owner.covered_by) = (above.claim.clone(), Some(wildcard.clone()));
        } else if let Some(listener) = route.and_then(|(listener, _)| self.successor(claim, listener)) {
            owner.claim = listener.clone();
        }
        let first_listener = self.claims.listeners().find(|(claim, ..)| **claim == owner.claim);
        self.decide_listeners(&mut owner, first_listener.map(|(.., listener)| listener));
        for ((listener, host), decision) in &inherited {
            let decision = match route {
                _ if !decision.holds_host() => decision.clone(),
                _ if owner.is_sibling_of(listener) => Decision::Isolated(self.domain.clone()),
                Some((_, winning)) if owner.claim == *claim && winning == host => decision.clone(),
                _ => Decision::Lost(owner.conflict()),
            };
            owner.listeners.insert(listener.clone(), decision);
        }
        self.decide_routes(&mut owner, route.map(|(_, host)| host));
        Some(owner)
    }

    /// Returns the decision of a wider listener for this host, before other claims for it are considered.
    fn inherited(&self, (listener, host): &(ListenerId, Domain)) -> Option<Decision> {
        let at = self.wildcards.iter().position(|(wildcard, _)| *wildcard == host)?;
        let decision = self.wildcards[at].1.listeners.get(listener)?;
        let isolates = |owner: &PortOwner| {
            owner.is_listener() && (self.has_one_gateway || owner.claim.namespace() == listener.namespace())
        };
        let between = self.wildcards[..at].iter().find(|(_, owner)| isolates(owner));
        let isolated = between.filter(|_| decision.holds_host());
        Some(isolated.map_or_else(|| decision.clone(), |(wildcard, _)| Decision::Isolated((*wildcard).clone())))
    }

    /// Returns the wildcard below `top` that keeps `claim` from the host: an older one that is not its own.
    fn cover(&self, claim: &Claim, is_own: impl Fn(&PortOwner) -> bool, top: &Domain) -> Option<(&Domain, &PortOwner)> {
        let below = self.wildcards.iter().take_while(|(wildcard, _)| *wildcard != top);
        // A shared wildcard stays on its listener. On another, its requests would fall to that listener's wider routes.
        let covers = |owner: &PortOwner| owner.covers() || owner.is_hostless && !top.is_any();
        let covering = below.filter(|(_, owner)| covers(owner) && !self.has_one_gateway);
        let mut foreign = covering.take_while(|(_, owner)| !is_own(owner));
        foreign.find(|(_, owner)| owner.claim < *claim).copied()
    }

    /// Returns the wildcard that keeps an Ingress from the host.
    pub(crate) fn ingress_cover(&self, claim: &Claim) -> Option<(&Domain, &PortOwner)> {
        self.cover(claim, |owner| owner.has_namespace_of(claim), &Domain::any())
    }

    /// The wildcards of a Gateway do not cover the ListenerSets that it admits.
    fn listener_cover(&self, claim: &Claim, id: &ListenerId) -> Option<(&Domain, &PortOwner)> {
        let is_gateway = |other: &ListenerId| other.parent.kind() == "Gateway" && other.gateway == id.gateway;
        let admits = |owner: &PortOwner| {
            owner.is_listener()
                && owner.listeners.iter().any(|(other, decision)| is_gateway(other) && decision.holds_host())
        };
        self.cover(claim, |owner| owner.has_namespace_of(claim) || admits(owner), &Domain::any())
    }

    /// Returns the claim on this port that keeps an Ingress or a `listener` from ordering a certificate. `owner` is the
    /// result of this contest.
    ///
    /// A certificate is valid on every port, so owning the host on one of them is not enough.
    pub(crate) fn older_claim(
        &self,
        owner: Option<&PortOwner>,
        claim: &Claim,
        listener: Option<&ListenerId>,
    ) -> Option<Conflict> {
        let cover = match owner.filter(|owner| owner.covered_by.is_none()) {
            _ if self.has_one_gateway => return None,
            Some(owner) if owner.has_namespace_of(claim) => return None,
            Some(owner) if owner.claim < *claim => return Some(owner.conflict()),
            _ => listener.map_or_else(|| self.ingress_cover(claim), |id| self.listener_cover(claim, id)),
        };
        cover.map(|(wildcard, owner)| Conflict { winner: owner.claim.source.clone(), wildcard: Some(wildcard.clone()) })
    }

    /// Returns a listener for this hostname that replaces a winning route, because it has the same owner.
    fn successor(&self, route: &Claim, listener: &ListenerId) -> Option<&Claim> {
        let same_owner =
            |namespace| self.has_one_gateway || [route.namespace(), listener.namespace()].contains(&namespace);
        let mut own = self
            .claims
            .listeners()
            .map(|(claim, id, _)| (claim, id))
            .filter(|(claim, _)| same_owner(claim.namespace()));
        own.find(|(claim, id)| self.listener_cover(claim, id).is_none()).map(|(claim, _)| claim)
    }

    /// Merges the listeners of the owner, at most one per Gateway. `first` is the winning one.
    fn decide_listeners(&self, owner: &mut PortOwner, first: Option<&ListenerClaim>) {
        let mut merged: Vec<&ListenerId> = Vec::new();
        for (claim, id, listener) in self.claims.listeners() {
            // A stream has no paths that namespaces could share.
            let same_owner =
                (self.shares_hosts && !listener.mode.is_stream()) || claim.namespace() == owner.claim.namespace();
            let first = first.filter(|first| same_owner && owner.is_listener() && first.mode == listener.mode);
            let sibling = merged.iter().find(|other| other.gateway == id.gateway);
            let decision = match (first, sibling) {
                (None, _) => Decision::Lost(owner.conflict()),
                (_, Some(sibling)) => Decision::Lost(Conflict { winner: sibling.parent.clone(), wildcard: None }),
                (Some(first), _) if first.validation != listener.validation => {
                    Decision::Incompatible(owner.claim.source.clone())
                }
                _ if listener.is_valid => Decision::Serves,
                _ => Decision::Invalid,
            };
            if decision.holds_host() {
                merged.push(id);
            }
            owner.listeners.insert(id.clone(), decision);
        }
    }

    /// Decides which routes share the host. `best` is the hostname of the listener of the best route.
    fn decide_routes(&self, owner: &mut PortOwner, best: Option<&Domain>) {
        let holds = |listener| owner.listeners.get(listener).is_some_and(Decision::holds_host);
        let held = || self.claims.routes.iter().filter(|((listener, _), _)| holds(listener));
        let oldest = held().filter_map(|((_, host), claims)| Some((claims.keys().next()?, host))).min();
        let Some((oldest, host)) = oldest else { return };
        let route = best.filter(|_| owner.claim.kind == ClaimKind::Route);
        // A route that passes a wildcard only because it is in the same namespace must not open the host to others.
        let is_covered = route.is_some_and(|host| self.cover(&owner.claim, |_| false, host).is_some());
        let first = if route.is_some() { &owner.claim } else { oldest };
        let is_exclusive = is_covered || self.is_auth_host || (host.is_any() && !self.shares_hosts);
        // The routes of one listener are all streams or all not, so this does not scan HTTPRoutes.
        let streams =
            held().flat_map(|(_, claims)| claims.iter().map_while(|(claim, rank)| Some((Reverse((*rank)?), claim))));
        let stream = streams.filter(|(_, claim)| !is_exclusive || claim.namespace() == first.namespace()).min();
        owner.stream_route = stream.map(|(_, claim)| claim.source.clone());
        owner.is_hostless = owner.covered_by.is_none() && route.is_some_and(Domain::is_any);
        (owner.first_route, owner.is_exclusive) = (Some(first.source.clone()), is_exclusive);
    }
}
