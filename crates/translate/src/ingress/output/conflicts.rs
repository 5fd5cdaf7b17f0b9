//! An Ingress gets a finding when it loses a host, path or certificate to another Ingress.

use config::ACME_CHALLENGE_PATH;

use super::Builder;
use super::host::ServedHost;
use super::order;
use crate::ingress::hosts::HostState;
use crate::ingress::parse::{DomainClaim, Route};
use crate::ingress::path_claims::PathKind;
use crate::model::{Claimant, Finding, HostKey, Reason, shorten};
use crate::tenancy::owner::Conflict;

/// A route that gets a match on its host.
pub(super) struct PlacedRoute<'a> {
    pub(super) route: &'a Route,
    /// Whether another route wins the same path.
    pub(super) shadowed: bool,
    /// Set if the route must rank below all paths of this length.
    pub(super) yields_to: Option<usize>,
}

/// Why a route does not get its path.
struct PathConflict {
    why: String,
    /// The length of the path that must keep its requests, if there is one.
    yields_to: Option<usize>,
}

impl Builder<'_> {
    pub(super) fn host_conflict(&mut self, key: &HostKey, host: &HostState, claim: &DomainClaim) {
        let conflict = host.conflict();
        let solver_fix = if self.parsed.is_solver { conflict.solver_fix() } else { None };
        let fix = solver_fix.as_deref().unwrap_or(match conflict {
            Conflict::Owned { .. } => "use another host, or move this Ingress to that namespace",
            _ => "use another host, or ask the fleet owner to assign it",
        });
        let message = format!("{} is not served: {conflict}; {fix}", key.describe());
        if claim.weak {
            // The catch-all was claimed only implicitly, so the Ingress is still fully served.
            self.report(Finding::note(Reason::HostConflict, claim.field.to_string(), message));
        } else {
            self.partial = true;
            self.report(Finding::warning(Reason::HostConflict, claim.field.to_string(), message));
        }
    }

    pub(super) fn certificate_conflict(&mut self, site: ServedHost<'_>) {
        let domain = site.name;
        let chosen = site.host.tls.as_ref();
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
                    "the certificate is not used for {domain}: other Ingresses define the rules for that host; \
                     reference it in one of them"
                ),
            };
            self.report(Finding::warning(Reason::CertificateConflict, "spec.tls", message));
        }
        if let Some(wildcard) = chosen.and_then(|chosen| chosen.inherited.as_ref()) {
            let message = format!(
                "HTTP requests for {domain} are redirected to HTTPS because {wildcard} has TLS; set ssl-redirect to \
                 false to disable this"
            );
            self.report(Finding::note(Reason::RedirectedToHttps, "spec.tls", message));
        }
        if chosen.is_none() && self.may_redirect_forever() {
            let message = format!(
                "force-ssl-redirect applies to {domain}, which has no TLS; a load balancer that terminates TLS \
                 causes a redirect loop unless the ProxyFleet has it in spec.settings.forwarded.trustedProxies, or its \
                 port in tls.offloadedPorts"
            );
            self.report(Finding::note(Reason::RedirectedToHttps, "spec.tls", message));
        }
    }

    /// Returns whether HTTP is always redirected while nothing can report that the client used HTTPS.
    fn may_redirect_forever(&self) -> bool {
        let Some(settings) = self.rules.map(|rules| &rules.settings) else { return false };
        let trusts_scheme = !settings.forwarded.trusted_proxies.is_empty() && !settings.forwarded.address_only;
        let knows_port = !settings.proxy_protocol_source_ranges.is_empty() || !settings.tls.offloaded_ports.is_empty();
        self.parsed.annotations.routing.force_ssl_redirect && !trusts_scheme && !knows_port
    }

    /// Returns the routes that get a match. In the owning namespace, the router picks the winner by order key, so a new
    /// winner changes no other fragment. The losing route of a non-owner returns 503 for the requests that the winner
    /// leaves, which would otherwise reach a wider route.
    pub(super) fn place_routes<'c>(&mut self, site: ServedHost<'c>, served: bool) -> Vec<PlacedRoute<'c>> {
        let mut placed = Vec::with_capacity(site.claim.routes.len());
        for route in &site.claim.routes {
            let mut conflicts = Vec::from_iter(self.path_conflict(site, route));
            conflicts.extend(self.reserved_path_conflicts(site, route));
            let shadowed = !conflicts.is_empty();
            let yields_to =
                if site.non_owner { conflicts.iter().filter_map(|conflict| conflict.yields_to).min() } else { None };
            // No route is wider than a default backend.
            if !(shadowed && site.non_owner && route.kind == PathKind::Default) {
                placed.push(PlacedRoute { route, shadowed, yields_to });
            }
            if !served {
                continue;
            }
            let Some(PathConflict { why, .. }) = conflicts.first() else { continue };
            let what = match route.kind {
                PathKind::Exact => format!("exact path {:?}", shorten(&route.path)),
                PathKind::Prefix => format!("path {:?}", shorten(&route.path)),
                PathKind::Default => "the default backend".to_owned(),
            };
            let finding = if site.claim.weak { Finding::note } else { Finding::warning };
            self.partial |= !site.claim.weak;
            self.report(finding(
                Reason::PathConflict,
                route.field.to_string(),
                format!("{what} of host {} {why}", site.name),
            ));
        }
        placed
    }

    /// Returns why a route loses its path to another. A route with an invalid path does not compete.
    fn path_conflict(&self, site: ServedHost<'_>, route: &Route) -> Option<PathConflict> {
        if route.fault().is_some() {
            return None;
        }
        let winner = self.view.path_winner(&route.slot(site.key.clone()), &site.host.owner.source.namespace)?;
        let other = &winner.claimant.source;
        let why = if *other == self.parsed.key {
            (winner.number != route.number).then(|| "is defined twice; the first one is used".to_owned())?
        } else if site.non_owner && site.host.belongs_to(&other.namespace) {
            format!("is taken by Ingress {other}, whose namespace owns the host")
        } else {
            format!("is taken by Ingress {other}, which is older or sorts first by name")
        };
        let length = order::length(route.literal_prefix().trim_end_matches('/'), site.host.modes().regex.is_some());
        Some(PathConflict { why, yields_to: Some(length) })
    }

    /// Returns why a non-owner Ingress may not use an otherwise free path (ADR 0014, 0015).
    fn reserved_path_conflicts(&self, site: ServedHost<'_>, route: &Route) -> Vec<PathConflict> {
        let modes = site.host.modes();
        let mut conflicts = Vec::new();
        if !site.non_owner {
            return conflicts;
        }
        let Some(reservations) = modes.reservations.as_ref() else { return conflicts };
        let path = route.literal_prefix();
        let own = self.parsed.claimant(site.claim);
        let owner = &site.host.owner.source;
        let comes_first = |other: &Claimant| {
            other.source.namespace == owner.namespace
                || (other.source.namespace != own.source.namespace && *other < own)
        };
        for (above, reservation) in reservations.above(&path).filter(|(_, other)| comes_first(&other.claimant)) {
            let why = format!(
                "is below {:?} of Ingress {}, which has access control or is rejected; use another path, or move \
                 this one to that namespace",
                shorten(above),
                reservation.claimant.source
            );
            let length =
                if reservation.has_default { order::BELOW_ALL } else { order::length(above, modes.regex.is_some()) };
            conflicts.push(PathConflict { why, yields_to: reservation.served_by_owner.then_some(length) });
        }
        if route.kind != PathKind::Default
            && let Some(other) = reservations.bypassed(&own, &path, route.kind == PathKind::Exact, route.path.len())
        {
            let why = format!(
                "would bypass a regex of Ingress {}, which has access control or is rejected; use another path",
                other.source
            );
            conflicts.push(PathConflict { why, yields_to: None });
        }
        if path.starts_with(ACME_CHALLENGE_PATH) || (path != "/" && ACME_CHALLENGE_PATH.starts_with(&path)) {
            let why = format!("would intercept the ACME challenges of its owner, Ingress {owner}; use another path");
            // Every path of the owner keeps its requests, but the `/` of a non-owner does not.
            conflicts.push(PathConflict { why, yields_to: Some(if reservations.owner_has_root { 1 } else { 2 }) });
        }
        conflicts
    }
}
