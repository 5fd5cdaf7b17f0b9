//! Objects claim hosts in this form, which does not depend on their kind.

use config::{CertificateName, Domain, HostName, Kind, ListenerName, ResourceId};

use crate::cluster::{FleetName, FleetSettings};
use crate::objects::NamespacedName;

/// A host of a fleet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct HostKey {
    pub(crate) fleet: FleetName,
    pub(crate) domain: Domain,
}

/// An Ingress as a claimant. The smallest has the best claim: explicit ones first, then the oldest, then by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claimant {
    /// The claim follows from a default backend beside rules; it yields to every explicit one.
    pub(crate) weak: bool,
    /// Creation time in seconds since 1970.
    pub(crate) created: i64,
    pub(crate) ingress: NamespacedName,
}

/// What one object brings to a host that it claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostClaim {
    pub(crate) claimant: Claimant,
    /// Whether the object has a rule for the host. Listing it in `spec.tls` or solving an ACME challenge does not count.
    pub(crate) has_rule: bool,
    /// `None` without TLS; empty if TLS is requested but no certificate is usable.
    pub(crate) certificates: Option<Vec<CertificateName>>,
}

impl HostKey {
    /// The catch-all of a fleet.
    pub(crate) fn any(fleet: &FleetName) -> HostKey {
        HostKey { fleet: fleet.clone(), domain: Domain::any() }
    }

    /// Another name in the same fleet.
    pub(crate) fn with(&self, domain: &Domain) -> HostKey {
        HostKey { fleet: self.fleet.clone(), domain: domain.clone() }
    }

    /// The wildcard that covers this host, if it is no wildcard itself.
    pub(crate) fn parent(&self) -> Option<HostKey> {
        if self.domain.is_wildcard() {
            return None;
        }
        let (_, rest) = self.domain.as_str().split_once('.')?;
        let domain: Domain = format!("*.{rest}").parse().ok()?;
        Some(HostKey { fleet: self.fleet.clone(), domain })
    }
}

/// The names of a host's resources, on both listeners.
pub(crate) fn host_ids(key: &HostKey, listeners: &FleetSettings) -> [ResourceId; 2] {
    [listeners.http_port, listeners.https_port].map(|port| {
        let name = HostName { listener: ListenerName::tcp(port), domain: key.domain.clone() };
        ResourceId { kind: Kind::Host, name: name.to_name() }
    })
}
