//! What a fleet does with names and paths that no Ingress has.

use config::{
    Body, Claims, Domain, Envelope, FragmentBody, FragmentName, HostBody, HostTls, Kind, ListenerName, Match,
    ObjectRef, OrderKey, PathMatch, Resource, ResourceId, RouteAction, UnknownName,
};

use crate::cluster::{FleetName, FleetSettings};
use crate::model::{HostKey, host_ids};
use crate::objects::{NO_TIME, ObjectId};

/// The part of a fleet's settings that shows in the resources of its hosts.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Unmatched {
    pub(crate) ports: FleetSettings,
    /// For unknown names, also while an Ingress has the catch-all.
    pub(crate) handshake: UnknownName,
    /// To the default backend.
    pub(crate) route: Option<RouteAction>,
}

fn origin(fleet: &FleetName) -> ObjectRef {
    ObjectId::new("ProxyFleet", fleet.key().clone()).reference()
}

/// The fragment that leads what is left of a host to the default backend of its fleet, if that has one.
pub fn default_backend_fragment(fleet: &FleetName, domain: &Domain) -> ResourceId {
    ResourceId { kind: Kind::Fragment, name: FragmentName { source: origin(fleet), domain: domain.clone() }.to_name() }
}

impl Unmatched {
    /// The last route of a host: it comes after those of all Ingresses.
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

    /// The resources of a host that no Ingress claims. Only the catch-all has any, and only for a default backend.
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

    /// What must be live for unknown hosts to reach the default backend.
    pub(crate) fn ids(&self, fleet: &FleetName) -> Vec<ResourceId> {
        self.unclaimed(&HostKey::any(fleet)).into_iter().map(|resource| resource.id).collect()
    }
}
