//! Decides which namespaces may use a host besides its owner (ADR 0015).

use std::collections::BTreeSet;

use config::Domain;

use super::owner::Ownership;
use super::port_claims::{PortClaims, RouteGroup};

/// Who may use a host, on all its ports.
pub(crate) struct Grants<'a> {
    pub(crate) ownership: &'a Ownership,
    pub(crate) is_allowed: &'a dyn Fn(&str) -> bool,
    /// The namespaces whose routes a listener of the owner admits for this host.
    pub(crate) delegates: BTreeSet<&'a str>,
    /// `crossNamespacePaths`.
    pub(crate) shares_hosts: bool,
    /// Whether the fleet belongs to one Gateway. Every allowed namespace then counts as the owner.
    pub(crate) has_one_gateway: bool,
    /// See [`super::domains::Assignment::is_explicit`].
    pub(crate) is_assigned_explicitly: bool,
}

impl<'a> Grants<'a> {
    /// Adds the namespaces to which the listeners of the owner delegate `host` on one port.
    pub(crate) fn delegate(&mut self, host: &Domain, claims: &'a PortClaims) {
        for (group, _) in claims.route_groups() {
            if self.delegates_on(host, group) && (self.is_allowed)(&group.namespace) {
                self.delegates.insert(&group.namespace);
            }
        }
    }

    /// Returns whether the owner delegates `host` through the listener of `group`. A listener without a hostname
    /// delegates only the catch-all.
    pub(super) fn delegates_on(&self, host: &Domain, group: &RouteGroup) -> bool {
        self.is_owner(group.listener.namespace()) && (host.is_any() || !group.host.is_any())
    }

    pub(super) fn is_owner(&self, namespace: &str) -> bool {
        if self.has_one_gateway {
            return (self.is_allowed)(namespace);
        }
        self.ownership.as_ref().is_ok_and(|owner| owner.namespace == namespace)
    }

    pub(super) fn is_trusted(&self, namespace: &str) -> bool {
        self.is_owner(namespace) || self.ownership.as_ref().is_ok_and(|owner| owner.trusted.contains(namespace))
    }

    /// A stream has no paths that namespaces could share.
    pub(super) fn shares_with(&self, namespace: &str, is_stream: bool) -> bool {
        self.shares_hosts && !is_stream && (self.is_allowed)(namespace)
    }

    /// Returns whether namespaces that nobody has named may add routes to `host` beside those of `group`.
    pub(super) fn admits_others(&self, host: &Domain, group: &RouteGroup) -> bool {
        if self.is_assigned_explicitly {
            return false;
        }

        let is_delegated = group.is_listener_open && (self.has_one_gateway || self.delegates_on(host, group));
        is_delegated || !self.is_trusted(&group.namespace) || (self.shares_hosts && !group.is_stream)
    }

    /// Returns whether the host is not assigned, in a fleet that shares its hosts or belongs to one Gateway.
    pub(super) fn is_open_to_all(&self) -> bool {
        (self.shares_hosts || self.has_one_gateway) && !self.ownership.as_ref().is_ok_and(|owner| owner.is_assigned)
    }
}
