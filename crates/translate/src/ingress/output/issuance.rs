//! Hosts whose TLS Secret is missing are candidates for automatic certificate issuance.

use config::Domain;

use super::OutputView;
use crate::ingress::parse::Parsed;
use crate::model::HostKey;
use crate::objects::NamespacedName;

/// Returns the hosts with their missing Secrets. The namespace must own the host and have no other certificate for it.
pub(crate) fn candidates(view: &dyn OutputView, parsed: &Parsed) -> Box<[(Domain, NamespacedName)]> {
    let (Some(fleet), Some(tls)) = (&parsed.fleet, view.tls(&parsed.key)) else { return Box::default() };
    let lacks_one = |domain: &Domain| {
        view.host(&HostKey { fleet: fleet.clone(), domain: domain.clone() }).is_some_and(|host| {
            host.namespace() == &*parsed.key.namespace
                && host.tls.as_ref().is_some_and(|tls| tls.certificates.is_empty())
        })
    };
    tls.missing.iter().filter(|(domain, _)| lacks_one(domain)).cloned().collect()
}
