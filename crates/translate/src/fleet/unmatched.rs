//! Requests that match no Ingress go to the default backend of the fleet.

use config::{
    Body, Claims, Domain, Envelope, FragmentBody, FragmentName, HostTls, Kind, Match, ObjectRef, OrderKey, PathMatch,
    Resource, ResourceId, RouteAction, UnknownName,
};

use crate::cluster::FleetName;
use crate::model::{HostKey, HostPorts};
use crate::objects::{NO_TIME, ObjectId, ObjectKind};

/// The fleet settings that affect host resources.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Unmatched {
    /// The ports on which no listener owns the catch-all host.
    pub(crate) ports: HostPorts,
    /// How to handle an unknown SNI, even if an Ingress owns the catch-all host.
    pub(crate) handshake: UnknownName,
    /// The route to the default backend.
    pub(crate) route: Option<RouteAction>,
}

fn origin(fleet: &FleetName) -> ObjectRef {
    ObjectId::new(ObjectKind::ProxyFleet, fleet.key().clone()).reference()
}

/// Returns the ID of the fragment that sends a host's unmatched requests to the fleet's default backend.
pub fn default_backend_fragment(fleet: &FleetName, domain: &Domain) -> ResourceId {
    ResourceId {
        kind: Kind::Fragment,
        name: FragmentName { source: origin(fleet), domain: domain.clone(), variant: String::new() }.to_name(),
    }
}

impl Unmatched {
    /// Returns the fallback route of a host, which ranks below all Ingress routes.
    pub(crate) fn fragment(&self, host: &HostKey, ports: HostPorts) -> Option<Resource> {
        if ports.is_empty() {
            return None;
        }
        let body = Body::Fragment(FragmentBody { actions: vec![self.route.clone()?] });
        let key = OrderKey { rank: vec![0], created: NO_TIME + 1, tie: Default::default() };
        let all = Match {
            path: PathMatch::Prefix("/".to_owned()),
            method: None,
            headers: Vec::new(),
            query: Vec::new(),
            key,
        };
        let listeners = ports.listeners();
        let host_name = host.domain.clone();
        let claims = Claims {
            listeners,
            host: host_name,
            hostname: None,
            exclusive: false,
            trusted: Vec::new(),
            closes_namespace: false,
            grpc: false,
            matches: vec![all],
        };
        let id = default_backend_fragment(&host.fleet, &host.domain);
        Some(Envelope::with_body(id, vec![origin(&host.fleet)], Some(claims), &body))
    }

    /// Returns the resources of an unclaimed host. Only the catch-all has any, and only with a default backend.
    pub(crate) fn unclaimed(&self, host: &HostKey) -> Vec<Resource> {
        if !host.domain.is_any() || self.route.is_none() {
            return Vec::new();
        }
        let tls = HostTls::Terminate { certificates: Vec::new(), fallback: self.handshake, client_auth: None };
        let mut resources = self.ports.resources(host, &host.fleet.namespace, &[origin(&host.fleet)], tls);
        resources.extend(self.fragment(host, self.ports));
        resources
    }

    /// Returns the resources that must be live for unknown hosts to reach the default backend.
    pub(crate) fn ids(&self, fleet: &FleetName) -> Vec<ResourceId> {
        self.unclaimed(&HostKey::any(fleet)).into_iter().map(|resource| resource.id).collect()
    }
}
