//! Loads the translated configuration of the fleet, and lists the routes that Ingresses have on each host.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use config::{
    Action, Body, Domain, HostTls, Kind, ListenerName, ListenerOptions, Loaded, Name, ObjectRef, PathMatch, PolicyBody,
    PolicyName, PoolBody, PoolName, ResourceId, RouteAction, State, TypedName,
};
use router::{AccessRules, Change, Fragment, Router};
use translate::{FleetName, NamespacedName, Translation};

use crate::migrate::plan::FLEET;

/// The resources of the fleet and their routing table.
pub(super) struct Configuration {
    resources: BTreeMap<ResourceId, Loaded>,
    pub(super) router: Router<(), ()>,
}

/// A name that Ingresses or the fleet claim.
#[derive(Default)]
pub(super) struct Host<'a> {
    /// The owning namespace.
    pub(super) owner: &'a str,
    pub(super) tls: Option<&'a HostTls>,
    /// The routes of Ingresses, in order of precedence.
    pub(super) routes: Vec<Route<'a>>,
    /// The Ingresses with routes or canaries on the host.
    pub(super) ingresses: BTreeSet<NamespacedName>,
    /// Whether a route is rejected or has access control other than the fleet's.
    pub(super) is_protected: bool,
}

/// One match of an Ingress.
pub(super) struct Route<'a> {
    pub(super) ingress: NamespacedName,
    pub(super) path: &'a PathMatch,
    /// `None` if the Ingress is rejected.
    pub(super) action: Option<&'a RouteAction>,
}

/// Returns the name of the object if it is an Ingress.
pub(super) fn ingress_of(object: &ObjectRef) -> Option<NamespacedName> {
    (object.kind == "Ingress").then(|| NamespacedName::new(&object.namespace, &object.name))
}

impl Configuration {
    pub(super) fn of(translation: &Translation) -> Result<Configuration> {
        let fleet = translation.fleets.get(&FleetName::new(FLEET.0, FLEET.1));
        let mut resources = BTreeMap::new();
        for (id, resource) in fleet.iter().flat_map(|fleet| &fleet.resources) {
            resources.insert(id.clone(), config::load(id.clone(), &resource.bytes)?);
        }
        let changes = resources.values().filter_map(|loaded| match (&loaded.name, &loaded.claims) {
            (TypedName::Host(host), _) => Some(Change::Host(host.clone(), ())),
            (_, Some(claims)) => Some(Change::Fragment(Fragment::new(loaded.id.name.clone(), claims.clone(), ()))),
            _ => None,
        });
        let router = Router::default().update(changes);
        Ok(Configuration { resources, router })
    }

    /// Returns the body of a resource if it is live.
    pub(super) fn body(&self, kind: Kind, name: Name) -> Option<&Body> {
        match &self.resources.get(&ResourceId { kind, name })?.state {
            State::Live(body) => Some(body),
            _ => None,
        }
    }

    /// Returns the action for a match of a live fragment.
    pub(super) fn action(&self, fragment: &Name, index: usize) -> Option<&RouteAction> {
        let Body::Fragment(body) = self.body(Kind::Fragment, fragment.clone())? else { return None };
        body.actions.get(index)
    }

    pub(super) fn policy(&self, name: &PolicyName) -> Option<&PolicyBody> {
        let Body::Policy(body) = self.body(Kind::Policy, name.to_name())? else { return None };
        Some(body)
    }

    /// Returns whether a policy comes from an object of this kind.
    pub(super) fn is_policy_of(&self, name: &PolicyName, kind: &str) -> bool {
        let loaded = self.resources.get(&ResourceId { kind: Kind::Policy, name: name.to_name() });
        loaded.is_some_and(|loaded| loaded.origin.iter().any(|origin| origin.kind == kind))
    }

    /// Returns whether a policy other than the fleet's can deny a request.
    pub(super) fn restricts(&self, policies: &[PolicyName]) -> bool {
        let mut own = policies.iter().filter(|name| !self.is_policy_of(name, "ProxyFleet"));
        own.any(|name| self.policy(name).is_none_or(|body| AccessRules::of(name, body).is_some()))
    }

    pub(super) fn pool(&self, name: &PoolName) -> Option<&PoolBody> {
        let Body::Pool(body) = self.body(Kind::Pool, name.to_name())? else { return None };
        Some(body)
    }

    /// Returns the options of the listener on a TCP port.
    pub(super) fn listener(&self, port: u16) -> Option<&ListenerOptions> {
        let Body::Listener(body) = self.body(Kind::Listener, ListenerName::tcp(port).to_name())? else { return None };
        Some(&body.options)
    }

    /// Returns the hosts other than the listeners of Gateways.
    pub(super) fn hosts(&self) -> BTreeMap<&Domain, Host<'_>> {
        let mut hosts: BTreeMap<&Domain, Host<'_>> = BTreeMap::new();
        let mut routes = Vec::new();
        for loaded in self.resources.values() {
            match (&loaded.name, &loaded.state, &loaded.claims) {
                (TypedName::Host(name), State::Live(Body::Host(body)), _) if !body.gateway_listener => {
                    let host = hosts.entry(&name.domain).or_default();
                    (host.owner, host.tls) = (body.owner.as_str(), body.tls.as_ref().or(host.tls));
                }
                (TypedName::Fragment(name), _, Some(claims)) => {
                    let Some(ingress) = ingress_of(&name.source) else { continue };
                    hosts
                        .entry(&claims.host)
                        .or_default()
                        .ingresses
                        .extend(loaded.origin.iter().filter_map(ingress_of));
                    for (index, one) in claims.matches.iter().enumerate() {
                        let action = self.action(&loaded.id.name, index);
                        routes.push((
                            &one.key,
                            &claims.host,
                            Route { ingress: ingress.clone(), path: &one.path, action },
                        ));
                    }
                }
                _ => {}
            }
        }
        routes.sort_by_key(|(key, ..)| *key);
        for (_, domain, route) in routes {
            let host = hosts.entry(domain).or_default();
            host.is_protected |= route.action.is_none_or(|route| {
                route.tls_only || matches!(route.action, Action::Respond(_)) || self.restricts(&route.policies)
            });
            host.routes.push(route);
        }
        hosts
    }
}
