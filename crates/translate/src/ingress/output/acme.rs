//! An Ingress asks for an ACME certificate for each host that its namespace owns and that no Secret covers.

use super::Builder;
use crate::ingress::hosts::HostState;
use crate::model::{CertificateRequest, HostKey};
use crate::objects::NamespacedName;
use crate::references::certificate;

impl Builder<'_> {
    pub(super) fn certificate_requests(&self) -> Box<[CertificateRequest]> {
        let view = self.view;
        let parsed = self.parsed;
        let mut requests = Vec::new();
        let acme = parsed.acme.as_ref().filter(|acme| acme.may_order);
        let (Some(acme), Some(tls)) = (acme, view.tls(&parsed.key)) else { return Box::default() };
        for (domain, &awaits_secret) in &tls.uncovered {
            let (Some(host), Some(secret)) = (parsed.acme_host(domain), acme.secrets.get(domain)) else { continue };
            let key = HostKey { fleet: host.fleet.clone(), domain: domain.clone() };
            if view.host(&key).is_some_and(|state| state.belongs_to(&host.namespace) && would_serve(state, secret)) {
                requests.push(CertificateRequest { host, awaits_secret });
            }
        }
        requests.into()
    }
}

/// Returns whether the certificate in `secret` is served, or would be if it existed.
fn would_serve(host: &HostState, secret: &NamespacedName) -> bool {
    let terminates_tls = host.tls.is_some() && host.ports.https.is_some() && host.modes().passthrough.is_none();
    terminates_tls && host.certificates().iter().all(|name| certificate::secret_of(name) == *secret)
}
