//! Requests that match no Ingress go to the default backend of the fleet.

use config::{
    Body, Claims, Domain, Envelope, FragmentBody, FragmentName, HostBody, HostTls, Kind, ListenerName, Match,
    ObjectRef, OrderKey, PathMatch, Resource, ResourceId, RouteAction, UnknownName,
};

use crate::cluster::{FleetName, FleetSettings};
use crate::model::{HostKey, host_ids};
use crate::objects::{NO_TIME, ObjectId};

/// The fleet settings that affect host resources.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Unmatched {
    pub(crate) ports: FleetSettings,
    /// How to handle an unknown SNI, even if an Ingress owns the catch-all host.
    pub(crate) handshake: UnknownName,
    /// The route to the default backend.
    pub(crate) route: Option<RouteAction>,
}

fn origin(fleet: &FleetName) -> ObjectRef {
    ObjectId::new("ProxyFleet", fleet.key().clone()).reference()
}

/// Returns the ID of the fragment that sends a host's unmatched requests to the fleet's default backend.
pub fn default_backend_fragment(fleet: &FleetName, domain: &Domain) -> ResourceId {
    ResourceId { kind: Kind::Fragment, name: FragmentName { source: origin(fleet), domain: domain.clone() }.to_name() }
}

impl Unmatched {
    /// Returns the fallback route of a host, which ranks below all Ingress routes.
    pub(crate) fn fragment(&self, host: &HostKey) -> Option<Resource> {
        let body = Body::Fragment(FragmentBody { actions: vec![self.route.clone()?] });
        let key = OrderKey { rank: vec![0], created: NO_TIME + 1, tie: Default::default() };
        let all = Match {
            path: PathMatch::Prefix("/".to_owned()),
            method: None,
            headers: Vec::new(),
            query: Vec::new(),
            key,
        };
        let mut listeners = [self.ports.http_port, self.ports.https_port].map(ListenerName::tcp).to_vec();
        listeners.sort();
        let claims = Claims { listeners, host: host.domain.clone(), matches: vec![all] };
        let id = default_backend_fragment(&host.fleet, &host.domain);
        Some(Envelope::with_body(id, vec![origin(&host.fleet)], Some(claims), &body))
    }

    /// Returns the resources of an unclaimed host. Only the catch-all has any, and only with a default backend.
    pub(crate) fn unclaimed(&self, host: &HostKey) -> Vec<Resource> {
        if !host.domain.is_any() || self.route.is_none() {
            return Vec::new();
        }
        let tls = HostTls::Terminate { certificates: Vec::new(), fallback: self.handshake, client_auth: None };
        let hosts = host_ids(host, &self.ports).into_iter().zip([None, Some(tls)]).map(|(id, tls)| {
            let body = HostBody { owner: host.fleet.namespace.to_string(), tls };
            Envelope::with_body(id, vec![origin(&host.fleet)], None, &Body::Host(body))
        });
        hosts.chain(self.fragment(host)).collect()
    }

    /// Returns the resources that must be live for unknown hosts to reach the default backend.
    pub(crate) fn ids(&self, fleet: &FleetName) -> Vec<ResourceId> {
        self.unclaimed(&HostKey::any(fleet)).into_iter().map(|resource| resource.id).collect()
    }
}
