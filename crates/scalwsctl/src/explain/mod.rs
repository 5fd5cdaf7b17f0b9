//! Predicts how a proxy handles a request by running the checks of `router`, as `scalwsd` does.
//!
//! Credentials and rate limits become [`Condition`]s, and weighted choices become several [`Branch`]es.

mod connection;
mod explanation;
mod forwarding;
mod policies;
mod resources;
mod routing;
mod settings;
mod stream;

use std::net::IpAddr;

use config::{Action, ListenerBody, ListenerName, ObjectRef, RouteAction, Transport};
use http::HeaderMap;
use http::header::CONTENT_LENGTH;
use router::Reason;
use router::subrequest::Subrequest;
use router::{
    CheckedRequest, EarlyResponse, Hop, MatchBudget, Networks, RequestInfo, Responder, TrustedProxies, redirect,
};

pub use explanation::{Branch, Condition, Explanation, Need, Outcome, Stage, Step};
pub use resources::Resources;
pub(crate) use resources::{MatchedHost, Router};

/// A request on a new connection whose SNI equals its host.
#[derive(Clone, Debug)]
pub struct Request {
    /// The peer address.
    pub peer: IpAddr,
    /// Whether the connection uses TLS.
    pub tls: bool,
    /// Set for traffic to a TCP or UDP listener, of which only the peer and the port matter.
    pub raw: Option<Transport>,
    /// The method.
    pub method: String,
    /// The raw host and port.
    pub authority: String,
    /// The raw path and query.
    pub target: String,
    /// The headers.
    pub headers: HeaderMap,
}

impl Request {
    /// Returns the path as it is sent, and the query.
    fn split_target(&self) -> (&str, Option<&str>) {
        self.target.split_once('?').map_or((&self.target, None), |(path, query)| (path, Some(query)))
    }

    /// Returns the declared length of the body in bytes.
    fn body_length(&self) -> Option<u64> {
        self.headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
    }
}

impl From<EarlyResponse> for Outcome {
    fn from(early: EarlyResponse) -> Outcome {
        let status = early.status().as_u16();
        match early.location() {
            Some(location) => Outcome::Redirect { status, location: location.to_owned() },
            None => Outcome::response(early.reason(), status, early),
        }
    }
}

/// Explains how a proxy configured with `resources` handles `request`.
pub fn explain(resources: &Resources, request: &Request) -> Explanation {
    let port = router::authority(&request.authority).ok().and_then(|(_, port)| port);
    let is_offloaded = resources.listener(request.tls, port).is_some_and(|(_, body, _)| body.options.tls_offloaded);
    let mut explainer = Explainer {
        resources,
        request: &Request { tls: request.tls && !is_offloaded, ..request.clone() },
        https: request.tls,
        blocked: Networks::default(),
        steps: Vec::new(),
        conditions: Vec::new(),
        canaries: Vec::new(),
    };
    let outcomes = explainer.all().unwrap_or_else(Outcome::always);
    Explanation { outcomes, conditions: explainer.conditions, steps: explainer.steps }
}

/// `Ok` continues with the next step; `Err` is the final outcome.
type StepResult<T = ()> = Result<T, Outcome>;

/// The explanation being built for one request.
struct Explainer<'a> {
    resources: &'a Resources,
    /// The request as it reaches the proxy.
    request: &'a Request,
    /// Whether the client uses TLS, which a load balancer may terminate.
    https: bool,
    /// The clients that the listener blocks.
    blocked: Networks,
    steps: Vec<Step>,
    conditions: Vec<Condition>,
    /// The origins of the matched fragment other than its source object.
    canaries: Vec<ObjectRef>,
}

impl<'a> Explainer<'a> {
    fn all(&mut self) -> StepResult<Vec<Branch>> {
        let Request { method, authority, target, headers, .. } = self.request;
        let (host, port) =
            router::authority(authority).map_err(|why| Outcome::response(Reason::BadRequest, 400, why))?;
        if let Some(transport) = self.request.raw {
            return self.raw(transport, port);
        }
        let (listener, body) = self.listener(port)?;
        let client = self.client(listener, body);
        let router = self.resources.router(|domain| domain.covers(&host));
        let table = router.find_host(listener, &host);
        let is_stream = self.connect(body, table.as_ref().map(|table| table.name()))?;
        if is_stream && let Some(table) = &table {
            return self.stream_route(table);
        }
        if method == "CONNECT" {
            return Err(Outcome::response(Reason::BadRequest, 405, "CONNECT is not supported"));
        }
        let budget = &MatchBudget::default();
        let (matched, route) = self.route(table.as_ref(), &host, budget)?;
        let info = RequestInfo {
            client: client.address,
            https: client.https,
            method,
            host: &host,
            authority,
            target,
            path: &matched.path,
            headers,
            certificate: &[],
            captures: matched.found.captures.as_ref(),
            budget,
        };
        let blocked = &std::mem::take(&mut self.blocked);
        let subrequests = &Subrequest::chain(headers);
        let assigned = self.resources.assigned_hosts();
        let request = CheckedRequest {
            info: &info,
            tls: self.request.tls,
            subrequests,
            responder: assigned.as_ref().map(|assigned| Responder::of(assigned, matched.found.fragment)),
            blocked,
            body_length: self.request.body_length(),
        };
        self.admit(route, &request)?;
        let outcomes = self.act(route, &info, matched.found.covered, client.port);
        budget.check().map_err(EarlyResponse::from)?;
        self.settings(route);
        Ok(outcomes)
    }

    /// `covered` is the length of the matched path prefix in bytes, and `port` is the one that the client used.
    fn act(&mut self, route: &'a RouteAction, info: &RequestInfo<'_>, covered: usize, port: u16) -> Vec<Branch> {
        let outcome = match &route.action {
            Action::Forward(forward) => return self.forward(forward, info, covered),
            Action::Redirect(to) => {
                Outcome::Redirect { status: to.status, location: redirect::location(to, info, covered, port) }
            }
            Action::RedirectTo { status, url } => Outcome::Redirect { status: *status, location: info.url(url) },
            Action::Respond(status) => Outcome::response(Reason::NoBackend, *status, "the route has no usable backend"),
            Action::Stream(_) => Outcome::response(Reason::Misdirected, 421, "the route takes no HTTP requests"),
        };
        outcome.always()
    }

    /// Returns the client, honoring forwarded headers from trusted proxies.
    fn client(&mut self, listener: ListenerName, body: &ListenerBody) -> Hop {
        let port = body.options.public_port.unwrap_or(listener.port);
        let peer = Hop { address: self.request.peer.to_canonical(), https: self.https, port };
        let client = TrustedProxies::new(body.options.forwarded.as_ref()).client(peer, &self.request.headers);
        if client != peer {
            let scheme = if client.https { "https" } else { "http" };
            self.record(
                Stage::Client,
                client.address,
                &[],
                format!("over {scheme}, according to the trusted proxy {}", peer.address),
            );
        }
        client
    }

    fn record(&mut self, stage: Stage, name: impl ToString, origin: &[ObjectRef], detail: impl Into<String>) {
        let from = origin.iter().map(ToString::to_string).collect();
        self.steps.push(Step { stage, name: name.to_string(), detail: detail.into(), from });
    }
}
