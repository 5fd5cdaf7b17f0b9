//! Determines how a configuration handles a request, in a form that does not depend on the API it was written in.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;

use config::{
    Action, BackendTls, ExternalAuth, ForwardAction, FragmentName, HostBody, HostTls, ListenerName, ObjectRef,
    PolicyBody, PolicyName, PoolName, RouteAction, Share, UpstreamProtocol,
};
use http::HeaderMap;
use router::{
    Access, AccessRules, CanaryDecision, CanaryRule, Check, CheckedRequest, EarlyResponse, Fragment, IncomingRequest,
    MatchedRoute, RequestInfo,
};
use translate::GATEWAY_LISTENER;

use super::configuration::Configuration;
use crate::explain::MatchedHost;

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

/// Runs the checks of the proxy for a request that comes directly from the client.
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

fn always_responds(policy: &PolicyBody) -> bool {
    policy.rules.first().is_some_and(|rule| rule.when.is_empty())
}

fn backend(pool: &PoolName) -> String {
    format!("{}/{}:{}", pool.namespace, pool.service, pool.port)
}

impl From<EarlyResponse> for Outcome {
    fn from(early: EarlyResponse) -> Outcome {
        let status = early.status().as_u16();
        match early {
            EarlyResponse::HealthCheck | EarlyResponse::NoHost | EarlyResponse::NoRoute => Outcome::NoRoute,
            EarlyResponse::NoHttps => Outcome::Closed,
            EarlyResponse::ToHttps { .. } => Outcome::ToHttps(status),
            _ => early.location().map_or(Outcome::Status(status), |url| Outcome::Redirect(status, url.to_owned())),
        }
    }
}

/// No challenge is open, and the client has a valid certificate.
impl router::Environment<(), Option<HostBody>> for Handler<'_> {
    type Response = Outcome;

    fn acme_challenge(&mut self) -> Result<(), Outcome> {
        Ok(())
    }

    fn client_certificate(&mut self, _: &MatchedHost<'_>) -> Result<(), Outcome> {
        Ok(())
    }

    fn access(&self, fragment: &Fragment<()>, claim: usize) -> Option<Access> {
        self.configuration.resources.access(fragment, claim)
    }
}

impl Handler<'_> {
    /// Both variants of the result are final outcomes; `Err` only ends the steps early.
    fn host(&mut self) -> Result<Outcome, Outcome> {
        let configuration = self.configuration;
        let request = self.request;
        let listener = ListenerName::tcp(if request.https { 443 } else { 80 });
        let table = configuration.router.find_host(listener, &request.host).ok_or(Outcome::NoRoute)?;
        let Some(host) = table.host().and_then(|host| host.as_ref().as_ref()) else { return self.route(&table) };
        match &host.tls {
            Some(HostTls::Passthrough { pool, policies }) => {
                self.stream_policies(policies)?;
                Ok(Outcome::Passthrough(backend(pool)))
            }
            Some(HostTls::Stream { .. }) => {
                let found = table.stream().ok_or(Outcome::Closed)?;
                let route = configuration.resources.route(found.fragment.name(), found.claim).ok_or(Outcome::Closed)?;
                self.stream_policies(&route.policies)?;
                let Action::Stream(shares) = &route.action else { return Err(Outcome::Closed) };
                let [Share::Pool { name, .. }] = &shares[..] else { return Err(Outcome::Closed) };
                Ok(Outcome::Passthrough(backend(name)))
            }
            Some(HostTls::Terminate { certificates, .. })
                if certificates.is_empty() && host.options == GATEWAY_LISTENER =>
            {
                Err(Outcome::Closed)
            }
            _ => self.route(&table),
        }
    }

    fn route(&mut self, table: &MatchedHost<'_>) -> Result<Outcome, Outcome> {
        let resources = &self.configuration.resources;
        let Request { https, host, target, headers } = self.request;
        let (path, query) = target.split_once('?').map_or((&target[..], None), |(path, query)| (path, Some(query)));
        let budget = &router::MatchBudget::default();
        let incoming = IncomingRequest {
            method: "GET",
            name: host,
            path,
            query,
            headers,
            tls: *https,
            has_sni: true,
            host: Some(table),
            sni_host: Some(table),
            budget,
        };
        let MatchedRoute { found, path, .. } = router::find_route(&incoming, self)?;
        self.handling.source = FragmentName::from_name(found.fragment.name()).ok().map(|name| name.source);
        let route = match resources.route(found.fragment.name(), found.claim) {
            Some(route) if found.built => route,
            _ => return Err(EarlyResponse::RouteNotLive.into()),
        };
        let info = RequestInfo {
            client: Ipv4Addr::LOCALHOST.into(),
            https: *https,
            method: "GET",
            host,
            authority: host,
            target,
            path: &path,
            headers,
            certificate: &[],
            captures: found.captures.as_ref(),
            budget,
        };
        self.admit(route, &info)?;
        self.action(route, &info, found.covered)
    }

    /// Runs the checks whose result is the same for every client, and records the others.
    fn admit(&mut self, route: &RouteAction, info: &RequestInfo<'_>) -> Result<(), Outcome> {
        let configuration = self.configuration;
        let checks = configuration.resources.checks(route);
        let request = CheckedRequest {
            info,
            tls: info.https,
            subrequests: &[],
            responder: None,
            blocked: &router::Networks::default(),
            body_length: None,
        };
        // A redirect to HTTPS does not end the loop, because the policies apply to the request that follows it.
        let mut result = Ok(None);
        for check in checks.order() {
            match check {
                Check::Route => result = checks.run(check, &request),
                Check::Rules(at) if configuration.policy(&route.policies[at]).is_some_and(always_responds) => {
                    result = result.and_then(|_| checks.run(check, &request));
                    break;
                }
                Check::Access(at) => {
                    let name = &route.policies[at];
                    let Some(body) = configuration.policy(name) else { continue };
                    if checks.authenticates(at, info) {
                        self.record_access(name, body);
                    } else {
                        self.record_access(name, &body.without_authentication());
                    }
                }
                Check::DenyList(_)
                | Check::Limits(_)
                | Check::LimitsAfterAccess(_)
                | Check::Preflight
                | Check::DeferredRules(_)
                | Check::Rules(_) => {}
            }
        }
        result.map(drop).map_err(Outcome::from)
    }

    fn action(&mut self, route: &RouteAction, info: &RequestInfo<'_>, covered: usize) -> Result<Outcome, Outcome> {
        Ok(match &route.action {
            Action::Forward(forward) => self.forward(forward, info, covered)?,
            // The conversion uses the `RequestRedirect` filter for nothing else.
            Action::Redirect(redirect) => Outcome::ToHttps(redirect.status),
            Action::RedirectTo { status, url } => Outcome::Redirect(*status, info.url(url)),
            Action::Respond(status) => Outcome::Status(*status),
            Action::Stream(_) => Outcome::Status(421),
        })
    }

    fn stream_policies(&mut self, names: &[PolicyName]) -> Result<(), Outcome> {
        for name in names {
            let body = self.configuration.policy(name).ok_or(EarlyResponse::PolicyNotLive)?;
            self.record_access(name, body);
        }
        Ok(())
    }

    /// Records a policy if it can deny the request.
    fn record_access(&mut self, name: &PolicyName, body: &PolicyBody) {
        let Some(rules) = AccessRules::of(name, body) else { return };
        let mut body = rules.body().clone();
        // An annotation and a RoutePolicy store the same subrequest headers in different fields. The loss of
        // the cache is reported with its annotations.
        body.external = body.external.map(|auth| ExternalAuth {
            request_headers: Vec::new(),
            secret_headers: None,
            cache: None,
            ..auth
        });
        self.handling.access.push(body);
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
            for (_, main) in weights.iter_mut() {
                *main = total.saturating_sub(weight);
            }
            weights.push((&canary.pool, weight));
        }
        let total: u64 = weights.iter().map(|(_, weight)| u64::from(*weight)).sum();
        let mut shares = BTreeMap::new();
        for (name, weight) in weights.into_iter().filter(|(_, weight)| *weight > 0) {
            let pool = self.configuration.pool(name).ok_or(Outcome::Status(503))?;
            self.handling.connections.insert(backend(name), (pool.protocol, pool.tls.clone()));
            shares.insert(backend(name), u64::from(weight) * 1_000_000 / total);
        }
        let host = router::upstream_host(None, options.computed_host(), forward.host.as_deref(), info);
        let host = host.map_err(|_| Outcome::Status(400))?.as_deref().unwrap_or(info.host).to_owned();
        Ok(Outcome::Forward { shares, host, target })
    }
}
