//! The resources that do not belong to one Ingress: hosts and certificates.

use config::{
    Body, CertificateBody, CertificateName, Envelope, HostBody, HostName, HostTls, Kind, ListenerName, ObjectRef,
    Resource, ResourceId, UnknownName,
};

use crate::certificate::Certificate;
use crate::claims::HostKey;
use crate::output;
use crate::stages::Stages;
use crate::world::FleetSettings;

fn object(kind: &str, namespace: &str, name: &str) -> ObjectRef {
    ObjectRef { kind: kind.to_owned(), namespace: namespace.to_owned(), name: name.to_owned() }
}

/// The names of a host's resources, on both listeners.
pub(crate) fn host_ids(key: &HostKey, listeners: &FleetSettings) -> [ResourceId; 2] {
    [listeners.http_port, listeners.https_port].map(|port| {
        let name = HostName { listener: ListenerName::tcp(port), domain: key.domain.clone() };
        ResourceId { kind: Kind::Host, name: name.to_name() }
    })
}

/// A name on both listeners, if it is served. Over TLS it is reached in any case: without a certificate of its own with the
/// default one, as clients of ingress-nginx know it.
pub(crate) fn host(stages: &Stages, key: &HostKey) -> Vec<Resource> {
    let unmatched = stages.unmatched(&key.fleet);
    let Some(state) = stages.served(key) else {
        return unmatched.map(|unmatched| unmatched.unclaimed(key)).unwrap_or_default();
    };
    let fallback =
        unmatched.filter(|_| key.domain.is_any()).map_or(UnknownName::Default, |unmatched| unmatched.handshake);
    let modes = state.modes();
    let (asking, client_auth) = modes.client_auth.as_ref().map(|(source, auth, _)| (source, auth.clone())).unzip();
    let certifying = state.tls.as_ref().and_then(|tls| tls.source.as_ref());
    let sources = [state.first.as_ref(), certifying, asking, modes.passthrough.as_ref()];
    let mut origin: Vec<_> = sources.into_iter().flatten().map(output::reference).collect();
    origin.sort();
    origin.dedup();
    let passing = modes.passthrough.as_ref().and_then(|ingress| stages.ingresses.get(ingress)?.output.as_ref());
    let tls = passing
        .and_then(|output| output.passed.get(&key.domain).cloned())
        .unwrap_or_else(|| HostTls::Terminate { certificates: state.certificates().to_vec(), fallback, client_auth });
    let ids = host_ids(key, &state.listeners);
    let resources = ids.into_iter().zip([None, Some(tls)]).map(|(id, tls)| {
        let body = HostBody { owner: state.namespace().to_owned(), tls };
        Envelope::with_body(id, origin.clone(), None, &Body::Host(body))
    });
    resources.chain(unmatched.and_then(|unmatched| unmatched.fragment(key))).collect()
}

/// A certificate.
pub(crate) fn certificate(name: &CertificateName, certificate: &Certificate) -> Resource {
    let body = CertificateBody { chain: certificate.chain.clone(), key: certificate.digest.clone() };
    let id = ResourceId { kind: Kind::Certificate, name: name.to_name() };
    Envelope::with_body(id, vec![object("Secret", &name.namespace, &name.name)], None, &Body::Certificate(body))
}
