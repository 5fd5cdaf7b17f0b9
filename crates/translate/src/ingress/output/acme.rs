//! An Ingress asks for an ACME certificate for each host that its namespace owns and that no Secret covers.

use super::OutputView;
use crate::ingress::hosts::HostState;
use crate::ingress::parse::Parsed;
use crate::model::{CertificateRequest, HostKey};
use crate::objects::NamespacedName;
use crate::references::certificate;

pub(super) fn requests(view: &dyn OutputView, parsed: &Parsed) -> Box<[CertificateRequest]> {
    let acme = parsed.acme.as_ref().filter(|acme| acme.may_order);
    let (Some(acme), Some(tls)) = (acme, view.tls(&parsed.key)) else { return Box::default() };
    let requests = tls.uncovered.iter().filter_map(|(domain, awaits_secret)| {
        let host = parsed.acme_host(domain)?;
        let state = view.host(&HostKey { fleet: host.fleet.clone(), domain: domain.clone() })?;
        needs_certificate(state, &host.namespace, acme.secrets.get(domain)?)
            .then_some(CertificateRequest { host, awaits_secret: *awaits_secret })
    });
    requests.collect()
}

/// Returns whether the certificate in `secret` would be served, and `namespace` owns the host on both ports.
fn needs_certificate(host: &HostState, namespace: &str, secret: &NamespacedName) -> bool {
    let is_owner = host.namespace() == namespace
        && host.lost_to.as_ref().is_none_or(|conflict| *conflict.winner.key().namespace == *namespace);
    let terminates_tls = host.tls.is_some() && host.ports.https.is_some() && host.modes().passthrough.is_none();
    is_owner && terminates_tls && host.certificates().iter().all(|name| certificate::secret_of(name) == *secret)
}
