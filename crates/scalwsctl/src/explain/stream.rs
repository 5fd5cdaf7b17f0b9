//! Explains where a TLSRoute, TCPRoute or UDPRoute sends a connection or flow.

use config::{Action, Body, Kind, ListenerName, ListenerProtocol, PoolName, Share, State, Transport, TypedName};
use status::display_name;

use super::{Branch, Explainer, MatchedHost, Outcome, Stage, StepResult};

impl Explainer<'_> {
    /// Explains traffic for a TCP or UDP listener. The public port is tried first, and then the proxy's own.
    pub(super) fn raw(&mut self, transport: Transport, port: Option<u16>) -> StepResult<Vec<Branch>> {
        let listeners = self.resources.all().filter_map(|loaded| match (&loaded.name, &loaded.state) {
            (TypedName::Listener(name), State::Live(Body::Listener(body)))
                if body.protocol == ListenerProtocol::Raw && name.transport == transport =>
            {
                Some((body.options.public_port.unwrap_or(name.port), *name, body))
            }
            _ => None,
        });
        let has_port = |(public, name, _): &(u16, ListenerName, _)| [Some(*public), Some(name.port)].contains(&port);
        let listener = listeners.filter(has_port).min_by_key(|(public, ..)| Some(*public) != port);
        let scheme = transport.as_str();
        let Some((_, listener, body)) = listener else {
            let has_http3 = self.resources.listener(true, port).is_some_and(|(name, body, _)| {
                body.options.http3 && [body.options.public_port, Some(name.port)].contains(&port)
            });
            if transport == Transport::Udp && has_http3 {
                return Err(Outcome::closed("this port serves only HTTP/3; explain an https:// URL instead"));
            }
            return Err(Outcome::closed(format!("the fleet has no {scheme} listener on this port")));
        };
        self.record(Stage::Listener, listener, &[], scheme);
        self.blocked = router::Networks::new(&body.options.blocked);
        // The name is not used, because such a listener has only the catch-all host.
        let router = self.resources.router(|domain| domain.is_any());
        let table = router.find_host(listener, "localhost");
        self.stream_route(&table.ok_or_else(|| Outcome::closed("no Gateway has a listener on this port"))?)
    }

    pub(super) fn stream_route(&mut self, table: &MatchedHost<'_>) -> StepResult<Vec<Branch>> {
        let found = table.stream().ok_or_else(|| Outcome::closed("no route of the listener takes it"))?;
        let (origin, body) = self.resources.get(Kind::Fragment, found.fragment.name().clone());
        let hostname = self.resources.claims(found.fragment.name()).and_then(|claims| claims.hostname.as_ref());
        let detail = hostname.map(|hostname| format!("for the hostname {}", display_name(hostname)));
        self.record(Stage::Route, "stream", origin, detail.unwrap_or_default());
        let route = match body {
            Ok(Body::Fragment(body)) => body.actions.get(found.claim),
            Ok(_) => None,
            Err(why) => return Err(Outcome::closed(format!("the route is refused but keeps its claim: {why}"))),
        };
        let Some((route, Action::Stream(shares))) = route.map(|route| (route, &route.action)) else {
            return Err(Outcome::closed("the route takes only HTTP requests"));
        };
        self.admit_stream(route)?;
        self.settings(route);
        let weight = |(Share::Pool { weight, .. } | Share::Status { weight, .. }): &Share| f64::from(*weight);
        let total: f64 = shares.iter().map(weight).sum();
        let unusable = || Outcome::closed("the route has no usable backend");
        let branches = shares.iter().filter(|share| weight(share) > 0.0).map(|share| Branch {
            share: weight(share) / total,
            outcome: share.pool().map_or_else(unusable, |pool| self.stream(pool)),
        });
        Some(branches.collect()).filter(|all: &Vec<_>| !all.is_empty()).ok_or_else(unusable)
    }

    pub(super) fn stream(&mut self, pool: &PoolName) -> Outcome {
        let pool = self.pool(Stage::Pool, pool, "");
        if pool.endpoints.is_empty() {
            return Outcome::closed(pool.unavailable_reason());
        }
        Outcome::Stream { pool: pool.name, endpoints: pool.endpoints }
    }
}
