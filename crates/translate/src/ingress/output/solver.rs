//! An ACME solver answers its tokens on the listener that has the HTTP port of its host.

use config::{Claims, Kind, Match, ResourceId, RouteAction};

use super::Builder;
use super::host::ServedHost;
use super::order;
use crate::tenancy::solvers::SolverSite;

impl Builder<'_> {
    /// Builds the fragment of a solver that shares its host with routes.
    pub(super) fn solver_fragment(&mut self, site: ServedHost<'_>, solver_site: &SolverSite) {
        let disabled = self.disabled(site);
        let claimant = self.parsed.claimant(site.claim);
        let mut matches = Vec::new();
        let mut actions = Vec::new();
        for route in &site.claim.routes {
            matches.push(order::acme_token(route, &claimant));
            if disabled.is_none() {
                // The fragment is not on the HTTPS port, and other namespaces may have routes beside it.
                actions.push(RouteAction { to_https: None, shared_host: true, ..self.route(site, route, false) });
            }
        }
        self.put(site, matches, actions, disabled.as_ref());

        let SolverSite { port, listener, .. } = solver_site;
        self.resources.insert(ResourceId { kind: Kind::Listener, name: port.to_name() });
        self.resources.insert(site.key.with(&listener.hostname).resource_id(*port));
    }
}

/// Returns claims that leave all other requests for the name as they are.
pub(super) fn claims(site: ServedHost<'_>, solver_site: &SolverSite, matches: Vec<Match>) -> Claims {
    let SolverSite { port, listener, .. } = solver_site;
    Claims {
        listeners: vec![*port],
        host: listener.hostname.clone(),
        hostname: if listener.hostname == *site.name { None } else { Some(site.name.clone()) },
        exclusive: !listener.exclusive_to.is_empty(),
        trusted: listener.exclusive_to.clone(),
        closes_namespace: false,
        grpc: false,
        matches,
    }
}
