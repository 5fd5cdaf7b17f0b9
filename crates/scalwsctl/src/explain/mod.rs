//! Predicts how a proxy handles a request by replaying the steps of `scalwsd` with `router`, without I/O.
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

use std::borrow::Cow;
use std::net::IpAddr;

use config::{ACME_CHALLENGE_PATH, Action, ListenerBody, ListenerName, ObjectRef, RouteAction, Transport};
use http::HeaderMap;
use router::{Hop, MatchBudget, RequestInfo, TrustedProxies, redirect};

pub use explanation::{Branch, Condition, Explanation, Need, Outcome, Stage, Step};
pub use resources::Resources;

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
    /// Returns the normalized path.
    fn path(&self) -> StepResult<Cow<'_, str>> {
        if self.method == "CONNECT" {
            return Err(Outcome::response(405, "CONNECT is not supported"));
        }
        let written = self.target.split_once('?').map_or(self.target.as_str(), |(path, _)| path);
        router::normalize(written).map_err(|why| Outcome::response(400, why))
    }
}

/// Explains how a proxy configured with `resources` handles `request`.
pub fn explain(resources: &Resources, request: &Request) -> Explanation {
    let mut explainer =
        Explainer { resources, request, steps: Vec::new(), conditions: Vec::new(), canaries: Vec::new() };
    let outcomes = explainer.all().unwrap_or_else(Outcome::always);
    Explanation { outcomes, conditions: explainer.conditions, steps: explainer.steps }
}

/// `Ok` continues with the next step; `Err` is the final outcome.
type StepResult<T = ()> = Result<T, Outcome>;

/// The explanation being built for one request.
struct Explainer<'a> {
    resources: &'a Resources,
    request: &'a Request,
    steps: Vec<Step>,
    conditions: Vec<Condition>,
    /// The origins of the matched fragment other than its source object.
    canaries: Vec<ObjectRef>,
}

impl Explainer<'_> {
    fn all(&mut self) -> StepResult<Vec<Branch>> {
        let Request { method, authority, target, headers, .. } = self.request;
        let (host, port) = router::authority(authority).map_err(|why| Outcome::response(400, why))?;
        if let Some(transport) = self.request.raw {
            return self.raw(transport, port);
        }
        let (listener, body) = self.listener(port)?;
        let client = self.client(listener, body);
        if !self.request.tls && target.strip_prefix(ACME_CHALLENGE_PATH).is_some_and(|rest| rest.starts_with('/')) {
            self.record(Stage::Listener, "ACME", &[], "the token of an open order gets 200 here; others continue");
        }
        let router = self.resources.router(&host);
        let table = router.find_host(listener, &host);
        let is_stream = self.connect(body, table.as_ref().map(|table| table.name()))?;
        if let Some(table) = table.as_ref().filter(|_| is_stream) {
            return self.stream_route(table);
        }
        let written = target.split('?').next().unwrap_or_default();
        let budget = &MatchBudget::default();
        if router::is_health_check(&host, written, table.as_ref(), |table| {
            let (_, host) = self.resources.get(config::Kind::Host, table.name().to_name());
            matches!(host, Ok(config::Body::Host(host)) if host.gateway_listener)
                && !matches!(self.find(table, written, budget), Ok(None))
        }) {
            self.conditions.clear();
            return Err(Outcome::response(200, "the proxy responds to health checks on unclaimed hosts"));
        }
        // An invalid path is rejected regardless of the client certificate.
        let path = self.request.path().inspect_err(|_| self.conditions.clear())?;
        let table =
            table.ok_or_else(|| Outcome::response(404, format!("no object of this fleet has the host {host}")))?;
        let (found, route) = self.route(&table, &host, &path, budget)?;
        let (https, captures) = (client.https, found.captures.as_ref());
        let info = RequestInfo {
            client: client.address,
            https,
            method,
            host: &host,
            authority,
            target,
            path: &path,
            headers,
            captures,
            budget,
        };
        self.admit(route, &info)?;
        let outcomes = match &route.action {
            Action::Forward(forward) => self.forward(forward, &info, found.covered),
            Action::Redirect(to) => {
                let location = redirect::location(to, &info, found.covered, client.port);
                Outcome::Redirect { status: to.status, location }.always()
            }
            Action::RedirectTo { status, url } => {
                Outcome::Redirect { status: *status, location: info.url(url) }.always()
            }
            Action::Respond(status) => Outcome::response(*status, "the route has no usable backend").always(),
            Action::Stream(_) => Outcome::response(421, "the route takes no HTTP requests").always(),
        };
        self.settings(route);
        Ok(outcomes)
    }

    /// Returns the client, honoring forwarded headers from trusted proxies.
    fn client(&mut self, listener: ListenerName, body: &ListenerBody) -> Hop {
        let port = body.options.public_port.unwrap_or(listener.port);
        let peer = Hop { address: self.request.peer.to_canonical(), https: self.request.tls, port };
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

    fn admit(&mut self, route: &RouteAction, info: &RequestInfo<'_>) -> StepResult {
        if let Some(to) = route.to_https.as_ref().filter(|_| !info.https) {
            return Err(Outcome::Redirect {
                status: to.status,
                location: redirect::to_https(info, to.port, to.trim_slash),
            });
        }
        if route.tls_only && !self.request.tls {
            return Err(Outcome::response(403, "the route is served only over TLS"));
        }
        self.policies(&route.policies, info)
    }

    fn record(&mut self, stage: Stage, name: impl ToString, origin: &[ObjectRef], detail: impl Into<String>) {
        let from = origin.iter().map(ToString::to_string).collect();
        self.steps.push(Step { stage, name: name.to_string(), detail: detail.into(), from });
    }
}
