//! Among Ingresses, the oldest claim decides which namespace owns a host and which certificates it serves.

use config::{CertificateName, Domain};

use super::claims::{HostClaims, NamespaceClaims};
use super::port_owner::Conflict;
use crate::cluster::FleetSettings;
use crate::model::{Claimant, HostKey, HostPorts};
use crate::objects::NamespacedName;

/// The owner and certificates of a claimed host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ownership {
    pub(crate) ports: HostPorts,
    /// The claim of the Gateway API to which a port was lost.
    pub(crate) lost_to: Option<Box<Conflict>>,
    /// With ACME: an older claim of another namespace for the host on any port.
    pub(crate) older_claim: Option<Box<Conflict>>,
    /// The winning claim, whose namespace owns the host.
    pub(crate) owner: Claimant,
    /// Set if the winning claim is for a wildcard that covers this host.
    pub(crate) covered_by: Option<Domain>,
    /// The owning namespace's best claim for this exact host, preferring a rule. If `None`, the host is not served.
    pub(crate) first: Option<NamespacedName>,
    /// `None` if the host has no TLS configuration and uses the default certificate.
    pub(crate) tls: Option<HostTlsChoice>,
    /// Whether the owning namespace has a rule for the host.
    pub(crate) has_rule: bool,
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

impl Ownership {
    /// Returns the namespace that owns the host.
    pub(crate) fn namespace(&self) -> &str {
        &self.owner.source.namespace
    }
}

/// Gives a host to the namespace with the oldest claim for it or for its `parent` wildcard. The catch-all is not a
/// parent. Rejected objects count too, so that a rejection never hands a host to another namespace.
///
/// `reserved` is an older wildcard of the Gateway API and its namespace, whose claims are then the only ones that count.
pub(crate) fn decide(
    key: &HostKey,
    listeners: FleetSettings,
    claims: &HostClaims,
    parent: Option<&Ownership>,
    reserved: Option<(&Domain, &str)>,
) -> Option<Ownership> {
    let own = claims.first()?;
    let parent_key = parent.and_then(|_| key.parent());
    let (owner, covered_by) = match (reserved, parent) {
        (Some((wildcard, namespace)), _) => (claims.of(namespace)?.oldest()?.clone(), Some(wildcard.clone())),
        (_, Some(parent)) if parent.owner < *own && parent.namespace() != &*own.source.namespace => {
            (parent.owner.clone(), parent_key.as_ref().map(|key| key.domain.clone()))
        }
        _ => (own.clone(), None),
    };
    let namespace = &owner.source.namespace;
    let of_owner = claims.of(namespace);
    let first = of_owner.and_then(NamespaceClaims::first).map(|claimant| claimant.source.clone());
    let has_rule = of_owner.is_some_and(NamespaceClaims::has_rule);
    let tls = match of_owner.and_then(NamespaceClaims::tls) {
        Some((claimant, certificates)) => Some(HostTlsChoice {
            source: (!certificates.is_empty()).then(|| claimant.source.clone()),
            certificates: certificates.clone(),
            inherited: None,
        }),
        // As in ingress-nginx, a host without TLS inherits it from its wildcard. This is limited to one namespace, so
        // that a tenant cannot change the TLS of another.
        None => parent.filter(|parent| parent.namespace() == &**namespace).and_then(|parent| {
            let tls = parent.tls.clone()?;
            Some(HostTlsChoice { inherited: parent_key.map(|key| key.domain), ..tls })
        }),
    };
    Some(Ownership {
        ports: HostPorts::of(listeners),
        lost_to: None,
        older_claim: None,
        owner,
        covered_by,
        first,
        has_rule,
        tls,
    })
}
