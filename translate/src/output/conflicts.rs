//! What an Ingress is told when another one has what it asks for.

use config::Domain;

use super::{Work, shorten};
use crate::claims::HostKey;
use crate::host::HostState;
use crate::outcome::{Finding, reasons};
use crate::parse::{DomainClaim, Route};

impl Work<'_> {
    pub(super) fn conflict(&mut self, domain: &Domain, host: &HostState, claim: &DomainClaim) {
        let by = match &host.covered_by {
            Some(wildcard) => format!("{wildcard}, which covers it,"),
            None => "it".to_owned(),
        };
        let what = if domain.is_any() { "the catch-all of all hosts".to_owned() } else { format!("host {domain}") };
        let message = format!(
            "{what} belongs to namespace {}, because Ingress {} claims {by} and is older or comes first by name; \
             use another host, or move this Ingress to that namespace",
            host.namespace(),
            host.owner.ingress
        );
        if claim.weak {
            // Nobody asked for all hosts here, so nothing that was asked for is missing.
            self.say(Finding::note(reasons::HOST_CONFLICT, claim.field.to_string(), message));
        } else {
            self.lost = true;
            self.say(Finding::warning(reasons::HOST_CONFLICT, claim.field.to_string(), message));
        }
    }

    pub(super) fn certificate_conflict(&mut self, domain: &Domain, host: &HostState) {
        let Some(chosen) = &host.tls else { return };
        let own = self.view.tls(&self.parsed.key).and_then(|tls| tls.certificates.get(domain));
        if let Some(source) = &chosen.source {
            let differs = own.is_some_and(|own| !own.is_empty() && *own != chosen.certificates);
            if *source != self.parsed.key && differs {
                let message = format!("host {domain} is served with the certificate of the older Ingress {source}");
                self.say(Finding::warning(reasons::CERTIFICATE_CONFLICT, "spec.tls", message));
            }
        }
        if let Some(wildcard) = &chosen.inherited {
            let message = format!(
                "plain http of {domain} is redirected, because {wildcard} has TLS; set ssl-redirect to false to keep it"
            );
            self.say(Finding::note(reasons::REDIRECTED, "spec.tls", message));
        }
    }

    /// Whether this match has its path; the oldest Ingress of the namespace does. The router comes to the same by the
    /// order keys, so the fragments of the others need not change.
    pub(super) fn contest(&mut self, key: &HostKey, claim: &DomainClaim, route: &Route) -> bool {
        let own = &self.parsed.key;
        let Some(winner) = self.view.path_winner(&route.slot(key.clone()), &own.namespace) else { return true };
        if winner.claimant.ingress == *own && winner.number == route.number {
            return true;
        }
        let field = route.field.to_string();
        let what = match route.kind {
            crate::claims::PathKind::Exact => format!("exact path {:?}", shorten(&route.path)),
            crate::claims::PathKind::Prefix => format!("path {:?}", shorten(&route.path)),
            crate::claims::PathKind::Default => "the default backend".to_owned(),
        };
        let message = if winner.claimant.ingress == *own {
            format!("{what} of host {} is given twice; the first one is used", key.domain)
        } else {
            format!(
                "{what} of host {} is taken by Ingress {}, which is older or comes first by name",
                key.domain, winner.claimant.ingress
            )
        };
        let weak = claim.weak && winner.claimant.ingress != *own;
        self.say(if weak {
            Finding::note(reasons::PATH_CONFLICT, field, message)
        } else {
            Finding::warning(reasons::PATH_CONFLICT, field, message)
        });
        weak
    }
}
