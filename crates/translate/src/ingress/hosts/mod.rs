//! Each claimed host gets an owner, host-wide modes and aliases.

pub(crate) mod alias;
mod modes;
mod requests;
mod reservations;

use config::{CertificateName, Domain, ListenerName};

pub(crate) use alias::{AliasClaim, AliasState};
pub(crate) use modes::{Closure, Modes, NAMES_MAX, SIZE_MAX};
pub(crate) use requests::{AliasKind, AuthUsers, HostRequests, Mode, ModeRequest, ProtectedPath, RequestIndex};
use reservations::Reservations;

use super::rules::{FleetView, Rules};
use crate::collections::SmallSet;
use crate::model::{HostKey, SharedResources};
use crate::objects::NamespacedName;
use crate::tenancy::claims::{HostClaims, NamespaceClaims};
use crate::tenancy::owner::{self, Ownership};
use crate::tenancy::port_owner::Conflict;

/// Read access to hosts and the claims for them.
pub(crate) trait HostView: FleetView {
    fn claims(&self, key: &HostKey) -> Option<(&HostClaims, Option<&HostRequests>)>;
    fn host(&self, key: &HostKey) -> Option<&HostState>;
    /// Returns the hosts that request `key` as an additional name, best claim first.
    fn alias_claims(&self, key: &HostKey) -> Option<&SmallSet<AliasClaim>>;
    /// Returns the Ingresses whose `auth-url` names `key` or, if it is a wildcard, a name that it covers.
    fn auth_users(&self, key: &HostKey) -> Option<&AuthUsers>;
    /// Like [`HostView::auth_users`], for the RoutePolicies of Gateway API objects.
    fn policy_auth_users(&self, name: &Domain) -> Option<&AuthUsers>;
    /// Returns whether the certificate in `secret` is valid for `name`.
    fn covers(&self, secret: &NamespacedName, name: &Domain) -> bool;
}

/// The ownership of a host, with the modes that annotations have set for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostState {
    ownership: Ownership,
    modes: Option<Box<Modes>>,
}

impl std::ops::Deref for HostState {
    type Target = Ownership;

    fn deref(&self) -> &Ownership {
        &self.ownership
    }
}

impl HostState {
    pub(crate) fn modes(&self) -> &Modes {
        self.modes.as_deref().unwrap_or(Modes::NONE)
    }

    /// Returns whether other namespaces may add paths to the host.
    pub(crate) fn admits_non_owners(&self, rules: &Rules) -> bool {
        rules.settings.tenancy.cross_namespace_paths && self.has_rule
    }

    /// Gives a port to the Gateway API.
    pub(crate) fn lose(&mut self, port: ListenerName, to: Conflict) {
        self.ownership.ports = self.ports.without(port);
        self.ownership.lost_to.get_or_insert_with(|| Box::new(to));
    }

    pub(crate) fn set_older_claim(&mut self, conflict: Option<Box<Conflict>>) {
        self.ownership.older_claim = conflict;
    }

    /// Returns the certificates to serve. With TLS passthrough there are none, so no key is sent to the proxies.
    pub(crate) fn certificates(&self) -> &[CertificateName] {
        self.tls
            .as_ref()
            .filter(|_| self.modes().passthrough.is_none() && self.ports.https.is_some())
            .map_or(&[], |tls| &tls.certificates)
    }

    /// Returns what the host resources refer to, except the passthrough pool, which its Ingress keeps.
    pub(crate) fn shared(&self) -> SharedResources {
        let mut shared = SharedResources::default();
        self.certificates().iter().for_each(|name| shared.certificate(name.clone()));
        self.modes()
            .client_auth
            .iter()
            .filter(|_| self.ports.https.is_some())
            .for_each(|(.., ca_bundle)| shared.file(ca_bundle));
        shared
    }
}

/// Decides the owner and modes of a host. Returns `None` if it is unclaimed. See [`owner::decide`] for `reserved`.
pub(crate) fn decide(view: &dyn HostView, key: &HostKey, reserved: Option<(&Domain, &str)>) -> Option<HostState> {
    let listeners = *view.fleet(&key.fleet)?;
    let (claims, requests) = view.claims(key)?;
    let wildcard = key.parent().and_then(|parent| view.host(&parent)).filter(|state| !state.ports.is_empty());
    let ownership = owner::decide(key, listeners, claims, wildcard.map(|host| &host.ownership), reserved)?;
    let (namespace, none) = (ownership.namespace(), HostRequests::default());
    let (of_owner, requests) = (claims.of(namespace), requests.unwrap_or(&none));
    let rules = view.rules(&key.fleet)?;
    let shared = rules.settings.tenancy.cross_namespace_paths && claims.is_shared();
    let size = if shared { claims.size() } else { of_owner.map_or(0, |claims| claims.size) };
    let mut modes = requests.get(namespace).map(|requests| Modes::of(requests, size)).unwrap_or_default();
    if shared {
        let has_root = of_owner.is_some_and(NamespaceClaims::has_root);
        let mut reservations = Reservations::new(requests, namespace, has_root, modes.regex.is_some());
        // An alias serves the paths of non-owners too.
        let aliases = modes.names.iter().filter(|(_, (_, kind))| kind.copies_routes()).map(|(name, _)| key.with(name));
        let names: Vec<_> = aliases.chain([key.clone()]).collect();
        let named = names.iter().filter_map(|name| view.auth_users(name)).flat_map(AuthUsers::keys);
        let policies = names.iter().filter_map(|name| view.policy_auth_users(&name.domain));
        let policies: Vec<_> = policies.flat_map(AuthUsers::keys).collect();
        reservations.reserve_auth_paths(claims, requests, named, &policies);
        let is_served = |host: HostKey| names.contains(&host) || host.parent().is_some_and(|one| names.contains(&one));
        let global = rules.global_auth.iter().find(|auth| auth.host.iter().all(|host| is_served(key.with(host))));
        reservations.global_auth_path = global.map(|auth| auth.path.clone());
        modes.reservations = Some(Box::new(reservations));
    }
    Some(HostState { ownership, modes: modes.boxed() })
}
