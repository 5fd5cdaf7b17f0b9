//! The listeners that share a hostname and port become one host resource.

use config::limits::CERTIFICATES_MAX;
use config::{
    Body, Claims, Envelope, FragmentBody, FragmentName, HostBody, HostTls, Kind, ListenerName, Resource, ResourceId,
    UnknownName,
};

use crate::collections::SmallMap;
use crate::model::{HostKey, SharedResources};
use crate::objects::{ObjectId, ObjectKind};
use crate::tenancy::owner::Owner;
use crate::tenancy::port_claims::{ListenerMode, PortClaims};
use crate::tenancy::port_owner::{Decision, Fallback, HostOwners};

/// How the listener of a Gateway differs from the host of an Ingress, which follows ingress-nginx.
pub const GATEWAY_LISTENER: config::HostOptions =
    config::HostOptions { strict_sni: true, omit_hsts: true, grpc_errors: true, routes_health_checks: true };

/// The resources of one hostname, one per port that listeners own or that has a [`Fallback`].
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ListenerHosts {
    pub(crate) resources: Vec<Resource>,
    pub(crate) shared: SharedResources,
}

/// Builds the hosts of `key`. Returns `None` if it has none.
pub(crate) fn build(
    key: &HostKey,
    claims: &SmallMap<ListenerName, PortClaims>,
    owners: &HostOwners,
    https_port: u16,
) -> Option<ListenerHosts> {
    let mut hosts = ListenerHosts::default();
    for (port, (_, decided)) in owners.ports.iter() {
        if let Some(fallback) = &decided.fallback {
            hosts.resources.push(unused_port(key, *port, port.port == https_port, owners.owner(), fallback));
        }
        let Some((owner, claims)) = decided.listener().zip(claims.get(port)) else { continue };
        let mut origin = vec![owner.claim.source.reference()];
        let mut certificates = Vec::new();
        let mut client_auth = None;
        // A Secret of any listener takes precedence over an ACME certificate.
        let using_acme = |acme| claims.listeners().filter(move |(.., listener)| listener.uses_acme == acme);
        for (claim, id, listener) in using_acme(false).chain(using_acme(true)) {
            if decided.listeners.get(id) != Some(&Decision::Serves) {
                continue;
            }
            // As for Ingresses, only the owning namespace decides how the host handles TLS.
            if claim.namespace() == owner.claim.namespace() {
                origin.push(claim.source.reference());
                client_auth = client_auth.or(listener.client_auth.as_ref());
                let new: Vec<_> = listener.certificates.iter().filter(|name| !certificates.contains(*name)).collect();
                certificates.extend(new.into_iter().cloned());
            }
        }
        origin.sort();
        origin.dedup();
        origin.truncate(CERTIFICATES_MAX);
        certificates.truncate(CERTIFICATES_MAX);
        for name in certificates.iter() {
            hosts.shared.certificate(name.clone());
        }
        for (_, ca_bundle) in client_auth.iter() {
            hosts.shared.file(ca_bundle);
        }
        let client_auth = client_auth.map(|(auth, _)| auth.clone());
        let first = claims.listeners().find(|(claim, ..)| **claim == owner.claim);
        let tls = first.and_then(|(.., listener)| match listener.mode {
            ListenerMode::Https => {
                Some(HostTls::Terminate { certificates, fallback: UnknownName::Refuse, client_auth })
            }
            ListenerMode::TlsTerminate => Some(HostTls::Stream { terminate: Some(certificates) }),
            ListenerMode::TlsPassthrough => Some(HostTls::Stream { terminate: None }),
            ListenerMode::Http | ListenerMode::Tcp | ListenerMode::Udp => None,
        });
        let body = HostBody { owner: owner.claim.namespace().to_owned(), tls, options: GATEWAY_LISTENER };
        hosts.resources.push(Envelope::with_body(key.resource_id(*port), origin, None, &Body::Host(body)));
    }
    (!hosts.resources.is_empty()).then_some(hosts)
}

/// Returns the resource that keeps a port of a host from the wildcards and catch-all of other namespaces.
fn unused_port(
    key: &HostKey,
    port: ListenerName,
    is_tls: bool,
    owner: Option<&Owner>,
    fallback: &Fallback,
) -> Resource {
    let fleet = ObjectId::new(ObjectKind::ProxyFleet, key.fleet.key().clone());
    let source = owner.map_or(&fleet, |owner| &owner.claim.source).reference();
    let namespace = owner.map_or(&key.fleet.namespace, |owner| &owner.namespace).to_string();
    let Fallback::TrustedRoutes(listener) = fallback else {
        // A host without routes and certificates responds with 404, and refuses handshakes.
        let refuse = HostTls::Terminate { certificates: Vec::new(), fallback: UnknownName::Refuse, client_auth: None };
        let body =
            Body::Host(HostBody { owner: namespace, tls: is_tls.then_some(refuse), options: Default::default() });
        return Envelope::with_body(key.resource_id(port), vec![source], None, &body);
    };
    let trusted = owner.iter().flat_map(|owner| owner.trusted.keys()).map(ToString::to_string);
    let claims = Claims {
        listeners: vec![port],
        host: listener.clone(),
        hostname: Some(key.domain.clone()),
        exclusive: true,
        closes_namespace: false,
        trusted: trusted.chain([namespace]).collect(),
        grpc: false,
        matches: Vec::new(),
    };
    let variant = format!("{}:{}:unused", key.domain, port.port);
    let name = FragmentName { source: source.clone(), domain: listener.clone(), variant }.to_name();
    let body = Body::Fragment(FragmentBody { actions: Vec::new() });
    Envelope::with_body(ResourceId { kind: Kind::Fragment, name }, vec![source], Some(claims), &body)
}
