//! An ACME solver answers its tokens on the listener that has the HTTP port of its host.

use config::limits::POLICIES_MAX;
use config::{Claims, Disabled, Domain, Kind, Match, ResourceId, RouteAction};

use super::Builder;
use super::host::ServedHost;
use super::order;
use crate::ingress::resolve::ResolvedAnnotations;
use crate::model::{Finding, Reason};
use crate::tenancy::solvers::{ServingListener, SolverSite};

impl Builder<'_> {
    /// Builds the fragment of a solver that shares its host with routes.
    pub(super) fn solver_fragment(&mut self, site: ServedHost<'_>, solver_site: &SolverSite) {
        let SolverSite { port, listener, .. } = solver_site;
        let claimant = self.parsed.claimant(site.claim);
        let matches = site.claim.routes.iter().map(|route| order::acme_token(route, &claimant)).collect();

        if let Some(disabled) = self.disabled(site) {
            self.put(site, matches, Vec::new(), Some(&disabled));
        } else {
            match self.solver_actions(site, listener) {
                Ok(actions) => self.put(site, matches, actions, None),
                Err(why) => {
                    let message = format!("the solver returns 503 on host {}: {why}", site.name);
                    self.partial = true;
                    self.report(Finding::warning(
                        Reason::ReferenceInvalid,
                        site.claim.field.to_string(),
                        message.clone(),
                    ));
                    let disabled = Disabled { code: Reason::ReferenceInvalid.to_string(), message };
                    self.put(site, matches, Vec::new(), Some(&disabled));
                }
            }
        }

        self.resources.insert(ResourceId { kind: Kind::Listener, name: port.to_name() });
        self.resources.insert(site.key.with(&listener.hostname).resource_id(*port));
    }

    /// Fails if the policies of the listener cannot be applied.
    fn solver_actions(&mut self, site: ServedHost<'_>, listener: &ServingListener) -> Result<Vec<RouteAction>, String> {
        let resolved = self.with_policies_of(site.name, listener)?;
        let mut actions = Vec::new();
        for route in &site.claim.routes {
            // The fragment is not on the HTTPS port, and other namespaces may have routes beside it.
            let mut action = RouteAction { to_https: None, shared_host: true, ..self.route(site, route, false) };
            self.set_policies(&mut action, &resolved, route, site.host);
            // The list of inherited policies ends just beyond the limit, and not each of them is in the action.
            if action.policies.len().max(resolved.route_policies.len()) > POLICIES_MAX {
                return Err(format!("more than {POLICIES_MAX} policies apply with those of the Gateway; remove some"));
            }
            actions.push(action);
        }
        Ok(actions)
    }

    /// Puts the policies that a route for `host` would inherit before the solver's own.
    fn with_policies_of(&self, host: &Domain, listener: &ServingListener) -> Result<ResolvedAnnotations, String> {
        let mut resolved = self.resolved.clone();
        let Some(rules) = self.rules else { return Ok(resolved) };
        let tenancy = &rules.settings.tenancy;
        let inherited = self.view.listener_policies(tenancy, host, &listener.ids)?;
        let own = std::mem::take(&mut resolved.route_policies);

        for (level, policy) in &inherited {
            let compiled = policy.bind(&self.parsed.key.namespace, tenancy);
            resolved.route_policies.push((*level, compiled.map_err(|finding| finding.message.to_string())?));
        }

        for (key, policy) in self.parsed.annotations.access.policies.iter().zip(own) {
            if inherited.iter().all(|(_, earlier)| earlier.key != *key) {
                resolved.route_policies.push(policy);
            }
        }
        Ok(resolved)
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
