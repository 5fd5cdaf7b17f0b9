//! An Ingress that only answers ACME tokens takes no port from the Gateway API (ADR 0015).
//!
//! Where a listener gets the requests for a name, such a solver adds its tokens to that listener instead.

use std::collections::BTreeSet;

use config::{Domain, ListenerName};

use super::claims::HostClaims;
use super::owner::Candidate;
use super::port_claims::ListenerId;
use super::port_owner::{Contest, Fallback, HostOwners, PortOwner};
use crate::collections::SmallSet;
use crate::model::HostKey;
use crate::objects::NamespacedName;

/// The listener that gets the requests for a name on one port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServingListener {
    pub(crate) hostname: Domain,
    /// The namespaces that the routes of a wildcard restrict the requests to. Empty if there is no such restriction.
    /// The proxy applies only that of the most specific hostname, so a fragment for the name must repeat it.
    pub(crate) exclusive_to: Vec<String>,
    /// The listeners behind it, whose policies apply. There are several if Gateways are merged.
    pub(crate) ids: Vec<ListenerId>,
}

impl ServingListener {
    fn new(hostname: &Domain, port: &PortOwner, exclusive_to: &[String]) -> ServingListener {
        let holders = port.listeners.iter().filter(|(_, decision)| decision.holds_host());
        let ids = holders.map(|(id, _)| id.clone()).collect();
        ServingListener { hostname: hostname.clone(), exclusive_to: exclusive_to.to_vec(), ids }
    }
}

/// Where the solver Ingresses of a name are served, if a listener has its HTTP port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SolverSite {
    pub(crate) port: ListenerName,
    pub(crate) listener: ServingListener,
    /// The solvers that are served there.
    pub(crate) ingresses: SmallSet<NamespacedName>,
}

/// Returns the namespace whose listener without a hostname has `http_port`, if only its solvers claim the name for it
/// and no wildcard covers the name. They need no claim, which would take the name from the routes without hostnames.
pub(crate) fn of_catch_all<'a>(
    claims: &HostClaims,
    candidates: &[Candidate<'_>],
    wider: &[(&HostKey, &'a HostOwners)],
    http_port: ListenerName,
) -> Option<&'a str> {
    let (key, owners) = wider.first()?;
    if !key.domain.is_any() {
        return None;
    }

    let namespace = owners.port(http_port)?.listener()?.claim.namespace();
    let has_only_solvers = claims.of(namespace)?.oldest_except_solvers().is_none();
    // All Ingresses of a namespace are one candidate.
    let has_only_ingresses = candidates.iter().filter(|one| one.namespace == namespace).count() == 1;
    if has_only_solvers && has_only_ingresses { Some(namespace) } else { None }
}

impl Contest<'_> {
    /// Returns whether the Gateway API gets the requests for the host.
    pub(crate) fn is_served_by_listener(&self) -> bool {
        let (decided, _) = self.decide();
        self.serving_listener(&decided).is_some()
    }

    /// Returns where the solvers among `claims` are served. `served` are the namespaces that have routes on `port`.
    /// `of_catch_all` is from [`of_catch_all`].
    pub(crate) fn solver_site(
        &self,
        port: ListenerName,
        decided: &PortOwner,
        served: &BTreeSet<&str>,
        claims: &HostClaims,
        of_catch_all: Option<&str>,
    ) -> Option<SolverSite> {
        let listener = self.serving_listener(decided)?;

        // A namespace that answers a token can get a certificate. These could answer it with a route too.
        let mut ingresses = SmallSet::default();
        for solver in claims.solvers() {
            let namespace = &*solver.source.namespace;
            let could_claim = self.grants.ownership.is_err() && of_catch_all == Some(namespace);
            let has_grant = could_claim || self.grants.is_trusted(namespace) || served.contains(namespace);
            if has_grant && (self.grants.is_allowed)(namespace) {
                ingresses.insert(solver.source.clone(), ());
            }
        }
        Some(SolverSite { port, listener, ingresses })
    }

    /// Returns `None` if an Ingress or nothing gets the requests.
    fn serving_listener(&self, decided: &PortOwner) -> Option<ServingListener> {
        if let Some(winner) = &decided.winner {
            return Some(ServingListener::new(winner.listener_host.as_ref()?, decided, &[]));
        }
        if let Some(fallback) = &decided.fallback {
            let Fallback::TrustedRoutes(hostname) = fallback else { return None };
            let wider = self.wider.iter().find(|wider| wider.domain == hostname)?;
            return Some(ServingListener::new(hostname, wider.port, &[]));
        }

        let wider = self.wider.iter().find(|wider| wider.port.winner.is_some() || wider.port.fallback.is_some())?;
        let hostname = wider.port.winner.as_ref()?.listener_host.as_ref()?;
        Some(ServingListener::new(hostname, wider.port, &wider.port.exclusive_to))
    }
}
