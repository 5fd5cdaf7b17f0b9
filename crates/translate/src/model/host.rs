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

/// An object that claims a host or path. The best claim sorts first: explicit, then oldest, then by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claimant {
    /// Whether the claim is only implied, by the default backend of an object that also has rules.
    pub(crate) weak: bool,
    /// Creation time in seconds since 1970.
    pub(crate) created: i64,
    pub(crate) source: NamespacedName,
}

/// What one object brings to a host that it claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostClaim {
    pub(crate) claimant: Claimant,
    /// Whether the object has a rule for the host. An alias, a name in `spec.tls` and an ACME solver do not count.
    pub(crate) has_rule: bool,
    /// Whether the object has the prefix path `/` on the host.
    pub(crate) has_root: bool,
    /// The size of the object's routes, which each alias of the host copies.
    pub(crate) size: usize,
    /// `None` without TLS; empty if TLS is requested but no certificate is usable.
    pub(crate) certificates: Option<Vec<CertificateName>>,
}

impl HostKey {
    /// Returns the catch-all host of a fleet.
    pub(crate) fn any(fleet: &FleetName) -> HostKey {
        HostKey { fleet: fleet.clone(), domain: Domain::any() }
    }

    /// Returns another host in the same fleet.
    pub(crate) fn with(&self, domain: &Domain) -> HostKey {
        HostKey { fleet: self.fleet.clone(), domain: domain.clone() }
    }

    /// Returns the wildcard that covers this host, unless it is a wildcard itself.
    pub(crate) fn parent(&self) -> Option<HostKey> {
        if self.domain.is_wildcard() {
            return None;
        }
        let (_, rest) = self.domain.as_str().split_once('.')?;
        let domain: Domain = format!("*.{rest}").parse().ok()?;
        Some(HostKey { fleet: self.fleet.clone(), domain })
    }
}

/// Returns the IDs of a host's resources on the HTTP and HTTPS listeners.
pub(crate) fn host_ids(key: &HostKey, listeners: &FleetSettings) -> [ResourceId; 2] {
    [listeners.http_port, listeners.https_port].map(|port| {
        let name = HostName { listener: ListenerName::tcp(port), domain: key.domain.clone() };
        ResourceId { kind: Kind::Host, name: name.to_name() }
    })
}
