//! An Ingress is served on each of its hosts and on their aliases.

use config::{Domain, FragmentName, Kind, ObjectRef, ResourceId};

use super::Builder;
use crate::ingress::hosts::{AliasKind, AliasState, HostState, NAMES_MAX, SIZE_MAX};
use crate::ingress::parse::{DomainClaim, Field};
use crate::model::{Finding, HostKey, Reason};
use crate::tenancy::login_hosts::MissingAssignment;
use crate::tenancy::solvers::SolverSite;

/// A name under which the routes of a claim are served.
#[derive(Clone, Copy)]
pub(super) struct ServedHost<'a> {
    /// The host that is claimed.
    pub(super) key: &'a HostKey,
    pub(super) claim: &'a DomainClaim,
    /// The name of the host or of an alias.
    pub(super) name: &'a Domain,
    /// The state of `name`.
    pub(super) host: &'a HostState,
    /// Whether another namespace owns the host.
    pub(super) non_owner: bool,
    /// Set if the Ingress is an ACME solver on the listener of a Gateway.
    pub(super) solver_site: Option<&'a SolverSite>,
}

impl ServedHost<'_> {
    /// Returns the name of the fragment that an Ingress has here.
    pub(super) fn fragment_name(&self, source: ObjectRef) -> FragmentName {
        if let Some(SolverSite { listener, .. }) = self.solver_site {
            return FragmentName { source, domain: listener.hostname.clone(), variant: self.name.to_string() };
        }

        let is_tls_host = self.key.domain.is_any() && !self.name.is_any();
        let variant = if is_tls_host { FragmentName::WITHOUT_HOST } else { "" };
        FragmentName { source, domain: self.name.clone(), variant: variant.to_owned() }
    }
}

impl Builder<'_> {
    pub(super) fn domain(&mut self, key: &HostKey, claim: &DomainClaim) {
        // An alias is served and reported with its host.
        if claim.field == Field::Alias {
            return;
        }
        let Some(host) = self.view.host(key) else { return };
        let non_owner = !host.belongs_to(&self.parsed.key.namespace);
        let solver_site = host.solver_site(&self.parsed.key);
        let site = ServedHost { key, claim, name: &key.domain, host, non_owner, solver_site };
        if let Some(solver_site) = solver_site {
            self.solver_fragment(site, solver_site);
            return;
        }
        if non_owner && (claim.weak || !host.admits(&self.parsed.key.namespace)) {
            self.host_conflict(key, host, claim);
            return;
        }
        if !self.holds_port(key, host, claim) {
            return;
        }
        if claim.weak && self.default_backend_would_bypass() {
            if self.rejections().next().is_none() {
                let message = "the default backend is not served for unknown hosts, where it could bypass the access \
                               control or TLS mode of this Ingress's hosts; move it to an Ingress without rules";
                self.report(Finding::note(Reason::DefaultBackendNotServed, claim.field.to_string(), message));
            }
            return;
        }
        let disabled = self.disabled(site);
        let placed = self.place_routes(site, disabled.is_none());
        self.require_host(site);
        self.fragment(site, &placed, disabled.as_ref());
        for name in host.modes().names.keys() {
            let Some(AliasState::Granted(granted, host)) = self.view.alias(&key.with(name)) else { continue };
            // Only an ACME solver can have its own paths on an alias.
            if granted.host != *key || self.parsed.domains.get(name).is_some_and(|own| !own.routes.is_empty()) {
                continue;
            }
            if !self.holds_port(&key.with(name), host, claim) {
                continue;
            }
            let site = ServedHost { name, host, ..site };
            match granted.kind {
                AliasKind::Alias | AliasKind::TlsHost => {
                    let disabled = disabled.clone().or_else(|| self.disabled_on_alias(site));
                    self.fragment(site, &placed, disabled.as_ref());
                }
                _ if granted.claimant.source != self.parsed.key => continue,
                AliasKind::WwwRedirect => self.www_redirect(site, disabled.as_ref()),
                AliasKind::Unavailable => self.unavailable_alias(site),
            }
            self.require_host(site);
        }
        if disabled.is_none() {
            self.serves |= !claim.weak && !placed.is_empty();
            self.certificate_conflict(site);
            self.report_modes(site);
            self.report_login_host(site);
            claim.names.iter().for_each(|(name, kind)| self.report_alias(site, name, *kind));
        }
    }

    /// Warns if the requests of a host are authenticated on a host that lacks an assignment.
    fn report_login_host(&mut self, site: ServedHost<'_>) {
        let Some(rules) = self.rules else { return };
        let access = &self.parsed.annotations.access;
        let global = if access.global_auth { rules.global_auth.as_ref() } else { None };
        let uses_own_host = access.external.iter().chain(global).any(|auth| auth.server.is_none());
        let sender = &self.parsed.key.namespace;
        let missing = if uses_own_host && rules.shares_host(&site.key.domain) {
            Some(MissingAssignment::of_shared_host(site.key, [&site.host.owner.source.namespace, sender]))
        } else {
            access.external.as_ref().and_then(|auth| self.view.missing_assignment(auth.server.as_ref()?, sender))
        };
        if let Some(missing) = missing {
            let field = format!("metadata.annotations[{}/auth-url]", rules.settings.ingress.annotations_prefix);
            self.report(missing.finding(&field));
        }
    }

    /// Reports the ports on which the Gateway API owns a host. Returns whether any port is left.
    fn holds_port(&mut self, key: &HostKey, host: &HostState, claim: &DomainClaim) -> bool {
        let Some(conflict) = &host.lost_to else { return true };
        if host.ports.http.is_some() && self.parsed.answers_only_tokens(&key.domain, claim) {
            return true;
        }

        let lost = match (host.ports.http, host.ports.https) {
            (Some(_), _) => " over HTTPS",
            (_, Some(_)) => " over HTTP",
            _ => "",
        };
        let message = format!(
            "{} is not served{lost}, because {conflict}; an Ingress cannot share a host with routes, so use another \
             host",
            key.describe()
        );
        // The catch-all was claimed only implicitly, so the Ingress is still fully served.
        let make = if claim.weak { Finding::note } else { Finding::warning };
        self.partial |= !claim.weak;
        self.report(make(Reason::HostConflict, claim.field.to_string(), message));
        !host.ports.is_empty()
    }

    /// Adds the host's resources to those that must be live for the Ingress to be live.
    fn require_host(&mut self, site: ServedHost<'_>) {
        self.resources.extend(site.host.ports.ids(&site.key.with(site.name)));
        let id = |name: &config::CertificateName| ResourceId { kind: Kind::Certificate, name: name.to_name() };
        self.resources.extend(site.host.certificates().iter().map(id));
    }

    /// Reports an alias that was not granted or has no certificate.
    fn report_alias(&mut self, site: ServedHost<'_>, name: &Domain, kind: AliasKind) {
        let requested = site.host.modes().names.contains_key(name);
        let why = match requested.then(|| self.view.alias(&site.key.with(name))).flatten() {
            Some(AliasState::Granted(granted, host)) if granted.host == *site.key && granted.kind == kind => {
                if host.certificates().is_empty() && !site.host.certificates().is_empty() {
                    let what = format!("no certificate covers {name}; it is served with the default certificate");
                    self.report_name(kind, Finding::note, Reason::CertificateDefault, &what);
                }
                return;
            }
            Some(AliasState::Granted(granted, _))
                if granted.host == *site.key && granted.kind == AliasKind::Unavailable =>
            {
                self.partial = true;
                let what = format!(
                    "{name} returns 503: the aliases of host {} would expand to more than {SIZE_MAX} routes; remove \
                     aliases or paths",
                    site.name
                );
                return self.report_name(kind, Finding::warning, Reason::TooLarge, &what);
            }
            Some(AliasState::Granted(granted, _)) => {
                format!("Ingress {} already uses it for host {}", granted.claimant.source, granted.host.domain)
            }
            // Charts often request the redirect even if the other name has its own rule.
            Some(AliasState::Taken(by)) if kind != AliasKind::Alias && by.namespace == self.parsed.key.namespace => {
                let effect = if kind == AliasKind::TlsHost {
                    "does not get the rules without a host"
                } else {
                    "is not redirected"
                };
                let what = format!("{name} {effect}, because it is a host of Ingress {by}");
                return self.report_name(kind, Finding::note, Reason::HostConflict, &what);
            }
            // The conflict is reported for the entry of `spec.tls`.
            Some(AliasState::Taken(_) | AliasState::Lost(_)) if kind == AliasKind::TlsHost => return,
            Some(AliasState::Taken(by)) => format!("Ingress {by} claims it"),
            Some(AliasState::Lost(conflict)) => conflict.to_string(),
            None if site.non_owner => {
                format!("only namespace {}, which owns the host, can add aliases", site.host.owner.source.namespace)
            }
            None => format!("a host needs its own rule to have aliases, and can have at most {NAMES_MAX}"),
        };
        self.partial = true;
        let what = format!("{name} is not routed to {}: {why}; remove it, or use another name", site.name);
        self.report_name(kind, Finding::warning, Reason::HostConflict, &what);
    }

    /// Reports a finding on the field that requests an alias.
    fn report_name(
        &mut self,
        kind: AliasKind,
        make: fn(Reason, String, String) -> Finding,
        reason: Reason,
        what: &str,
    ) {
        match kind {
            AliasKind::TlsHost => self.report(make(reason, "spec.tls".to_owned(), what.to_owned())),
            AliasKind::WwwRedirect => self.report_annotation("from-to-www-redirect", make, reason, what),
            AliasKind::Alias | AliasKind::Unavailable => self.report_annotation("server-alias", make, reason, what),
        }
    }
}
