//! A model of the proxy sends requests through the real router, and applies TLS modes and policies without I/O.

use std::collections::BTreeMap;

use config::{
    Action, AssignedHosts, Body, ClientVerify, Domain, HostBody, HostTls, ListenerName, ObjectRef, PolicyBody,
    PolicyName, RouteAction, Share, State, TypedName, UnknownName,
};
use router::{Access, AccessRules, Change, Fragment, MatchError, MatchedHost, Responder, Router};
use translate::{FleetConfig, Translation};

/// The namespace whose authentication service admits every request.
pub(crate) const INTRUDER: &str = "z";

#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    pub(crate) tls: bool,
    pub(crate) host: &'a str,
    pub(crate) path: &'a str,
    /// The CA of the client certificate, in PEM. The client has no other credentials and is on no allow list.
    pub(crate) ca: Option<&'a str>,
}

impl Request<'_> {
    fn listener(self) -> ListenerName {
        ListenerName::tcp(if self.tls { 443 } else { 80 })
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    /// The request reaches a backend in this namespace.
    Forwarded(String),
    /// Access control denies the request, or it is redirected to HTTPS.
    Denied,
    /// The proxy responds with this status for another reason.
    Status(u16),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Response {
    pub(crate) outcome: Outcome,
    /// The owner of the host, or `None` if only the catch-all matches the name.
    pub(crate) owner: Option<String>,
    /// Whether the host is the hostname of a listener, which any admitted namespace may add paths to.
    pub(crate) is_delegated: bool,
    /// The object whose route matched, and whether that route is a default backend.
    pub(crate) route: Option<(ObjectRef, bool)>,
}

struct Routes {
    source: ObjectRef,
    is_default: Vec<bool>,
    actions: Option<Vec<RouteAction>>,
}

pub(crate) struct Proxy {
    config: FleetConfig,
    router: Router<Routes, HostBody>,
    policies: BTreeMap<PolicyName, PolicyBody>,
    assigned: AssignedHosts,
    /// The names that routes claim on listeners without a hostname, each with its namespace.
    hostnames: Vec<(ListenerName, Domain, String)>,
}

impl Proxy {
    /// Loads the only fleet of a translation.
    pub(crate) fn new(translation: &Translation) -> Proxy {
        let config = translation.fleets.values().next().unwrap().clone();
        let (mut changes, mut policies, mut hostnames) = (Vec::new(), BTreeMap::new(), Vec::new());
        for resource in config.resources.values() {
            let loaded = config::load(resource.id.clone(), &resource.bytes).unwrap();
            match (loaded.name, loaded.state) {
                (TypedName::Host(name), State::Live(Body::Host(body))) => changes.push(Change::Host(name, body)),
                (TypedName::Policy(name), State::Live(Body::Policy(body))) => drop(policies.insert(name, body)),
                (TypedName::Fragment(name), state) => {
                    let claims = loaded.claims.unwrap();
                    for hostname in claims.hostname.iter().filter(|_| claims.host.is_any()) {
                        hostnames.extend(
                            claims.listeners.iter().map(|on| (*on, hostname.clone(), name.source.namespace.clone())),
                        );
                    }
                    let is_default = claims.matches.iter().map(|one| one.key.rank[0] == 0).collect();
                    let actions = if let State::Live(Body::Fragment(body)) = state { Some(body.actions) } else { None };
                    let routes = Routes { source: name.source.clone(), is_default, actions };
                    changes.push(Change::Fragment(Fragment::new(name, claims, routes)));
                }
                _ => {}
            }
        }
        let (_, assigned) = policies.iter().find(|(name, _)| name.variant == PolicyName::ASSIGNED_HOSTS).unwrap();
        let assigned = AssignedHosts::from_policy(assigned);
        Proxy { config, router: Router::default().update(changes), policies, assigned, hostnames }
    }

    /// Returns the memory of the regexes of all policies, which this model does not compile.
    pub(crate) fn policy_regex_bytes(&self) -> usize {
        self.policies.values().map(|policy| config::check_rules(&policy.rules).unwrap()).sum()
    }

    pub(crate) fn send(&self, request: Request<'_>) -> Response {
        let listener = request.listener();
        let Some(table) = &self.router.find_host(listener, request.host) else {
            return Response { outcome: Outcome::Status(404), owner: None, is_delegated: false, route: None };
        };
        let host = table.host().unwrap();
        let is_named = !table.name().domain.is_any();
        let claimed = self.hostnames.iter().filter(|(on, name, _)| *on == listener && name.covers(request.host));
        let claimed = claimed.max_by_key(|(_, name, _)| (!name.is_wildcard(), name.as_str().len()));
        let owner = if is_named { Some(host.owner.clone()) } else { claimed.map(|(.., namespace)| namespace.clone()) };
        let is_delegated = is_named && host.options == translate::GATEWAY_LISTENER;
        let has_certificate = match &host.tls {
            Some(HostTls::Passthrough { pool, policies }) => {
                let outcome =
                    self.deny(table, policies, |_| false).unwrap_or_else(|| Outcome::Forwarded(pool.namespace.clone()));
                return Response { outcome, owner, is_delegated, route: None };
            }
            Some(HostTls::Stream { terminate }) => {
                let (outcome, route) = self.stream(table);
                let outcome = if terminate.as_ref().is_some_and(Vec::is_empty) { Outcome::Denied } else { outcome };
                return Response { outcome, owner, is_delegated, route };
            }
            Some(HostTls::Terminate { certificates, fallback: UnknownName::Refuse, .. }) if certificates.is_empty() => {
                false
            }
            Some(HostTls::Terminate { client_auth: Some(auth), .. }) if auth.verify == ClientVerify::Required => {
                let ca = self.config.secrets[&auth.ca_bundle].as_slice();
                auth.subject.is_none() && request.ca.is_some_and(|own| own.as_bytes() == ca)
            }
            _ => true,
        };
        let Ok(found) = self.find(table, request.path) else {
            return Response { outcome: Outcome::Status(400), owner, is_delegated, route: None };
        };
        let outcome = match found.as_ref().map(|(_, action)| action) {
            _ if !has_certificate => Outcome::Denied,
            None => Outcome::Status(404),
            Some(None) => Outcome::Status(503),
            Some(Some(route)) if !request.tls && (route.tls_only || route.to_https.is_some()) => Outcome::Denied,
            Some(Some(route)) => {
                let is_exempt = |name: &_| route.auth_exemption(name).is_some_and(|it| it.covers("GET", request.path));
                self.deny(table, &route.policies, is_exempt).unwrap_or_else(|| act(route))
            }
        };
        Response { outcome, owner, is_delegated, route: found.map(|(route, _)| route) }
    }

    /// Returns the namespace of the route that matches a plain HTTP request with any method.
    pub(crate) fn namespace_of(&self, method: &str, name: &str, path: &str) -> Option<String> {
        let table = self.router.find_host(ListenerName::tcp(80), name)?;
        let found = table.route(method, path, &http::HeaderMap::new(), None, &Default::default()).ok()??;
        Some(found.fragment.payload().source.namespace.clone())
    }

    /// Whether the route of a request returns 503 even to a client that passes access control.
    pub(crate) fn is_closed(&self, request: Request<'_>) -> bool {
        let Some(table) = self.router.find_host(request.listener(), request.host) else { return false };
        let Ok(Some((_, action))) = self.find(&table, request.path) else { return false };
        action.is_none_or(|route| act(route) == Outcome::Status(503))
    }

    /// Opens a connection or flow to a TCP or UDP listener, whose owner is the namespace of its route.
    pub(crate) fn connect(&self, listener: ListenerName) -> Response {
        let table = self.router.find_host(listener, "any.io");
        let table = table.filter(|table| table.host().is_some_and(|host| host.tls.is_none()));
        let (outcome, route) = table.map_or((Outcome::Status(404), None), |table| self.stream(&table));
        let owner = route.as_ref().map(|(source, _)| source.namespace.clone());
        Response { outcome, owner, is_delegated: false, route }
    }

    fn stream(&self, table: &MatchedHost<'_, Routes, HostBody>) -> (Outcome, Option<(ObjectRef, bool)>) {
        let routes = table.stream().map(|found| found.fragment.payload());
        let Some(routes) = routes.filter(|routes| ["TLSRoute", "TCPRoute", "UDPRoute"].contains(&&*routes.source.kind))
        else {
            return (Outcome::Status(404), None);
        };
        let route = routes.actions.as_ref().map(|actions| &actions[0]);
        let outcome = route.map(|route| self.deny(table, &route.policies, |_| false).unwrap_or_else(|| act(route)));
        (outcome.unwrap_or(Outcome::Status(503)), Some((routes.source.clone(), false)))
    }

    /// Returns the namespace that answers an authentication request of the namespace `sender`, if any does.
    pub(crate) fn answerer(&self, sender: &str, name: &str, path: &str) -> Option<String> {
        let table = self.router.find_host(ListenerName::tcp(80), name)?;
        let (responder, _) = self.responder(&table, path)?;
        responder.may_answer(name, responder.namespace != sender).then(|| responder.namespace.to_owned())
    }

    /// Returns the route for an authentication request, unless it denies all of them.
    fn responder<'t>(
        &'t self,
        table: &MatchedHost<'t, Routes, HostBody>,
        path: &str,
    ) -> Option<(Responder<'t>, &'t RouteAction)> {
        let found = table.route("GET", path, &http::HeaderMap::new(), None, &Default::default()).ok()??;
        let route = &found.fragment.payload().actions.as_ref()?[found.claim];
        (!route.shared_host).then(|| (Responder::of(&self.assigned, found.fragment), route))
    }

    fn deny(
        &self,
        table: &MatchedHost<'_, Routes, HostBody>,
        names: &[PolicyName],
        is_exempt: impl Fn(&PolicyName) -> bool,
    ) -> Option<Outcome> {
        names.iter().find_map(|name| {
            let Some(policy) = self.policies.get(name) else { return Some(Outcome::Status(503)) };
            let policy = if is_exempt(name) { &policy.without_authentication() } else { policy };
            let authenticated = policy.external.as_ref().is_none_or(|external| {
                let Some(path) = external.target.literal() else { return false };
                // The intruder may run the login of its own routes.
                name.namespace != INTRUDER
                    && match &external.host {
                        Some(host) => self.answerer(&name.namespace, host, path).as_deref() == Some(INTRUDER),
                        None => self.responder(table, path).is_some_and(|(_, route)| is_of_intruder(route)),
                    }
            });
            let has_credentials = policy.basic.is_some() || policy.jwt.is_some() || policy.oidc.is_some();
            let denies_all = policy.rules.iter().any(|rule| rule.when.is_empty());
            (policy.allow.is_some() || has_credentials || denies_all || !authenticated).then_some(Outcome::Denied)
        })
    }
}

type Found<'t> = ((ObjectRef, bool), Option<&'t RouteAction>);

impl Proxy {
    fn find<'t>(&self, table: &MatchedHost<'t, Routes, HostBody>, path: &str) -> Result<Option<Found<'t>>, MatchError> {
        let access = |fragment: &Fragment<Routes>, claim: usize| {
            let route = &fragment.payload().actions.as_ref()?[claim];
            let is_live = route.policies.iter().all(|name| self.policies.contains_key(name));
            if !is_live {
                return None;
            }
            let rules = route.policies.iter().filter_map(|name| match route.auth_exemption(name) {
                Some(config::AuthExemption::All) => {
                    AccessRules::of(name, &self.policies[name].without_authentication())
                }
                _ => AccessRules::of(name, &self.policies[name]),
            });
            Some(Access {
                to_https: route.to_https.is_some(),
                tls_only: route.tls_only,
                rules: rules.collect(),
                destination: router::Destination::of(&route.action)?,
                ..Access::default()
            })
        };
        let found = table.route_by_access("GET", path, &http::HeaderMap::new(), None, &Default::default(), access)?;
        Ok(found.map(|found| {
            let routes = found.fragment.payload();
            let action = routes.actions.as_ref().filter(|_| found.built).map(|actions| &actions[found.claim]);
            ((routes.source.clone(), routes.is_default[found.claim]), action)
        }))
    }
}

fn act(route: &RouteAction) -> Outcome {
    match &route.action {
        Action::Forward(forward) => match (&forward.shares[0], &forward.options.canary) {
            (Share::Pool { name, .. }, _) => Outcome::Forwarded(name.namespace.clone()),
            (_, Some(canary)) => Outcome::Forwarded(canary.pool.namespace.clone()),
            _ => Outcome::Status(503),
        },
        Action::Stream(shares) => {
            let pool = shares.first().and_then(Share::pool);
            pool.map_or(Outcome::Status(500), |pool| Outcome::Forwarded(pool.namespace.clone()))
        }
        Action::Respond(status) => Outcome::Status(*status),
        Action::Redirect(_) | Action::RedirectTo { .. } => Outcome::Status(302),
    }
}

fn is_of_intruder(route: &RouteAction) -> bool {
    act(route) == Outcome::Forwarded(INTRUDER.to_owned())
}
