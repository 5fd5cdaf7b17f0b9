//! An Ingress gets a finding when it loses a host, path or certificate to another Ingress.

use config::Domain;

use super::Builder;
use super::host::ServedHost;
use crate::ingress::hosts::HostState;
use crate::ingress::parse::{ACME, DomainClaim, Route};
use crate::ingress::path_claims::PathKind;
use crate::model::{Claimant, Finding, reasons, shorten};

/// A route that gets a match on its host.
pub(super) struct PlacedRoute<'a> {
    pub(super) route: &'a Route,
    /// Whether another route wins the same path.
    pub(super) shadowed: bool,
}

impl Builder<'_> {
    pub(super) fn host_conflict(&mut self, domain: &Domain, host: &HostState, claim: &DomainClaim) {
        let by = match &host.covered_by {
            Some(wildcard) => format!("{wildcard}, which covers it,"),
            None => "it".to_owned(),
        };
        let what = if domain.is_any() { "the catch-all host".to_owned() } else { format!("host {domain}") };
        let message = format!(
            "{what} belongs to namespace {}, because Ingress {} claims {by} and is older or sorts first by name; use \
             another host, or move this Ingress to that namespace",
            host.namespace(),
            host.owner.source
        );
        if claim.weak {
            // The catch-all was claimed only implicitly, so the Ingress is still fully served.
            self.report(Finding::note(reasons::HOST_CONFLICT, claim.field.to_string(), message));
        } else {
            self.partial = true;
            self.report(Finding::warning(reasons::HOST_CONFLICT, claim.field.to_string(), message));
        }
    }

    pub(super) fn certificate_conflict(&mut self, site: ServedHost<'_>) {
        let (domain, chosen) = (site.name, site.host.tls.as_ref());
        let own = self.view.tls(&self.parsed.key).and_then(|tls| tls.certificates.get(domain));
        if own.is_some_and(|own| !own.is_empty() && chosen.is_none_or(|chosen| *own != chosen.certificates)) {
            let message = match chosen.and_then(|chosen| chosen.source.as_ref()) {
                _ if site.non_owner => format!(
                    "the certificate is not used: host {domain} uses the certificates of its owner, Ingress {}",
                    site.host.owner.source
                ),
                Some(source) if self.parsed.has_rule(site.claim) || !site.host.has_rule => {
                    format!("host {domain} is served with the certificate of the older Ingress {source}")
                }
                _ => format!(
                    "the certificate is not used for {domain}: other Ingresses define the rules for that host; reference it in one of them"
                ),
            };
            self.report(Finding::warning(reasons::CERTIFICATE_CONFLICT, "spec.tls", message));
        }
        if let Some(wildcard) = chosen.and_then(|chosen| chosen.inherited.as_ref()) {
            let message = format!(
                "HTTP requests for {domain} are redirected to HTTPS because {wildcard} has TLS; set ssl-redirect to false to disable this"
            );
            self.report(Finding::note(reasons::REDIRECTED, "spec.tls", message));
        }
        if chosen.is_none() && self.may_redirect_forever() {
            let message = format!(
                "force-ssl-redirect applies to {domain}, which has no TLS; a load balancer that terminates TLS \
                 causes a redirect loop unless it is in spec.ingress.forwarded.trustedProxies of the ProxyFleet"
            );
            self.report(Finding::note(reasons::REDIRECTED, "spec.tls", message));
        }
    }

    /// Returns whether HTTP is always redirected while no proxy is trusted to report that the client used HTTPS.
    fn may_redirect_forever(&self) -> bool {
        let settings = self.rules.map(|rules| &rules.settings).filter(|settings| settings.proxy_protocol.is_empty());
        self.parsed.annotations.routing.force_ssl_redirect
            && settings.is_some_and(|s| s.forwarded.trusted_proxies.is_empty() || s.forwarded.address_only)
    }

    /// Returns the routes that get a match. In the owning namespace all do: the router picks the winner by order key,
    /// so a new winner changes no other fragment.
    pub(super) fn place_routes<'c>(&mut self, site: ServedHost<'c>, served: bool) -> Vec<PlacedRoute<'c>> {
        let mut placed = Vec::with_capacity(site.claim.routes.len());
        for route in &site.claim.routes {
            let conflict = self.path_conflict(site, route).or_else(|| self.reserved_path_conflict(site, route));
            if conflict.is_none() || !site.non_owner {
                placed.push(PlacedRoute { route, shadowed: conflict.is_some() });
            }
            let Some(why) = conflict.filter(|_| served) else { continue };
            let what = match route.kind {
                PathKind::Exact => format!("exact path {:?}", shorten(&route.path)),
                PathKind::Prefix => format!("path {:?}", shorten(&route.path)),
                PathKind::Default => "the default backend".to_owned(),
            };
            let finding = if site.claim.weak { Finding::note } else { Finding::warning };
            self.partial |= !site.claim.weak;
            self.report(finding(
                reasons::PATH_CONFLICT,
                route.field.to_string(),
                format!("{what} of host {} {why}", site.name),
            ));
        }
        placed
    }

    /// Returns why a route loses its path to another. A route with an invalid path does not compete.
    fn path_conflict(&self, site: ServedHost<'_>, route: &Route) -> Option<String> {
        let winner = self
            .view
            .path_winner(&route.slot(site.key.clone()), site.host.namespace())
            .filter(|_| route.fault.is_none())?;
        let other = &winner.claimant.source;
        if *other == self.parsed.key {
            (winner.number != route.number).then(|| "is defined twice; the first one is used".to_owned())
        } else if site.non_owner && *other.namespace == *site.host.namespace() {
            Some(format!("is taken by Ingress {other}, whose namespace owns the host"))
        } else {
            Some(format!("is taken by Ingress {other}, which is older or sorts first by name"))
        }
    }

    /// Returns why a non-owner Ingress may not use an otherwise free path (ADR 0060).
    fn reserved_path_conflict(&self, site: ServedHost<'_>, route: &Route) -> Option<String> {
        if !site.non_owner {
            return None;
        }
        let (path, own, owner) = (route.literal_prefix(), self.parsed.claimant(site.claim), &site.host.owner.source);
        let comes_first = |other: &Claimant| {
            other.source.namespace == owner.namespace
                || (other.source.namespace != own.source.namespace && *other < own)
        };
        if let Some((above, other)) = site.host.modes().protected_above(&path).find(|(_, other)| comes_first(other)) {
            let (above, other) = (shorten(above), &other.source);
            return Some(format!(
                "is below {above:?} of Ingress {other}, which has access control or is rejected; use another path"
            ));
        }
        let takes_challenges = path.starts_with(ACME) || (path != "/" && ACME.starts_with(&path));
        takes_challenges
            .then(|| format!("would intercept the ACME challenges of its owner, Ingress {owner}; use another path"))
    }
}
