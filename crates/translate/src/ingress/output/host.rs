//! An Ingress is served on each of its hosts and on their aliases.

use config::{Domain, Kind, ResourceId};

use super::Builder;
use crate::ingress::hosts::{AliasKind, AliasState, HostState, NAMES_MAX};
use crate::ingress::parse::DomainClaim;
use crate::model::{Finding, HostKey, host_ids, reasons};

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
}

impl Builder<'_> {
    pub(super) fn domain(&mut self, key: &HostKey, claim: &DomainClaim) {
        let Some(host) = self.view.host(key) else { return };
        let non_owner = host.namespace() != &*self.parsed.key.namespace;
        let allows_sharing = self.rules.is_some_and(|rules| rules.settings.tenancy.cross_namespace_paths);
        if non_owner && !(allows_sharing && host.has_rule && !claim.weak) {
            self.host_conflict(&key.domain, host, claim);
            return;
        }
        if claim.weak && self.relies_on_host_tls() {
            return;
        }
        let site = ServedHost { key, claim, name: &key.domain, host, non_owner };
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
            let site = ServedHost { name, host, ..site };
            match granted.kind {
                AliasKind::Alias => self.fragment(site, &placed, disabled.as_ref()),
                AliasKind::WwwRedirect if granted.claimant.source == self.parsed.key => {
                    self.www_redirect(site, disabled.as_ref())
                }
                AliasKind::WwwRedirect => continue,
            }
            self.require_host(site);
        }
        if disabled.is_none() {
            self.serves |= !claim.weak && !placed.is_empty();
            self.certificate_conflict(site);
            self.report_modes(site);
            claim.names.iter().for_each(|(name, kind)| self.report_alias(site, name, *kind));
        }
    }

    /// Adds the host's resources to those that must be live for the Ingress to be live.
    fn require_host(&mut self, site: ServedHost<'_>) {
        self.resources.extend(host_ids(&site.key.with(site.name), &site.host.listeners));
        let id = |name: &config::CertificateName| ResourceId { kind: Kind::Certificate, name: name.to_name() };
        self.resources.extend(site.host.certificates().iter().map(id));
    }

    /// Reports an alias that was not granted or has no certificate.
    fn report_alias(&mut self, site: ServedHost<'_>, name: &Domain, kind: AliasKind) {
        let annotation = if kind == AliasKind::WwwRedirect { "from-to-www-redirect" } else { "server-alias" };
        let requested = site.host.modes().names.contains_key(name);
        let why = match requested.then(|| self.view.alias(&site.key.with(name))).flatten() {
            Some(AliasState::Granted(granted, host)) if granted.host == *site.key && granted.kind == kind => {
                if host.certificates().is_empty() && !site.host.certificates().is_empty() {
                    let what = format!("no certificate covers {name}; it is served with the default certificate");
                    self.report_annotation(annotation, Finding::note, reasons::CERTIFICATE_DEFAULT, &what);
                }
                return;
            }
            Some(AliasState::Granted(granted, _)) => {
                format!("Ingress {} already uses it for host {}", granted.claimant.source, granted.host.domain)
            }
            // Charts often request the redirect even if the other name has its own rule.
            Some(AliasState::Taken(by))
                if kind == AliasKind::WwwRedirect && by.namespace == self.parsed.key.namespace =>
            {
                let what = format!("{name} is not redirected, because it is a host of Ingress {by}");
                return self.report_annotation(annotation, Finding::note, reasons::HOST_CONFLICT, &what);
            }
            Some(AliasState::Taken(by)) => format!("Ingress {by} claims it as a host"),
            None if site.non_owner => {
                format!("only namespace {}, which owns the host, can add aliases", site.host.namespace())
            }
            None => format!("a host needs its own rule to have aliases, and can have at most {NAMES_MAX}"),
        };
        self.partial = true;
        let what = format!("{name} is not routed to {}: {why}; remove it, or use another name", site.name);
        self.report_annotation(annotation, Finding::warning, reasons::HOST_CONFLICT, &what);
    }
}
