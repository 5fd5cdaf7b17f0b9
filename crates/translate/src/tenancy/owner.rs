//! The oldest claim decides which namespace owns a host and which certificates it serves.

use config::{CertificateName, Domain};

use super::claims::{HostClaims, NamespaceClaims};
use crate::cluster::FleetSettings;
use crate::model::{Claimant, HostKey};
use crate::objects::NamespacedName;

/// The state of a host that somebody claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ownership {
    /// The listeners that it is on.
    pub(crate) listeners: FleetSettings,
    /// The claim that decides. Its namespace owns the host.
    pub(crate) owner: Claimant,
    /// The wildcard that the deciding claim is for, if it is not for this host itself.
    pub(crate) covered_by: Option<Domain>,
    /// The best claim of the owning namespace to this very host. None: nothing is served here.
    pub(crate) first: Option<NamespacedName>,
    /// None: no TLS of its own; it is served over TLS with the default certificate.
    pub(crate) tls: Option<HostTlsChoice>,
    /// The owning namespace has a rule for it. See [`Offer::has_rule`].
    pub(crate) has_rule: bool,
}

/// How a host with TLS does it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostTlsChoice {
    /// The Ingress that brings the certificates. None: nobody does.
    pub(crate) source: Option<NamespacedName>,
    pub(crate) certificates: Vec<CertificateName>,
    /// The wildcard host that it is taken over from.
    pub(crate) inherited: Option<Domain>,
}

impl Ownership {
    /// The namespace that owns the host.
    pub(crate) fn namespace(&self) -> &str {
        &self.owner.ingress.namespace
    }
}

/// The oldest claim decides, be it for the host itself or for the wildcard that covers it; all others of its namespace
/// share the host. Ingresses that are not served count: refusing one must never hand its host to somebody else.
/// The catch-all covers nothing, it is only what is left.
pub(crate) fn decide(
    key: &HostKey,
    listeners: FleetSettings,
    claims: &HostClaims,
    parent: Option<&Ownership>,
) -> Option<Ownership> {
    let own = claims.first()?;
    let parent_key = parent.and_then(|_| key.parent());
    let (owner, covered_by) = match parent {
        Some(parent) if parent.owner < *own && parent.namespace() != &*own.ingress.namespace => {
            (parent.owner.clone(), parent_key.as_ref().map(|key| key.domain.clone()))
        }
        _ => (own.clone(), None),
    };
    let namespace = &owner.ingress.namespace;
    let of_owner = claims.of(namespace);
    let first = of_owner.and_then(NamespaceClaims::first).map(|claimant| claimant.ingress.clone());
    let has_rule = of_owner.is_some_and(NamespaceClaims::has_rule);
    let tls = match of_owner.and_then(NamespaceClaims::tls) {
        Some((claimant, certificates)) => Some(HostTlsChoice {
            source: (!certificates.is_empty()).then(|| claimant.ingress.clone()),
            certificates: certificates.clone(),
            inherited: None,
        }),
        // As clients of ingress-nginx know it: a host without TLS under a wildcard with TLS uses that. Here only
        // within one namespace, so that nobody changes how another's host is reached.
        None => parent.filter(|parent| parent.namespace() == &**namespace).and_then(|parent| {
            let tls = parent.tls.clone()?;
            Some(HostTlsChoice { inherited: parent_key.map(|key| key.domain), ..tls })
        }),
    };
    Some(Ownership { listeners, owner, covered_by, first, has_rule, tls })
}
