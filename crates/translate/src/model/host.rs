//! Objects claim hosts in this form, which does not depend on their kind.

use config::{
    Body, CertificateName, Domain, Envelope, HostBody, HostName, HostTls, Kind, ListenerName, ObjectRef, Resource,
    ResourceId,
};

use crate::cluster::{FleetName, FleetSettings};
use crate::objects::NamespacedName;
use crate::owner_table::{RowId, Scope};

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
    /// The creation time, in seconds since 1970.
    pub(crate) created: i64,
    pub(crate) source: NamespacedName,
}

/// What one object brings to a host that it claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostClaim {
    pub(crate) claimant: Claimant,
    /// Whether the object has a rule for the host. An alias, a name in `spec.tls` and an ACME solver do not count.
    pub(crate) has_rule: bool,
    /// Whether the object only answers single ACME tokens for this name. See [`crate::tenancy::solvers`].
    pub(crate) is_solver: bool,
    /// Whether the object has the prefix path `/` on the host.
    pub(crate) has_root: bool,
    /// The size of the object's routes, which each alias of the host copies.
    pub(crate) size: usize,
    /// `None` without TLS; empty if TLS is requested but no certificate is usable.
    pub(crate) certificates: Option<Vec<CertificateName>>,
    /// Whether no Secret of the object covers the host, so that it depends on ACME.
    pub(crate) uses_acme: bool,
}

/// Returns the single-label wildcard that covers a name, unless it is a wildcard itself.
pub(crate) fn wildcard_of(name: &Domain) -> Option<Domain> {
    if name.is_wildcard() {
        return None;
    }
    let (_, rest) = name.as_str().split_once('.')?;
    format!("*.{rest}").parse().ok()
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
        wildcard_of(&self.domain).map(|domain| HostKey { fleet: self.fleet.clone(), domain })
    }

    /// Returns the wildcards of the Gateway API that cover this host, from the most specific to `*`.
    pub(crate) fn wildcards(&self) -> Vec<HostKey> {
        let text = self.domain.as_str();
        let wildcards = text.match_indices('.').filter_map(|(at, _)| format!("**{}", &text[at..]).parse().ok());
        wildcards
            .chain([Domain::any()])
            .filter(|domain| *domain != self.domain)
            .map(|domain| self.with(&domain))
            .collect()
    }

    /// Returns a number that is greater than that of every wildcard that covers this host.
    pub(crate) fn depth(&self) -> u16 {
        let text = self.domain.as_str();
        let labels = u16::try_from(text.matches('.').count()).unwrap_or_default();
        if self.domain.is_wildcard() { 2 * labels + u16::from(text.starts_with("*.")) } else { u16::MAX }
    }

    pub(crate) fn row(&self, scope: Scope) -> RowId {
        RowId::new(&self.fleet, &self.domain, scope)
    }

    pub(crate) fn resource_id(&self, listener: ListenerName) -> ResourceId {
        let name = HostName { listener, domain: self.domain.clone() };
        ResourceId { kind: Kind::Host, name: name.to_name() }
    }

    /// Names the host for a message, with a wildcard as users write it.
    pub(crate) fn describe(&self) -> String {
        if self.domain.is_any() {
            "the catch-all host".to_owned()
        } else {
            format!("host {}", self.domain.as_written())
        }
    }
}

/// The ports on which Ingresses serve a host: those of the fleet, except where the Gateway API owns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HostPorts {
    pub(crate) http: Option<u16>,
    pub(crate) https: Option<u16>,
}

impl HostPorts {
    pub(crate) fn of(fleet: FleetSettings) -> HostPorts {
        HostPorts { http: Some(fleet.http_port), https: Some(fleet.https_port) }
    }

    pub(crate) fn is_empty(self) -> bool {
        self.http.or(self.https).is_none()
    }

    pub(crate) fn without(self, port: ListenerName) -> HostPorts {
        let [http, https] = [self.http, self.https].map(|own| own.filter(|own| ListenerName::tcp(*own) != port));
        HostPorts { http, https }
    }

    /// Returns the listeners, sorted.
    pub(crate) fn listeners(self) -> Vec<ListenerName> {
        let mut listeners: Vec<_> = self.http.into_iter().chain(self.https).map(ListenerName::tcp).collect();
        listeners.sort();
        listeners.dedup();
        listeners
    }

    /// Returns the IDs of a host's resources.
    pub(crate) fn ids(self, key: &HostKey) -> Vec<ResourceId> {
        self.http.into_iter().chain(self.https).map(|port| key.resource_id(ListenerName::tcp(port))).collect()
    }

    /// Returns the resources of a host. `tls` applies to the HTTPS port.
    pub(crate) fn resources(self, key: &HostKey, owner: &str, origin: &[ObjectRef], tls: HostTls) -> Vec<Resource> {
        let ports = self.http.map(|port| (port, None)).into_iter().chain(self.https.map(|port| (port, Some(tls))));
        let resource = |(port, tls)| {
            let body = HostBody { owner: owner.to_owned(), tls, options: Default::default() };
            Envelope::with_body(key.resource_id(ListenerName::tcp(port)), origin.to_vec(), None, &Body::Host(body))
        };
        ports.map(resource).collect()
    }
}
