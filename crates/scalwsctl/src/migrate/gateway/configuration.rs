//! Loads the translated configuration of the fleet, and lists the routes that Ingresses have on each host.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use config::{
    Action, Body, Domain, HostTls, Kind, ListenerName, ListenerOptions, ObjectRef, PathMatch, PolicyBody, PolicyName,
    PoolBody, PoolName, RouteAction, State, TypedName,
};
use router::AccessRules;
use translate::{FleetName, GATEWAY_LISTENER, NamespacedName, ObjectKind, Translation};

use crate::explain::{Resources, Router};
use crate::migrate::plan::FLEET;

/// The resources of the fleet and their routing table.
pub(super) struct Configuration {
    pub(super) resources: Resources,
    pub(super) router: Router,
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
    (object.kind == ObjectKind::Ingress).then(|| NamespacedName::new(&object.namespace, &object.name))
}

impl Configuration {
    pub(super) fn of(translation: &Translation) -> Result<Configuration> {
        let resources = match translation.fleets.get(&FleetName::new(FLEET.0, FLEET.1)) {
            Some(fleet) => Resources::of_fleet(fleet)?,
            None => Resources::new(BTreeMap::new()),
        };
        Ok(Configuration { router: resources.router(|_| true), resources })
    }

    pub(super) fn policy(&self, name: &PolicyName) -> Option<&PolicyBody> {
        self.resources.policy(name)
    }

    /// Returns whether a policy comes from an object of this kind.
    pub(super) fn is_policy_of(&self, name: &PolicyName, kind: ObjectKind) -> bool {
        self.resources.get(Kind::Policy, name).0.iter().any(|origin| origin.kind == kind)
    }

    /// Returns whether a policy other than the fleet's can deny a request.
    pub(super) fn restricts(&self, policies: &[PolicyName]) -> bool {
        let mut own = policies.iter().filter(|name| !self.is_policy_of(name, ObjectKind::ProxyFleet));
        own.any(|name| self.policy(name).is_none_or(|body| AccessRules::of(name, body).is_some()))
    }

    pub(super) fn pool(&self, name: &PoolName) -> Option<&PoolBody> {
        let (_, Ok(Body::Pool(body))) = self.resources.get(Kind::Pool, name) else { return None };
        Some(body)
    }

    /// Returns the options of the listener on a TCP port.
    pub(super) fn listener(&self, port: u16) -> Option<&ListenerOptions> {
        let name = ListenerName::tcp(port).to_name();
        let (_, Ok(Body::Listener(body))) = self.resources.get(Kind::Listener, name) else { return None };
        Some(&body.options)
    }

    /// Returns the hosts other than the listeners of Gateways.
    pub(super) fn hosts(&self) -> BTreeMap<Domain, Host<'_>> {
        let mut hosts: BTreeMap<Domain, Host<'_>> = BTreeMap::new();
        let mut routes = Vec::new();
        for loaded in self.resources.all() {
            match (&loaded.name, &loaded.state, &loaded.claims) {
                (TypedName::Host(name), State::Live(Body::Host(body)), _) if body.options != GATEWAY_LISTENER => {
                    let host = hosts.entry(name.domain.clone()).or_default();
                    host.owner = body.owner.as_str();
                    host.tls = body.tls.as_ref().or(host.tls);
                }
                (TypedName::Fragment(name), _, Some(claims)) => {
                    let Some(ingress) = ingress_of(&name.source) else { continue };
                    hosts
                        .entry(claims.host.clone())
                        .or_default()
                        .ingresses
                        .extend(loaded.origin.iter().filter_map(ingress_of));
                    for (index, one) in claims.matches.iter().enumerate() {
                        let action = self.resources.route(&loaded.id.name, index);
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
            let host = hosts.entry(domain.clone()).or_default();
            host.is_protected |= route.action.is_none_or(|route| {
                route.tls_only || matches!(route.action, Action::Respond(_)) || self.restricts(&route.policies)
            });
            host.routes.push(route);
        }
        hosts
    }
}
