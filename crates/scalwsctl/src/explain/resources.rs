//! Loads a fleet's resources from a translation or a controller, as a proxy would.

use std::collections::BTreeMap;

use config::{
    Body, Claims, Domain, Kind, ListenerProtocol, Loaded, MemberSource, Name, ObjectRef, ResourceId, State, TypedName,
};
use router::{Change, Fragment, Router};
use status::Excerpt;
use translate::FleetConfig;

/// The loaded resources and member sets of one fleet.
#[derive(Debug)]
pub struct Resources {
    loaded: BTreeMap<ResourceId, Loaded>,
    members: BTreeMap<String, Vec<String>>,
    /// The HTTP and HTTPS ports that a URL without a port stands for.
    pub default_ports: (u16, u16),
}

impl Resources {
    /// Loads all resources of a fleet.
    ///
    /// # Errors
    /// Fails if an envelope is invalid, which indicates a bug in `translate`.
    pub fn of_fleet(fleet: &FleetConfig) -> anyhow::Result<Resources> {
        let members =
            fleet.members.iter().map(|(set, all)| (set.to_string(), all.iter().map(ToString::to_string).collect()));
        let mut resources = Resources { loaded: BTreeMap::new(), members: members.collect(), default_ports: (80, 443) };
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
        let mut resources =
            Resources { loaded: BTreeMap::new(), members: excerpt.members.clone(), default_ports: (80, 443) };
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
        let has = |protocol| {
            self.all().any(|loaded| match (&loaded.name, &loaded.state) {
                (TypedName::Listener(name), State::Live(Body::Listener(body))) => {
                    body.protocol == protocol && (name.port == port || body.options.public_port == Some(port))
                }
                _ => false,
            })
        };
        (has(ListenerProtocol::Tls), has(ListenerProtocol::Http)) == (!tls, tls)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Loaded> {
        self.loaded.values()
    }

    /// Returns a resource's origins, and its body or the reason it has none.
    pub(super) fn get(&self, kind: Kind, name: impl Into<Name>) -> (&[ObjectRef], Result<&Body, &str>) {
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

    /// Builds a router for only the domains that match `name`, to avoid compiling unrelated regexes.
    pub(super) fn router(&self, name: &str) -> Router<&Claims, ()> {
        Router::default().update(self.all().filter_map(|loaded| match (&loaded.name, &loaded.claims) {
            (TypedName::Host(host), _) if host.domain.covers(name) => Some(Change::Host(host.clone(), ())),
            (_, Some(claims)) if claims.host.covers(name) => {
                Some(Change::Fragment(Fragment::new(loaded.id.name.clone(), claims.clone(), claims)))
            }
            _ => None,
        }))
    }
}
