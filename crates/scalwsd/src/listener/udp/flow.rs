//! Connects a UDP flow to a member, and decides whether it may continue.

use std::io::{self, ErrorKind};
use std::net::UdpSocket;
use std::sync::{Arc, Weak};

use config::{PoolName, Transport};
use http::StatusCode;
use router::Reason;

use crate::budget::{Charge, Cost};
use crate::snapshot::Snapshot;
use crate::snapshot::route::Route;
use crate::snapshot::stream::{Backend, Refusal, StreamRoute};
use crate::telemetry::StreamRecord;
use crate::telemetry::route_metrics::RouteMetrics;
use crate::upstream::AttemptObserver;
use crate::upstream::member::Load;

/// The datagrams between one client socket and one address of a listener.
#[derive(Debug)]
pub(super) struct Flow {
    pub(super) record: StreamRecord,
    pub(super) state: State,
}

#[derive(Debug)]
pub(super) enum State {
    Forwarded(Upstream),
    /// The flow drew an invalid share of this route. Drawing again for each datagram would ignore the weights.
    Refused(Weak<Route>),
}

#[derive(Debug)]
pub(super) struct Upstream {
    /// Connected, so it receives only from the member.
    pub(super) socket: UdpSocket,
    pub(super) load: Load,
    pool: PoolName,
    /// Whether the client has sent the last datagram.
    pub(super) awaits_reply: bool,
    /// The flow table does its own eviction.
    _charge: Charge,
}

/// A failed socket operation.
pub(super) const SOCKET_ERROR: Refusal =
    Refusal::new(Reason::UpstreamConnect, StatusCode::BAD_GATEWAY, "failed to reach the member");

impl Flow {
    /// Selects a backend and a member. `record` is called only if a flow results.
    pub(super) fn open(
        snapshot: &Snapshot,
        route: StreamRoute<'_>,
        metrics: &RouteMetrics,
        record: impl FnOnce() -> StreamRecord,
    ) -> Result<Flow, Refusal> {
        let backend = route.pick();
        let series = route.series(backend.as_ref().ok());
        let connected = match backend.map(|backend| Upstream::connect(snapshot, backend)) {
            Ok(Ok(upstream)) => Ok(upstream),
            // A pool gains members without a reload, so a failure to connect is not remembered.
            Ok(Err(refusal)) => {
                if let Some(series) = &series {
                    metrics.count_stream(series, refusal.status.as_u16());
                }
                return Err(refusal);
            }
            Err(refusal) => Err(refusal),
        };
        let mut record = record();
        record.series = series;
        let state = match connected {
            Ok(upstream) => {
                record.on_attempt(upstream.load.member().address);
                if route.current_pool(&upstream.pool).is_ok_and(|pool| pool.is_cluster_ip(upstream.load.member())) {
                    record.on_fallback(upstream.load.member().address);
                }
                record.set_forwarded();
                State::Forwarded(upstream)
            }
            Err(refusal) => {
                record.set_refused(&refusal.into());
                State::Refused(Arc::downgrade(route.route))
            }
        };
        Ok(Flow { record, state })
    }

    /// Checks that the route still has the flow's backend, and returns whether that still has the flow's member.
    pub(super) fn check(&self, route: StreamRoute<'_>) -> Result<bool, Refusal> {
        match &self.state {
            State::Forwarded(Upstream { pool, load, .. }) => Ok(route.current_pool(pool)?.keeps_flow(load.member())),
            State::Refused(by) => Ok(by.as_ptr() == Arc::as_ptr(route.route)),
        }
    }

    /// Ends the flow. A refused flow keeps the reason for its refusal.
    pub(super) fn end(mut self, why: &'static str) {
        self.record.why.get_or_insert(why.into());
    }
}

impl Upstream {
    fn connect(snapshot: &Snapshot, Backend { name, pool, .. }: Backend) -> Result<Upstream, Refusal> {
        if pool.tls.is_some() {
            return Err(Refusal::unavailable(Reason::NoBackend, "the pool requires TLS, which UDP cannot carry"));
        }
        let load = pool.datagram_member().ok_or(Refusal::NO_MEMBER)?;
        if snapshot.is_own_listener(Transport::Udp, load.member().address) {
            return Err(Refusal::unavailable(Reason::Loop, "the member is a listener of this proxy"));
        }
        let socket = load.member().connect_udp().map_err(|_| SOCKET_ERROR)?;
        let _charge = pool.budget().pin(Cost::DESCRIPTOR);
        Ok(Upstream { socket, load, pool: name, awaits_reply: false, _charge })
    }

    /// Returns whether an error is an ICMP message that the member is gone. If so, new flows avoid the member.
    pub(super) fn is_unreachable(&self, error: &io::Error) -> bool {
        let is_gone = matches!(
            error.kind(),
            ErrorKind::ConnectionRefused | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable
        );
        if is_gone {
            self.load.member().record_failure();
        }
        is_gone
    }
}
