//! The Ingresses of the namespace that owns a host give it certificates, host-wide modes and aliases.

pub(crate) mod alias;
mod modes;
mod requests;
mod reservations;

use std::borrow::Cow;
use std::collections::BTreeSet;

use config::{CertificateName, Domain};

pub(crate) use alias::{AliasClaim, AliasState};
pub(crate) use modes::{Closure, Modes, NAMES_MAX, SIZE_MAX};
pub(crate) use requests::{AliasKind, HostRequests, Mode, ModeRequest, ProtectedPath, RequestIndex};
use reservations::Reservations;

use crate::collections::SmallSet;
use crate::fleet_rules::FleetView;
use crate::model::{Claimant, HostKey, HostPorts, SharedResources};
use crate::objects::{NamespacedName, ObjectId, ObjectKind};
use crate::tenancy::claims::{HostClaims, NamespaceClaims};
use crate::tenancy::owner::{Conflict, Ownership};
use crate::tenancy::port_claims::ClaimKind;
use crate::tenancy::port_owner::HostOwners;
use crate::tenancy::reservation::Reservation;
use crate::tenancy::solvers::SolverSite;

/// Read access to hosts and the claims for them.
pub(crate) trait HostView: FleetView {
    fn claims(&self, key: &HostKey) -> Option<(&HostClaims, Option<&HostRequests>)>;
    fn host(&self, key: &HostKey) -> Option<&HostState>;
    /// Returns the hosts that request `key` as an additional name, best claim first.
    fn alias_claims(&self, key: &HostKey) -> Option<&SmallSet<AliasClaim>>;
    /// Returns whether the certificate in `secret` is valid for `name`.
    fn covers(&self, secret: &NamespacedName, name: &Domain) -> bool;
}

/// How Ingresses serve a host that they claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostState {
    pub(crate) ports: HostPorts,
    /// Why a port is missing, unless a solver has left it to a wider hostname.
    pub(crate) lost_to: Option<Box<Conflict>>,
    solver_site: Option<Box<SolverSite>>,
    /// The oldest Ingress of the owning namespace, or any if `first` is `None`.
    pub(crate) owner: Claimant,
    /// The owning namespace's best Ingress, preferring a rule. If it has none, the host has no ports.
    pub(crate) first: Option<NamespacedName>,
    /// `None` if the host has no TLS configuration and uses the default certificate.
    pub(crate) tls: Option<HostTlsChoice>,
    /// Whether the owning namespace has a rule for the host.
    pub(crate) has_rule: bool,
    /// See [`Owner::reservation`](crate::tenancy::owner::Owner::reservation).
    reservation: Option<Box<Reservation>>,
    modes: Option<Box<Modes>>,
}

/// The certificates of a host with TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostTlsChoice {
    /// The object that supplies the certificates, if there are any.
    pub(crate) source: Option<NamespacedName>,
    pub(crate) certificates: Vec<CertificateName>,
    /// The wildcard host from which they are inherited.
    pub(crate) inherited: Option<Domain>,
}

impl HostState {
    pub(crate) fn modes(&self) -> &Modes {
        self.modes.as_deref().unwrap_or(Modes::NONE)
    }

    /// Returns whether `namespace` owns the host.
    pub(crate) fn belongs_to(&self, namespace: &str) -> bool {
        self.first.is_some() && self.owner.source.namespace == namespace
    }

    /// Returns whether the Ingresses of `namespace` may add paths to the host.
    pub(crate) fn admits(&self, namespace: &str) -> bool {
        let shared = self.modes().reservations.as_ref();
        self.belongs_to(namespace)
            || (self.has_rule && shared.is_some_and(|shared| !shared.excluded.contains(namespace)))
    }

    /// Returns where an Ingress is served if it is a solver, and a listener has the HTTP port.
    pub(crate) fn solver_site(&self, ingress: &NamespacedName) -> Option<&SolverSite> {
        self.solver_site.as_deref().filter(|site| site.ingresses.contains(ingress))
    }

    /// Returns whether an Ingress may use the host.
    pub(crate) fn admits_ingress(&self, ingress: &NamespacedName) -> bool {
        self.admits(&ingress.namespace) || self.solver_site(ingress).is_some()
    }

    /// Returns the conflict of an Ingress that the host does not admit.
    pub(crate) fn conflict(&self) -> Conflict {
        if let Some(reservation) = &self.reservation {
            return Conflict::Reserved(Reservation::clone(reservation));
        }
        match &self.lost_to {
            Some(conflict) if self.first.is_none() => Conflict::clone(conflict),
            _ => {
                let source = ObjectId::new(ObjectKind::Ingress, self.owner.source.clone());
                Conflict::Owned { namespace: self.owner.source.namespace.clone(), source, wildcard: None }
            }
        }
    }

    /// Returns the certificates to serve. With TLS passthrough there are none, so no key is sent to the proxies.
    pub(crate) fn certificates(&self) -> &[CertificateName] {
        if self.modes().passthrough.is_some() || self.ports.https.is_none() {
            return &[];
        }
        self.tls.as_ref().map_or(&[], |tls| &tls.certificates)
    }

    /// Returns what the host resources refer to, except the passthrough pool, which its Ingress keeps.
    pub(crate) fn shared(&self) -> SharedResources {
        let mut shared = SharedResources::default();
        self.certificates().iter().for_each(|name| shared.certificate(name.clone()));
        if self.ports.https.is_some()
            && let Some((.., ca_bundle)) = &self.modes().client_auth
        {
            shared.file(ca_bundle);
        }
        shared
    }
}

/// Decides the ports, certificates and modes of a host. Returns `None` if no Ingress claims it.
pub(crate) fn decide(
    view: &dyn HostView,
    key: &HostKey,
    ownership: &Ownership,
    owners: &HostOwners,
    solver_site: Option<Box<SolverSite>>,
    is_allowed: &dyn Fn(&str) -> bool,
) -> Option<HostState> {
    let (claims, _) = view.claims(key)?;
    let Some(own) = ownership.as_ref().ok().and_then(|owner| claims.of(&owner.namespace)) else {
        return Some(HostState {
            ports: HostPorts { http: None, https: None },
            lost_to: Some(Box::new(Conflict::of(ownership))),
            solver_site,
            owner: claims.first()?.clone(),
            first: None,
            tls: None,
            has_rule: false,
            reservation: None,
            modes: None,
        });
    };
    let owner = own.oldest()?.clone();
    let mut state = HostState {
        ports: HostPorts::of(*view.fleet(&key.fleet)?),
        lost_to: None,
        solver_site,
        first: own.first().map(|claimant| claimant.source.clone()),
        tls: choose_tls(view, key, &owner.source.namespace, own),
        has_rule: own.has_rule(),
        reservation: ownership.as_ref().ok().and_then(|owner| owner.reservation.clone()),
        modes: decide_modes(view, key, &owner.source.namespace, is_allowed),
        owner,
    };

    for port in state.ports.listeners() {
        let Some(decided) = owners.port(port) else { continue };
        if decided.winner.as_ref().is_some_and(|winner| winner.claim.kind == ClaimKind::Ingress) {
            continue;
        }

        state.ports = state.ports.without(port);
        if let Some(winner) = &decided.winner {
            state.lost_to = Some(Box::new(Conflict::Older(winner.claim.source.clone())));
        }
    }
    Some(state)
}

fn choose_tls(view: &dyn HostView, key: &HostKey, namespace: &str, own: &NamespaceClaims) -> Option<HostTlsChoice> {
    if let Some((claimant, certificates)) = own.tls() {
        let source = if certificates.is_empty() { None } else { Some(claimant.source.clone()) };
        return Some(HostTlsChoice { source, certificates: certificates.clone(), inherited: None });
    }

    // As in ingress-nginx, a host without TLS inherits it from its wildcard. This is limited to one namespace, so that
    // a tenant cannot change the TLS of another.
    let parent = key.parent()?;
    let wildcard = view.host(&parent).filter(|state| state.belongs_to(namespace) && !state.ports.is_empty())?;
    Some(HostTlsChoice { inherited: Some(parent.domain), ..wildcard.tls.clone()? })
}

fn decide_modes(
    view: &dyn HostView,
    key: &HostKey,
    namespace: &str,
    is_allowed: &dyn Fn(&str) -> bool,
) -> Option<Box<Modes>> {
    let (claims, requests) = view.claims(key)?;
    let none = HostRequests::default();
    let of_owner = claims.of(namespace);
    let mut requests = Cow::Borrowed(requests.unwrap_or(&none));
    let rules = view.rules(&key.fleet)?;

    let shared = rules.settings.tenancy.cross_namespace_paths && claims.is_shared();
    let size = if shared { claims.size() } else { of_owner.map_or(0, |claims| claims.size) };
    let mut modes = requests.get(namespace).map(|requests| Modes::of(requests, size)).unwrap_or_default();

    if shared {
        let has_root = of_owner.is_some_and(NamespaceClaims::has_root);
        let namespaces = claims.oldest_of_each_namespace().map(|claimant| &claimant.source.namespace);
        let excluded: BTreeSet<_> = namespaces.filter(|namespace| !is_allowed(namespace)).cloned().collect();
        for namespace in excluded.iter() {
            requests.to_mut().remove(namespace);
        }

        let mut reservations = Reservations::new(&requests, namespace, has_root, modes.regex.is_some());
        reservations.excluded = excluded;
        modes.reservations = Some(Box::new(reservations));
    }
    modes.boxed()
}
