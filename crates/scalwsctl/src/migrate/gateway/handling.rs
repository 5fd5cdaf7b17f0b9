//! Determines how a configuration handles a request, in a form that does not depend on the API it was written in.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;

use config::{
    Action, BackendTls, Body, ExternalAuth, ForwardAction, FragmentName, HostTls, Kind, ListenerName, ObjectRef,
    PolicyBody, PolicyName, PoolName, RouteAction, Share, UpstreamProtocol,
};
use http::HeaderMap;
use router::{Access, AccessRules, CanaryDecision, CanaryRule, Fragment, MatchedHost, RequestInfo};

use super::configuration::Configuration;

/// A GET request.
pub(super) struct Request {
    pub(super) https: bool,
    pub(super) host: String,
    /// The path and query.
    pub(super) target: String,
    pub(super) headers: HeaderMap,
}

/// How a request is handled. Access control is listed rather than evaluated, so the result holds for every client.
#[derive(Default, PartialEq)]
pub(super) struct Handling {
    /// The object whose route matches.
    pub(super) source: Option<ObjectRef>,
    /// The policies that can deny the request.
    pub(super) access: Vec<PolicyBody>,
    /// The protocol and TLS settings for each backend.
    pub(super) connections: BTreeMap<String, (UpstreamProtocol, Option<BackendTls>)>,
    /// The result if every policy admits the request.
    pub(super) outcome: Outcome,
}

#[derive(Default, PartialEq)]
pub(super) enum Outcome {
    #[default]
    NoRoute,
    Closed,
    Status(u16),
    ToHttps(u16),
    Redirect(u16, String),
    /// The shares are in millionths.
    Forward {
        shares: BTreeMap<String, u64>,
        host: String,
        target: String,
    },
    Passthrough(String),
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", if self.https { "https" } else { "http" }, self.host, self.target)?;
        self.headers.keys().try_for_each(|name| write!(f, " with the header {name}"))
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::NoRoute => write!(f, "404"),
            Outcome::Closed => write!(f, "a closed connection"),
            Outcome::Status(status) => write!(f, "{status}"),
            Outcome::ToHttps(_) => write!(f, "a redirect to HTTPS"),
            // The location may contain a credential.
            Outcome::Redirect(status, _) => write!(f, "a {status} redirect"),
            Outcome::Forward { shares, host, target } => {
                write!(f, "{host}{target} from {}", Vec::from_iter(shares.keys().cloned()).join(" or "))
            }
            Outcome::Passthrough(backend) => write!(f, "a connection to {backend}"),
        }
    }
}

/// Follows the steps of the proxy for a request that comes directly from the client.
pub(super) fn handle(configuration: &Configuration, request: &Request) -> Handling {
    let mut handler = Handler { configuration, request, handling: Handling::default() };
    let outcome = handler.host().unwrap_or_else(|outcome| outcome);
    Handling { outcome, ..handler.handling }
}

struct Handler<'a> {
    configuration: &'a Configuration,
    request: &'a Request,
    handling: Handling,
}

fn backend(pool: &PoolName) -> String {
    format!("{}/{}:{}", pool.namespace, pool.service, pool.port)
}

impl Handler<'_> {
    /// Both variants of the result are final outcomes; `Err` only ends the steps early.
    fn host(&mut self) -> Result<Outcome, Outcome> {
        let (configuration, request) = (self.configuration, self.request);
        let listener = ListenerName::tcp(if request.https { 443 } else { 80 });
        let table = configuration.router.find_host(listener, &request.host).ok_or(Outcome::NoRoute)?;
        let Some(Body::Host(host)) = configuration.body(Kind::Host, table.name().to_name()) else {
            return Err(Outcome::Status(503));
        };
        match &host.tls {
            Some(HostTls::Passthrough { pool, policies }) => {
                self.policies(policies, None)?;
                Ok(Outcome::Passthrough(backend(pool)))
            }
            Some(HostTls::Stream { .. }) => {
                let found = table.stream().ok_or(Outcome::Closed)?;
                let route = configuration.action(found.fragment.name(), found.claim).ok_or(Outcome::Closed)?;
                self.policies(&route.policies, None)?;
                let Action::Stream(shares) = &route.action else { return Err(Outcome::Closed) };
                let [Share::Pool { name, .. }] = &shares[..] else { return Err(Outcome::Closed) };
                Ok(Outcome::Passthrough(backend(name)))
            }
            Some(HostTls::Terminate { certificates, .. }) if certificates.is_empty() && host.gateway_listener => {
                Err(Outcome::Closed)
            }
            _ => self.route(&table),
        }
    }

    fn route(&mut self, table: &MatchedHost<'_, (), ()>) -> Result<Outcome, Outcome> {
        let (configuration, Request { https, host, target, headers }) = (self.configuration, self.request);
        let (written, query) = target.split_once('?').map_or((&target[..], None), |(path, query)| (path, Some(query)));
        let path = router::normalize(written).map_err(|_| Outcome::Status(400))?;
        let access = |fragment: &Fragment<()>, claim| {
            let route = configuration.action(fragment.name(), claim)?;
            let rules = route.policies.iter().filter_map(|name| AccessRules::of(name, configuration.policy(name)?));
            let access =
                Access { to_https: route.to_https.is_some(), tls_only: route.tls_only, rules: rules.collect() };
            (!matches!(route.action, Action::Respond(_))).then_some(access)
        };
        let budget = &router::MatchBudget::default();
        let found =
            table.route_by_access("GET", &path, headers, query, budget, access).map_err(|_| Outcome::Status(400))?;
        let found = found.ok_or(Outcome::NoRoute)?;
        self.handling.source = FragmentName::from_name(found.fragment.name()).ok().map(|name| name.source);
        let route = configuration.action(found.fragment.name(), found.claim).filter(|_| found.built);
        let info = RequestInfo {
            client: Ipv4Addr::LOCALHOST.into(),
            https: *https,
            method: "GET",
            host,
            authority: host,
            target,
            path: &path,
            headers,
            captures: found.captures.as_ref(),
            budget,
        };
        self.action(route.ok_or(Outcome::Status(503))?, &info, found.covered)
    }

    fn action(&mut self, route: &RouteAction, info: &RequestInfo<'_>, covered: usize) -> Result<Outcome, Outcome> {
        // The policies are recorded first, because they apply to the request that follows the redirect.
        let admitted = self.policies(&route.policies, Some(info));
        if let Some(redirect) = route.to_https.as_ref().filter(|_| !info.https) {
            return Ok(Outcome::ToHttps(redirect.status));
        }
        admitted?;
        Ok(match &route.action {
            _ if route.tls_only && !info.https => Outcome::Status(403),
            Action::Forward(forward) => self.forward(forward, info, covered)?,
            // The conversion uses the `RequestRedirect` filter for nothing else.
            Action::Redirect(redirect) => Outcome::ToHttps(redirect.status),
            Action::RedirectTo { status, url } => Outcome::Redirect(*status, info.url(url)),
            Action::Respond(status) => Outcome::Status(*status),
            Action::Stream(_) => Outcome::Status(421),
        })
    }

    /// Records the policies up to one that responds to every request.
    fn policies(&mut self, names: &[PolicyName], info: Option<&RequestInfo<'_>>) -> Result<(), Outcome> {
        for name in names {
            let body = self.configuration.policy(name).ok_or(Outcome::Status(503))?;
            if let Some(rule) = body.rules.first().filter(|rule| rule.when.is_empty()) {
                let location = rule.location.as_ref().zip(info).map(|(url, info)| info.url(url));
                return Err(location.map_or(Outcome::Status(rule.status), |url| Outcome::Redirect(rule.status, url)));
            }
            if AccessRules::of(name, body).is_some() {
                // An annotation and a RoutePolicy store the same subrequest headers in different fields.
                let external = body.external.clone();
                self.handling.access.push(PolicyBody {
                    external: external.map(|auth| ExternalAuth {
                        request_headers: Vec::new(),
                        secret_headers: None,
                        ..auth
                    }),
                    cors: None,
                    request_headers: None,
                    response_headers: Vec::new(),
                    ..body.clone()
                });
            }
        }
        Ok(())
    }

    fn forward(&mut self, forward: &ForwardAction, info: &RequestInfo<'_>, covered: usize) -> Result<Outcome, Outcome> {
        let options = &forward.options;
        let target = router::upstream_target(forward.path.as_ref(), options.query.as_ref(), info, covered);
        let target = target.map_err(|_| Outcome::Status(400))?.unwrap_or_else(|| info.target.to_owned());
        let mut weights = Vec::new();
        for share in &forward.shares {
            match share {
                Share::Pool { name, weight } => weights.push((name, *weight)),
                Share::Status { status, .. } => return Err(Outcome::Status(*status)),
            }
        }
        if let Some(canary) = &options.canary {
            let rule = CanaryRule::new(&canary.rule).map_err(|_| Outcome::Status(503))?;
            let (weight, total) = match rule.decide(info).map_err(|_| Outcome::Status(400))? {
                CanaryDecision::Main => (0, 1),
                CanaryDecision::Canary => (1, 1),
                CanaryDecision::Weighted { weight, total } => (weight, total),
            };
            weights.iter_mut().for_each(|(_, main)| *main = total.saturating_sub(weight));
            weights.push((&canary.pool, weight));
        }
        let total: u64 = weights.iter().map(|(_, weight)| u64::from(*weight)).sum();
        let mut shares = BTreeMap::new();
        for (name, weight) in weights.into_iter().filter(|(_, weight)| *weight > 0) {
            let pool = self.configuration.pool(name).ok_or(Outcome::Status(503))?;
            self.handling.connections.insert(backend(name), (pool.protocol, pool.tls.clone()));
            shares.insert(backend(name), u64::from(weight) * 1_000_000 / total);
        }
        Ok(Outcome::Forward { shares, host: forward.host.clone().unwrap_or_else(|| info.host.to_owned()), target })
    }
}
