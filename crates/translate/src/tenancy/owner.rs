//! The first step of ownership gives a host to one namespace, for both APIs and all ports (ADR 0015).
//!
//! The namespace in the owner table keeps the host while it has a claim or a reservation. Otherwise the oldest claim
//! wins, unless a wildcard of another namespace was there first. Rejected objects count too, so a rejection never hands
//! over a host.

use std::fmt;

use compact_str::CompactString;
use config::Domain;

use super::claims::HostClaims;
use super::domains::Assignment;
use super::port_claims::{Claim, ClaimKind, ListenerId, PortClaims};
use super::reservation::Reservation;
use crate::collections::SmallSet;
use crate::objects::{NamespacedName, ObjectId, ObjectKind};
use crate::owner_table::Row;

/// The owner of a claimed host, or why no claim gets it.
pub(crate) type Ownership = Result<Owner, Conflict>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) namespace: CompactString,
    /// Its oldest claim.
    pub(crate) claim: Claim,
    /// Whether an entry of `tenancy.domains` matches the host.
    pub(crate) is_assigned: bool,
    /// The other namespaces whose Gateways and ListenerSets its claims attach to.
    pub(crate) trusted: SmallSet<CompactString>,
    /// Its Gateways that have a listener for this wildcard. They let their ListenerSets claim the names below it.
    gateways: SmallSet<NamespacedName>,
    /// The namespace without whose claim the owner would lose the host, although the owner has other claims. It has an
    /// explicit claim for the catch-all, or a route for a name that a ListenerSet of another namespace waits for.
    pub(crate) keeper: Option<CompactString>,
    /// Set if the owner has the host only because of the reservation of the last `keeper`.
    pub(crate) reservation: Option<Box<Reservation>>,
}

/// Why a claim is not served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Conflict {
    /// Another namespace has the host because of `source`, which may claim only a `wildcard` above it.
    Owned { namespace: CompactString, source: ObjectId, wildcard: Option<Domain> },
    /// Another namespace has released the host, or a wildcard above it.
    Reserved(Reservation),
    /// `tenancy.domains` gives this host to other namespaces.
    Assigned(Domain),
    /// The fleet has `requireAssignment`, and no entry matches.
    Unassigned(Domain),
    /// The namespace may use the host, but this object has the port.
    Older(ObjectId),
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Conflict::Owned { namespace, source, wildcard } => {
                write!(f, "it belongs to namespace {namespace}, because {} {} claims ", source.kind(), source.key())?;
                match wildcard {
                    Some(wildcard) => write!(f, "{}, which covers it", wildcard.as_written()),
                    None => f.write_str("it"),
                }
            }
            Conflict::Reserved(Reservation { namespace, until, .. }) => {
                let until = jiff::Timestamp::from_second((*until).into()).unwrap_or_default();
                write!(f, "it is reserved until {until} for namespace {namespace}, which has released it")
            }
            Conflict::Assigned(host) => {
                write!(f, "the fleet's tenancy.domains assigns {} to other namespaces", host.as_written())
            }
            Conflict::Unassigned(host) => {
                write!(
                    f,
                    "the fleet has requireAssignment, and no entry of tenancy.domains matches {}",
                    host.as_written()
                )
            }
            Conflict::Older(source) => {
                write!(f, "{} {} claims it and is older or sorts first", source.kind(), source.key())
            }
        }
    }
}

impl Conflict {
    /// Returns the conflict of the namespaces that may not use a host.
    pub(crate) fn of(ownership: &Ownership) -> Conflict {
        ownership.as_ref().map_or_else(Conflict::clone, |owner| owner.conflict(None))
    }

    /// Returns the fix for an ACME solver, which cannot use another host. It runs in the namespace of its Certificate.
    pub(crate) fn solver_fix(&self) -> Option<String> {
        match self {
            Conflict::Owned { namespace, .. } | Conflict::Reserved(Reservation { namespace, .. }) => {
                Some(format!("create the Certificate in namespace {namespace}, so that its ACME solver runs there"))
            }
            Conflict::Assigned(_) => {
                Some("create the Certificate in one of those namespaces, so that its ACME solver runs there".to_owned())
            }
            Conflict::Older(source) if source.kind() == ObjectKind::Ingress => {
                Some(format!("solve the ACME challenge with an Ingress in namespace {}", source.key().namespace))
            }
            Conflict::Unassigned(_) | Conflict::Older(_) => None,
        }
    }
}

impl Owner {
    pub(crate) fn conflict(&self, wildcard: Option<&Domain>) -> Conflict {
        if let Some(reservation) = &self.reservation {
            return Conflict::Reserved(Reservation::clone(reservation));
        }
        let source = self.claim.source.clone();
        Conflict::Owned { namespace: self.namespace.clone(), source, wildcard: wildcard.cloned() }
    }

    /// Returns whether the names below this `wildcard` belong to its owner too.
    pub(crate) fn covers_names_below(&self, wildcard: &Domain) -> bool {
        !wildcard.is_any() && (self.is_assigned || !is_for_public_suffix(wildcard))
    }
}

/// Returns whether the names below a wildcard are registered by unrelated parties, as those below `org` or `co.uk` are.
pub(crate) fn is_for_public_suffix(wildcard: &Domain) -> bool {
    let Some((_, domain)) = wildcard.as_str().split_once('.') else { return true };
    psl::suffix(domain.as_bytes()).is_some_and(|suffix| suffix.is_known() && suffix == domain)
}

/// A claim that can make `namespace` the owner.
pub(crate) struct Candidate<'a> {
    pub(crate) namespace: &'a str,
    claim: Claim,
    listener: Option<&'a ListenerId>,
}

impl Candidate<'_> {
    /// Returns whether the claim is that of a ListenerSet on a Gateway of `namespace`.
    fn is_set_on(&self, namespace: &str) -> bool {
        self.claim.kind == ClaimKind::ListenerSet && self.listener.is_some_and(|id| id.gateway.namespace == namespace)
    }
}

/// Lists the candidates for a host. A listener with a hostname claims the names of its routes before they do.
pub(crate) fn candidates<'a>(
    host: &Domain,
    ingresses: Option<&'a HostClaims>,
    ports: impl Iterator<Item = &'a PortClaims>,
) -> Vec<Candidate<'a>> {
    let mut all = Vec::new();
    for oldest in ingresses.into_iter().flat_map(HostClaims::oldest_of_each_namespace) {
        all.push(Candidate { namespace: &oldest.source.namespace, claim: Claim::of_ingress(oldest), listener: None });
    }

    for claims in ports {
        for (claim, id, _) in claims.listeners() {
            all.push(Candidate { namespace: id.namespace(), claim: claim.clone(), listener: Some(id) });
        }

        // The routes of the catch-all have rows of their own.
        if host.is_any() {
            continue;
        }
        for (group, claim) in claims.route_groups() {
            let candidate = |namespace| Candidate { namespace, claim: claim.clone(), listener: Some(&group.listener) };
            if !group.host.is_any() {
                all.push(candidate(group.listener.namespace()));
            }
            // Otherwise a Gateway could add a listener for any host of the namespaces that attach to it.
            if group.names_host {
                all.push(candidate(&group.namespace));
            }
        }
    }
    all
}

/// A wildcard that covers the host.
pub(crate) struct Wildcard<'a> {
    pub(crate) domain: &'a Domain,
    pub(crate) owner: &'a Owner,
    /// Its row in the owner table, if that already has this owner.
    pub(crate) row: Option<&'a Row>,
}

/// What the owner table says of a host.
#[derive(Clone, Copy)]
pub(crate) struct History<'a> {
    pub(crate) row: Option<&'a Row>,
    /// The reservation of the host, or else that of the wildcard above it.
    pub(crate) reservation: Option<&'a Reservation>,
    /// The reservation that follows if the last [`Owner::keeper`] has no such claim.
    pub(crate) of_keeper: Option<&'a Reservation>,
}

/// Decides the owner. `wildcards` are ordered from the most specific.
pub(crate) fn decide(
    host: &Domain,
    mut candidates: Vec<Candidate<'_>>,
    History { row, reservation, of_keeper }: History<'_>,
    wildcards: &[Wildcard<'_>],
    assignment: Assignment<'_>,
    is_allowed: &dyn Fn(&str) -> bool,
) -> Ownership {
    let is_assigned = matches!(assignment, Assignment::To(_));
    let is_reserved = |row: &Row| reservation.is_some_and(|reservation| reservation.namespace == row.namespace);
    let holder = row.filter(|row| is_reserved(row) || !is_overtaken(row, wildcards)).map(|row| &*row.namespace);
    candidates.retain(|candidate| is_allowed(candidate.namespace));

    // Once the holder is back, the claims of others are an ordinary conflict.
    let is_back =
        row.is_some_and(|row| is_reserved(row) && candidates.iter().any(|one| one.namespace == row.namespace));
    if let Some(reservation) = reservation
        && !is_back
    {
        candidates.retain(|one| reservation.admits(one.namespace, &one.claim));
        if candidates.is_empty() {
            return Err(Conflict::Reserved(reservation.clone()));
        }
    }

    let may_win = |one: &&Candidate<'_>| is_assigned || holder == Some(one.namespace) || !is_covered(one, wildcards);
    // The smallest key wins. An explicit claim takes the catch-all from a default backend that only implies it.
    let winner = candidates.iter().filter(may_win).min_by_key(|one| {
        let is_holder = holder == Some(one.namespace);
        let is_for_listener = one.namespace != one.claim.namespace();
        (one.claim.weak, !is_holder, &one.claim, !is_for_listener)
    });
    let Some(winner) = winner else {
        return Err(match (assignment, wildcards.first()) {
            (Assignment::Open, Some(wildcard)) => wildcard.owner.conflict(Some(wildcard.domain)),
            (Assignment::To(_), _) => Conflict::Assigned(host.clone()),
            _ => Conflict::Unassigned(host.clone()),
        });
    };

    // A Gateway that has the name only for the routes of one namespace leaves it to a ListenerSet of that namespace.
    let is_only_user = |set: &&Candidate<'_>| {
        let mut own = candidates.iter().filter(|one| one.namespace == winner.namespace);
        set.is_set_on(winner.namespace) && own.all(|one| one.claim.namespace() == set.namespace)
    };
    let winner = candidates.iter().filter(is_only_user).find(may_win).unwrap_or(winner);

    let of_holder = candidates.iter().filter(|one| holder == Some(one.namespace)).min_by_key(|one| &one.claim);
    if let Some((reservation, of_holder)) = of_keeper.zip(of_holder)
        && of_holder.namespace != winner.namespace
        && !reservation.admits(winner.namespace, &winner.claim)
    {
        let reservation = Some(Box::new(reservation.clone()));
        return Ok(Owner { reservation, ..owner_of(of_holder, &candidates, is_assigned) });
    }

    let keeper = keeper(host, winner, &candidates).map(Into::into);
    Ok(Owner { keeper, ..owner_of(winner, &candidates, is_assigned) })
}

/// See [`Owner::keeper`].
fn keeper<'a>(host: &Domain, winner: &Candidate<'a>, candidates: &'a [Candidate<'a>]) -> Option<&'a str> {
    if host.is_any() {
        return if winner.claim.weak { None } else { Some(winner.namespace) };
    }

    let set = candidates.iter().find(|one| one.namespace != winner.namespace && one.is_set_on(winner.namespace))?;
    let own = candidates.iter().filter(|one| one.namespace == winner.namespace).map(|one| &one.claim);
    own.filter(|claim| claim.namespace() != set.namespace).min().map(Claim::namespace)
}

/// Returns whether a row was released, and the wildcard of another namespace serves its name now. Such a row must not
/// take the name back.
fn is_overtaken(row: &Row, wildcards: &[Wildcard<'_>]) -> bool {
    let mut holders = wildcards.iter().filter_map(|wildcard| wildcard.row);
    row.is_released && holders.any(|holder| !holder.is_released && holder.namespace != row.namespace)
}

/// Combines all candidates of the winner's namespace.
fn owner_of(winner: &Candidate<'_>, candidates: &[Candidate<'_>], is_assigned: bool) -> Owner {
    let mut owner = Owner {
        namespace: winner.namespace.into(),
        claim: winner.claim.clone(),
        is_assigned,
        trusted: SmallSet::default(),
        gateways: SmallSet::default(),
        keeper: None,
        reservation: None,
    };

    for Candidate { claim, listener, .. } in candidates.iter().filter(|one| one.namespace == winner.namespace) {
        if *claim < owner.claim {
            owner.claim = claim.clone();
        }

        let Some(listener) = listener else { continue };
        for namespace in [listener.namespace(), &listener.gateway.namespace] {
            if namespace != winner.namespace {
                owner.trusted.insert(namespace.into(), ());
            }
        }
        if claim.kind == ClaimKind::Gateway {
            owner.gateways.insert(listener.gateway.clone(), ());
        }
    }
    owner
}

/// Returns whether a wildcard of another namespace was there first, with none of its own in between.
fn is_covered(Candidate { namespace, claim, listener }: &Candidate<'_>, wildcards: &[Wildcard<'_>]) -> bool {
    for Wildcard { owner, row, .. } in wildcards {
        let admits_set =
            claim.kind == ClaimKind::ListenerSet && listener.is_some_and(|id| owner.gateways.contains(&id.gateway));
        if owner.namespace == *namespace || admits_set {
            return false;
        }
        if row.is_some() || owner.claim < *claim {
            return true;
        }
    }
    false
}
