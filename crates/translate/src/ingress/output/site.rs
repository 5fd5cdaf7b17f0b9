//! An Ingress is served on each of its hosts and on their aliases.

use config::{Domain, Kind, ResourceId};

use super::Work;
use crate::ingress::hosts::{AliasState, HostState, NAMES_MAX, Purpose};
use crate::ingress::parse::DomainClaim;
use crate::model::{Finding, HostKey, host_ids, reasons};

/// A name under which the routes of a claim are served.
#[derive(Clone, Copy)]
pub(super) struct Site<'a> {
    /// The host that is claimed.
    pub(super) key: &'a HostKey,
    pub(super) claim: &'a DomainClaim,
    /// The name of the host or of an alias.
    pub(super) name: &'a Domain,
    /// The state of `name`.
    pub(super) host: &'a HostState,
    /// Whether another namespace owns the host.
    pub(super) guest: bool,
}

impl Work<'_> {
    pub(super) fn domain(&mut self, key: &HostKey, claim: &DomainClaim) {
        let Some(host) = self.view.host(key) else { return };
        let guest = host.namespace() != &*self.parsed.key.namespace;
        let shared = self.rules.is_some_and(|rules| rules.settings.tenancy.cross_namespace_paths);
        if guest && !(shared && host.has_rule && !claim.weak) {
            self.conflict(&key.domain, host, claim);
            return;
        }
        if claim.weak && self.needs_its_hosts() {
            return;
        }
        let site = Site { key, claim, name: &key.domain, host, guest };
        let disabled = self.disabled(site);
        let seats = self.seats(site, disabled.is_none());
        self.lists(site);
        self.fragment(site, &seats, disabled.as_ref());
        for name in host.modes().names.keys() {
            let Some(AliasState::Granted(granted, host)) = self.view.alias(&key.with(name)) else { continue };
            // Only an ACME solver can have its own paths on an alias.
            if granted.host != *key || self.parsed.domains.get(name).is_some_and(|own| !own.routes.is_empty()) {
                continue;
            }
            let site = Site { name, host, ..site };
            match granted.purpose {
                Purpose::Alias => self.fragment(site, &seats, disabled.as_ref()),
                Purpose::Twin if granted.claimant.ingress == self.parsed.key => self.twin(site, disabled.as_ref()),
                Purpose::Twin => continue,
            }
            self.lists(site);
        }
        if disabled.is_none() {
            self.serves |= !claim.weak && !seats.is_empty();
            self.certificate_conflict(site);
            self.tell_modes(site);
            claim.names.iter().for_each(|(name, purpose)| self.tell_name(site, name, *purpose));
        }
    }

    /// Adds the host's resources to those that must be live for the Ingress to be live.
    fn lists(&mut self, site: Site<'_>) {
        self.resources.extend(host_ids(&site.key.with(site.name), &site.host.listeners));
        let id = |name: &config::CertificateName| ResourceId { kind: Kind::Certificate, name: name.to_name() };
        self.resources.extend(site.host.certificates().iter().map(id));
    }

    /// Reports an alias that was not granted or has no certificate.
    fn tell_name(&mut self, site: Site<'_>, name: &Domain, purpose: Purpose) {
        let annotation = if purpose == Purpose::Twin { "from-to-www-redirect" } else { "server-alias" };
        let asked = site.host.modes().names.contains_key(name);
        let why = match asked.then(|| self.view.alias(&site.key.with(name))).flatten() {
            Some(AliasState::Granted(granted, host)) if granted.host == *site.key && granted.purpose == purpose => {
                if host.certificates().is_empty() && !site.host.certificates().is_empty() {
                    let what = format!("no certificate covers {name}; it is served with the default certificate");
                    self.about(annotation, Finding::note, reasons::CERTIFICATE_DEFAULT, &what);
                }
                return;
            }
            Some(AliasState::Granted(granted, _)) => {
                format!("Ingress {} already uses it for host {}", granted.claimant.ingress, granted.host.domain)
            }
            // Charts often request the redirect even if the other name has its own rule.
            Some(AliasState::Taken(by)) if purpose == Purpose::Twin && by.namespace == self.parsed.key.namespace => {
                let what = format!("{name} is not redirected, because it is a host of Ingress {by}");
                return self.about(annotation, Finding::note, reasons::HOST_CONFLICT, &what);
            }
            Some(AliasState::Taken(by)) => format!("Ingress {by} claims it as a host"),
            None if site.guest => {
                format!("only namespace {}, which owns the host, can add aliases", site.host.namespace())
            }
            None => format!("a host needs its own rule to have aliases, and can have at most {NAMES_MAX}"),
        };
        self.lost = true;
        let what = format!("{name} is not routed to {}: {why}; remove it, or use another name", site.name);
        self.about(annotation, Finding::warning, reasons::HOST_CONFLICT, &what);
    }
}
