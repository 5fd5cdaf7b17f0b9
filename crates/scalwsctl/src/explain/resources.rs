//! Loads a fleet's resources from a translation or a controller, as a proxy would.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use config::{
    AssignedHosts, Body, Domain, HostBody, Kind, ListenerProtocol, Loaded, MemberSource, Name, ObjectRef, PolicyBody,
    PolicyName, ResourceId, RouteAction, State, TypedName,
};
use router::{Access, Change, Fragment, RouteChecks};
use status::Excerpt;
use translate::FleetConfig;

/// A routing table. A host has its body if it is live.
pub(crate) type Router = router::Router<(), Option<HostBody>>;

/// A host of a [`Router`].
pub(crate) type MatchedHost<'t> = router::MatchedHost<'t, (), Option<HostBody>>;

/// The loaded resources and member sets of one fleet.
#[derive(Debug)]
pub struct Resources {
    loaded: BTreeMap<ResourceId, Loaded>,
    members: BTreeMap<String, Vec<String>>,
    /// The policies that have been compiled so far. `None` is one that is not live.
    policies: Mutex<BTreeMap<Name, Option<Arc<router::Policy<()>>>>>,
    /// The HTTP and HTTPS ports that a URL without a port stands for.
    pub default_ports: (u16, u16),
}

impl Resources {
    pub(crate) fn new(members: BTreeMap<String, Vec<String>>) -> Resources {
        Resources { loaded: BTreeMap::new(), members, policies: Mutex::default(), default_ports: (80, 443) }
    }

    /// Loads all resources of a fleet.
    ///
    /// # Errors
    /// Fails if an envelope is invalid, which indicates a bug in `translate`.
    pub fn of_fleet(fleet: &FleetConfig) -> anyhow::Result<Resources> {
        let members =
            fleet.members.iter().map(|(set, all)| (set.to_string(), all.iter().map(ToString::to_string).collect()));
        let mut resources = Resources::new(members.collect());
        for (id, resource) in &fleet.resources {
            resources.loaded.insert(id.clone(), config::load(id.clone(), &resource.bytes)?);
        }
        Ok(resources)
    }

    /// Loads the resources that a controller returned for one host name.
    ///
    /// # Errors
    /// Fails if this release cannot load one of them.
    pub fn of_excerpt(excerpt: &Excerpt) -> anyhow::Result<Resources> {
        let mut resources = Resources::new(excerpt.members.clone());
        for (id, envelope) in &excerpt.resources {
            let loaded = id.split_once('/').and_then(|(kind, name)| {
                let id = ResourceId { kind: kind.parse().ok()?, name: Name::from_wire(name) };
                config::load(id, envelope.as_bytes()).ok().filter(|it| !matches!(it.state, State::NotLive { .. }))
            });
            let Some(loaded) = loaded else {
                anyhow::bail!("failed to load {id}; use the scalwsctl of the controller's release")
            };
            resources.loaded.insert(loaded.id.clone(), loaded);
        }
        Ok(resources)
    }

    /// Returns whether a host other than the catch-all, or the hostname of a route, matches the lowercase `name`.
    pub fn has_host(&self, name: &str) -> bool {
        let covers = |domain: &Domain| !domain.is_any() && domain.covers(name);
        self.all().any(|loaded| match (&loaded.name, &loaded.claims) {
            (TypedName::Host(host), _) => covers(&host.domain),
            (_, claims) => claims.iter().flat_map(|claims| &claims.hostname).any(covers),
        })
    }

    /// Returns whether `port` belongs only to listeners of the other scheme.
    pub fn has_other_scheme(&self, port: u16, tls: bool) -> bool {
        let has = |https| {
            self.all().any(|loaded| match (&loaded.name, &loaded.state) {
                (TypedName::Listener(name), State::Live(Body::Listener(body))) => {
                    let has_port = name.port == port || body.options.public_port == Some(port);
                    has_port && body.protocol != ListenerProtocol::Raw && body.is_https() == https
                }
                _ => false,
            })
        };
        has(!tls) && !has(tls)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Loaded> {
        self.loaded.values()
    }

    /// Returns a resource's origins, and its body or the reason it has none.
    pub(crate) fn get(&self, kind: Kind, name: impl Into<Name>) -> (&[ObjectRef], Result<&Body, &str>) {
        let Some(loaded) = self.loaded.get(&ResourceId { kind, name: name.into() }) else {
            return (&[], Err("not found"));
        };
        let body = match &loaded.state {
            State::Live(body) => Ok(body),
            State::NotLive { message, .. } => Err(message.as_str()),
            State::Disabled(disabled) => Err(disabled.message.as_str()),
        };
        (&loaded.origin, body)
    }

    pub(super) fn endpoints(&self, source: &MemberSource) -> Vec<String> {
        match source {
            MemberSource::Set(set) => self.members.get(&set.to_string()).cloned().unwrap_or_default(),
            MemberSource::Dns { host, port } => vec![format!("{host}:{port}")],
        }
    }

    /// Returns the route of a match if its fragment is live.
    pub(crate) fn route(&self, fragment: &Name, claim: usize) -> Option<&RouteAction> {
        let (_, Ok(Body::Fragment(body))) = self.get(Kind::Fragment, fragment.clone()) else { return None };
        body.actions.get(claim)
    }

    /// Returns a policy if it is live.
    pub(crate) fn policy(&self, name: &PolicyName) -> Option<&PolicyBody> {
        let (_, Ok(Body::Policy(body))) = self.get(Kind::Policy, name) else { return None };
        Some(body)
    }

    pub(super) fn assigned_hosts(&self) -> Option<AssignedHosts> {
        self.all().find_map(|loaded| match (&loaded.name, &loaded.state) {
            (TypedName::Policy(name), State::Live(Body::Policy(body)))
                if name.variant == PolicyName::ASSIGNED_HOSTS =>
            {
                Some(AssignedHosts::from_policy(body))
            }
            _ => None,
        })
    }

    /// Compiles the checks of a route. Its policies have the same indexes as `route.policies`.
    pub(crate) fn checks(&self, route: &RouteAction) -> RouteChecks<()> {
        let mut policies = self.policies.lock().unwrap_or_else(PoisonError::into_inner);
        let compile = |name: &PolicyName| router::Policy::new(name, self.policy(name)?, ()).ok().map(Arc::new);
        RouteChecks::new(route, |name| policies.entry(name.to_name()).or_insert_with(|| compile(name)).clone())
    }

    /// Returns what the route of a match requires of a request, or `None` if it serves none.
    pub(crate) fn access(&self, fragment: &Fragment<()>, claim: usize) -> Option<Access> {
        self.checks(self.route(fragment.name(), claim)?).access()
    }

    /// Builds a router for only the domains that are `wanted`, to avoid compiling unrelated regexes.
    pub(crate) fn router(&self, wanted: impl Fn(&Domain) -> bool) -> Router {
        Router::default().update(self.all().filter_map(|loaded| match (&loaded.name, &loaded.claims) {
            (TypedName::Host(host), _) if wanted(&host.domain) => {
                let body = if let State::Live(Body::Host(body)) = &loaded.state { Some(body.clone()) } else { None };
                Some(Change::Host(host.clone(), body))
            }
            (_, Some(claims)) if wanted(&claims.host) => {
                Some(Change::Fragment(Fragment::new(loaded.id.name.clone(), claims.clone(), ())))
            }
            _ => None,
        }))
    }

    /// Returns the claims of a fragment.
    pub(super) fn claims(&self, fragment: &Name) -> Option<&config::Claims> {
        self.loaded.get(&ResourceId { kind: Kind::Fragment, name: fragment.clone() })?.claims.as_ref()
    }
}
