//! Each claimed host gets an owner, host-wide modes and aliases.

pub(crate) mod alias;
mod modes;
mod requests;

use config::{CertificateName, Domain};

pub(crate) use alias::{AliasClaim, AliasState};
pub(crate) use modes::{Modes, NAMES_MAX, RegexMode};
pub(crate) use requests::{AliasKind, HostRequests, Mode, ModeRequest, RequestIndex};

use super::rules::FleetView;
use crate::collections::SmallSet;
use crate::model::{HostKey, SharedResources};
use crate::objects::NamespacedName;
use crate::tenancy::claims::HostClaims;
use crate::tenancy::owner::{self, Ownership};

/// Read access to hosts and the claims for them.
pub(crate) trait HostView: FleetView {
    fn claims(&self, key: &HostKey) -> Option<(&HostClaims, Option<&HostRequests>)>;
    fn host(&self, key: &HostKey) -> Option<&HostState>;
    /// Returns the hosts that request `key` as an additional name, best claim first.
    fn alias_claims(&self, key: &HostKey) -> Option<&SmallSet<AliasClaim>>;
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

    /// Returns the certificates to serve. With TLS passthrough there are none, so no key is sent to the proxies.
    pub(crate) fn certificates(&self) -> &[CertificateName] {
        self.tls.as_ref().filter(|_| self.modes().passthrough.is_none()).map_or(&[], |tls| &tls.certificates)
    }

    /// Returns what the host resources refer to, except the passthrough pool, which its Ingress keeps.
    pub(crate) fn shared(&self) -> SharedResources {
        let mut shared = SharedResources::default();
        self.certificates().iter().for_each(|name| shared.certificate(name.clone()));
        self.modes().client_auth.iter().for_each(|(.., ca_bundle)| shared.file(ca_bundle));
        shared
    }
}

/// Decides the owner and modes of a host. Returns `None` if it is unclaimed.
pub(crate) fn decide(view: &dyn HostView, key: &HostKey) -> Option<HostState> {
    let listeners = *view.fleet(&key.fleet)?;
    let (claims, requests) = view.claims(key)?;
    let wildcard = key.parent().and_then(|parent| view.host(&parent));
    let ownership = owner::decide(key, listeners, claims, wildcard.map(|host| &host.ownership))?;
    let mut modes = requests.and_then(|all| all.get(ownership.namespace())).map(Modes::of).unwrap_or_default();
    if view.rules(&key.fleet)?.settings.tenancy.cross_namespace_paths
        && claims.is_shared()
        && let Some(requests) = requests
    {
        modes.reserve_protected_paths(requests, ownership.namespace());
    }
    Some(HostState { ownership, modes: modes.boxed() })
}
