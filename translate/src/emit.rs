//! The resources that do not belong to one Ingress: hosts and certificates.

use config::{
    Body, CertificateBody, CertificateName, Envelope, HostBody, HostName, HostTls, Kind, ListenerName, ObjectRef,
    Resource, ResourceId, UnknownName,
};

use crate::certificate::Certificate;
use crate::claims::HostKey;
use crate::host::HostState;
use crate::output;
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

/// A host on both listeners; nothing when its owner claims only the wildcard above it. Over TLS it is reached in any
/// case: without a certificate of its own with the default one, as clients of ingress-nginx know it.
pub(crate) fn host(key: &HostKey, state: &HostState) -> Vec<Resource> {
    let Some(first) = &state.first else { return Vec::new() };
    let mut origin = vec![output::reference(first)];
    origin.extend(state.tls.iter().filter_map(|tls| tls.source.as_ref()).map(output::reference));
    origin.sort();
    origin.dedup();
    let certificates = state.tls.as_ref().map(|tls| tls.certificates.clone()).unwrap_or_default();
    let terminate = HostTls::Terminate { certificates, fallback: UnknownName::Default, client_auth: None };
    let ids = host_ids(key, &state.listeners);
    let resources = ids.into_iter().zip([None, Some(terminate)]).map(|(id, tls)| {
        let body = HostBody { owner: state.namespace().to_owned(), tls };
        Envelope::with_body(id, origin.clone(), None, &Body::Host(body))
    });
    resources.collect()
}

/// A certificate.
pub(crate) fn certificate(name: &CertificateName, certificate: &Certificate) -> Resource {
    let body = CertificateBody { chain: certificate.chain.clone(), key: certificate.digest.clone() };
    let id = ResourceId { kind: Kind::Certificate, name: name.to_name() };
    Envelope::with_body(id, vec![object("Secret", &name.namespace, &name.name)], None, &Body::Certificate(body))
}
