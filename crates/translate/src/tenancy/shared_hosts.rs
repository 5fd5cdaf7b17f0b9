//! A host is shared if other namespaces may add routes to it, and the fleet's owner has not assigned it (ADR 0015).
//!
//! Its routes deny the proxies' requests for authentication and keys. The proxy decides that, because only it knows
//! whether a URL leads to the fleet. Otherwise a tenant could close everything that uses an outside identity provider
//! by claiming its name. So this index only produces warnings.

use config::Domain;

use crate::cluster::FleetName;
use crate::collections::{SmallSet, Table};
use crate::model::{Finding, HostKey, reasons};

/// The fleets in which each host is shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedHosts(Table<Domain, SmallSet<FleetName>>);

impl SharedHosts {
    /// Returns whether this is a change.
    pub(crate) fn set(&mut self, HostKey { fleet, domain }: &HostKey, is_shared: bool) -> bool {
        let was_shared = self.0.get(domain).is_some_and(|fleets| fleets.contains(fleet));
        if is_shared {
            self.0.or_default(domain).insert(fleet.clone(), ());
        } else {
            self.0.remove_nested(domain, fleet);
        }
        was_shared != is_shared
    }

    pub(crate) fn find(&self, domain: Domain) -> Option<HostKey> {
        let (fleet, ()) = self.0.get(&domain)?.first()?;
        Some(HostKey { fleet: fleet.clone(), domain })
    }
}

/// Returns the warning for an authentication or key URL on a shared host.
pub(crate) fn finding(field: &str, HostKey { fleet, domain }: &HostKey) -> Finding {
    let host = domain.as_written();
    let message = format!(
        "requests fail if this URL leads to fleet {fleet}, where crossNamespacePaths or a listener lets other \
         namespaces add routes to {host}; use the name of a Service, or ask the fleet owner to add {{host: {host}, \
         namespaces: [...]}} to spec.settings.tenancy.domains"
    );
    Finding::warning(reasons::AUTH_HOST_SHARED, field, message)
}
