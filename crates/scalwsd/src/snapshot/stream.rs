//! Selects the pool of a TCP stream or UDP flow, and decides whether an open one may continue.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;

use config::{ListenerName, PoolName, ProxyProtocol, Transport};
use http::StatusCode;
use router::{Fragment, Networks, Reason, Responder};

use super::route::{Action, Route, Routes, StreamAction};
use super::{Handshake, Host, Listener, Protocol, Snapshot};
use crate::policy::PolicyTable;
use crate::protocol::headers::subrequest::TlsMark;
use crate::telemetry::route_metrics::Series;
use crate::upstream::{Pool, SendError};

/// The reason a stream is not forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) reason: Reason,
    /// The equivalent HTTP status, for the access log.
    pub(crate) status: StatusCode,
    pub(crate) why: &'static str,
}

impl Refusal {
    pub(crate) const DENIED: Refusal =
        Refusal::new(Reason::Address, StatusCode::FORBIDDEN, "the client address is not allowed");
    pub(crate) const NO_MEMBER: Refusal =
        Refusal::unavailable(Reason::NoEndpoints, "the Service has no ready endpoint");
    pub(crate) const SHARED_HOST: Refusal = Refusal::unavailable(
        Reason::SharedHost,
        "the route may not answer a subrequest; assign its host in tenancy.domains",
    );
    const NO_ROUTE: Refusal = Refusal::new(Reason::NoRoute, StatusCode::NOT_FOUND, "no such route");
    const NOT_LIVE: Refusal = Refusal::unavailable(Reason::NotLive, "the route or one of its policies is not live");

    pub(crate) const fn new(reason: Reason, status: StatusCode, why: &'static str) -> Refusal {
        Refusal { reason, status, why }
    }

    pub(crate) const fn unavailable(reason: Reason, why: &'static str) -> Refusal {
        Refusal::new(reason, StatusCode::SERVICE_UNAVAILABLE, why)
    }
}

impl From<Refusal> for SendError {
    fn from(refusal: Refusal) -> SendError {
        SendError::new(refusal.reason, refusal.status, refusal.why)
    }
}

/// A live stream route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamRoute<'a> {
    pub(crate) route: &'a Arc<Route>,
    action: &'a StreamAction,
    blocked: &'a Networks,
    policies: &'a PolicyTable,
    /// `None` for a host that has a single pool instead of routes.
    pub(crate) fragment: Option<&'a Fragment<Routes>>,
    responder: Option<Responder<'a>>,
}

/// The share that was selected for a stream.
#[derive(Debug)]
pub(crate) struct Backend {
    pub(crate) name: PoolName,
    pub(crate) pool: Arc<Pool>,
    pub(crate) proxy_protocol: Option<ProxyProtocol>,
}

impl Snapshot {
    /// Returns whether traffic to `address` would come back to this proxy. A stream would then loop, or reach another
    /// route with the proxy's address as its client.
    pub(crate) fn is_own_listener(&self, transport: Transport, address: SocketAddr) -> bool {
        let ip = address.ip().to_canonical();
        // The kernel sends to a local address from that address. Connecting a UDP socket sends nothing.
        let source = || {
            let any = if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { IpAddr::from(Ipv6Addr::UNSPECIFIED) };
            let socket = UdpSocket::bind((any, 0))?;
            socket.connect((ip, address.port())).and_then(|()| socket.local_addr())
        };
        self.listeners.contains_key(&ListenerName { transport, port: address.port() })
            && (ip.is_loopback() || source().is_ok_and(|source| source.ip() == ip))
    }

    /// Returns the route for the streams of a raw listener, or for those of a TLS listener with this `server_name`.
    pub(crate) fn stream_route(
        &self,
        listener: ListenerName,
        server_name: Option<&str>,
    ) -> Result<StreamRoute<'_>, Refusal> {
        let Listener { protocol, options } = &**self.listeners.get(&listener).ok_or(Refusal::NO_ROUTE)?;
        let blocked = &options.forwarding.blocked;
        let host = self.router.find_host(listener, server_name.unwrap_or("")).ok_or(Refusal::NO_ROUTE)?;
        let state = host.host().map(|state| &**state);
        let assigned = self.assigned_hosts.as_deref();
        match (protocol, server_name, state.and_then(Host::handshake)) {
            _ if matches!(state, Some(Host::NotLive)) => return Err(Refusal::NOT_LIVE),
            (Protocol::Tls(..), Some(_), Some(Handshake::Passthrough(route))) => {
                let route = StreamRoute::new(route, blocked, &self.policies, None)?;
                // An Ingress forwards only to a Service of its own namespace.
                let namespace = route.action.pools.iter().flatten().next().map_or("", |pool| &pool.namespace);
                let hostname = Some(&host.name().domain).filter(|domain| !domain.is_any());
                let responder = assigned.map(|assigned| Responder { assigned, namespace, hostname });
                return Ok(StreamRoute { responder, ..route });
            }
            (Protocol::Tls(..), Some(_), Some(Handshake::Stream { .. })) | (Protocol::Raw, None, _) => {}
            _ => return Err(Refusal::NO_ROUTE),
        }
        let found = host.stream().ok_or(Refusal::NO_ROUTE)?;
        let route = super::route::of(&found).ok_or(Refusal::NOT_LIVE)?;
        let responder = assigned.map(|assigned| Responder::of(assigned, found.fragment));
        Ok(StreamRoute { responder, ..StreamRoute::new(route, blocked, &self.policies, Some(found.fragment))? })
    }
}

impl<'a> StreamRoute<'a> {
    fn new(
        route: &'a Arc<Route>,
        blocked: &'a Networks,
        policies: &'a PolicyTable,
        fragment: Option<&'a Fragment<Routes>>,
    ) -> Result<StreamRoute<'a>, Refusal> {
        match &route.action {
            Action::Stream(action) => Ok(StreamRoute { route, action, blocked, policies, fragment, responder: None }),
            Action::Unavailable => Err(Refusal::NOT_LIVE),
            _ => Err(Refusal::NO_ROUTE),
        }
    }

    /// Returns whether the route may take the connection of a subrequest, which could be for authentication.
    pub(crate) fn may_answer(self, server_name: &str, mark: TlsMark) -> bool {
        let is_trusted =
            |responder: Responder<'_>| responder.may_answer(server_name, mark.is_from_other_than(responder.namespace));
        !self.route.checks.is_on_shared_host() && self.responder.is_none_or(is_trusted)
    }

    /// Checks the address lists of the listener and the route.
    pub(crate) fn admit(self, client: IpAddr) -> Result<StreamRoute<'a>, Refusal> {
        if self.blocked.contains(client) || !self.route.checks.bind(self.policies).admits_stream(client) {
            return Err(Refusal::DENIED);
        }
        Ok(self)
    }

    /// Returns the series of the route's object, and of `backend` once that is selected.
    pub(crate) fn series(self, backend: Option<&Backend>) -> Option<Arc<Series>> {
        let all = &self.fragment?.payload().series;
        let of_backend = backend.and_then(|backend| all.of_backend(&backend.pool.service));
        Some(Arc::clone(of_backend.unwrap_or(all.local())))
    }

    pub(crate) fn is_logged(self) -> bool {
        self.route.recording.as_ref().is_none_or(|recording| !recording.unlogged)
    }

    /// Selects a share at random, by weight.
    pub(crate) fn pick(self) -> Result<Backend, Refusal> {
        let share = self.action.shares.pick();
        let invalid = |status| Refusal::new(Reason::NoBackend, status, "the backend is invalid or not live");
        let pool = self.action.shares.shared_pool(share).map_err(invalid)?;
        let name = share.and_then(|share| self.action.pools.get(share)?.clone()).ok_or(Refusal::NOT_LIVE)?;
        Ok(Backend { name, pool: Arc::clone(pool), proxy_protocol: self.route.proxy_protocol })
    }

    /// Returns the current pool for the Service port of `name`, whatever its weight and its settings.
    pub(crate) fn current_pool(self, name: &PoolName) -> Result<&'a Pool, Refusal> {
        let is_same = |other: &PoolName| {
            (&other.namespace, &other.service, other.port) == (&name.namespace, &name.service, name.port)
        };
        let mut shares = self.action.pools.iter().enumerate().filter(|(_, other)| other.as_ref().is_some_and(is_same));
        shares
            .find_map(|(share, _)| self.action.shares.pool(Some(share)).ok())
            .ok_or(Refusal::unavailable(Reason::NoBackend, "the route no longer has the backend"))
    }
}
