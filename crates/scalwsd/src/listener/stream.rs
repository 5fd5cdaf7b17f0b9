//! Relays a TCP connection to a member: from a raw listener, with TLS passthrough, or after TLS termination.

use std::time::Duration;

use config::{AccessLogFormat, Transport};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::io::{InspectReader, InspectWriter};

use super::connection::Accepted;
use crate::budget::{Cost, EVICTED, MeteredStream};
use crate::handler::Proxy;
use crate::protocol::headers::subrequest::{Subrequest, TlsMark};
use crate::protocol::http1::Connection;
use crate::protocol::http2::enable_keepalive;
use crate::protocol::pipe::pipe;
use crate::snapshot::Snapshot;
use crate::snapshot::stream::{Backend, Refusal, StreamRoute};
use crate::telemetry::{StreamProtocol, StreamRecord};
use crate::upstream::{ProxyHeader, STREAM_KEEPALIVE, SendError};

const CONNECT_MS: u64 = 5_000;
/// Longer than database connection pools keep a connection by default.
const IDLE_MS: u64 = 3_600_000;
/// The shortest time between two checks of an open stream, which bounds the cost of frequent reloads.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A connection that has a backend.
pub(super) struct Stream {
    record: StreamRecord,
    backend: Backend,
    /// The SNI; `None` on a raw listener.
    server_name: Option<Box<str>>,
    mark: Option<TlsMark>,
}

/// What the proxy reads from the client of a stream.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Payload {
    /// The bytes of a raw listener, or those of a terminated TLS connection. The pool's TLS settings apply.
    Plaintext,
    /// TLS records, which the member decrypts.
    Passthrough,
}

/// Serves a connection of a raw listener.
pub(super) async fn serve_raw(proxy: &Proxy, socket: MeteredStream, accepted: Box<Accepted>) {
    let stream = Stream::route(proxy, &proxy.snapshot.load(), &accepted, None, None);
    if let Some(mut stream) = stream
        && stream.prepare(&socket).await
    {
        stream.relay(proxy, Connection::new(socket), Payload::Plaintext, accepted).await;
    }
}

/// Checks the address lists of a route. Neither the purpose nor the client of a subrequest is known, so it may be for
/// authentication, and that of a tenant passes no allow list.
fn admit<'a>(
    route: StreamRoute<'a>,
    accepted: &Accepted,
    server_name: Option<&str>,
    mark: Option<TlsMark>,
) -> Result<StreamRoute<'a>, Refusal> {
    if mark.is_some_and(|mark| !route.may_answer(server_name.unwrap_or_default(), mark)) {
        return Err(Refusal::SHARED_HOST);
    }
    if mark.is_some_and(|mark| mark.is_restricted) {
        route.admit(Subrequest::NO_CLIENT)?;
    }
    route.admit(accepted.client.ip())
}

impl Stream {
    /// Selects the backend, or records why there is none.
    pub(super) fn route(
        proxy: &Proxy,
        snapshot: &Snapshot,
        accepted: &Accepted,
        server_name: Option<&str>,
        mark: Option<TlsMark>,
    ) -> Option<Stream> {
        let Accepted { client, listener, accepted_by, .. } = accepted;
        let protocol = if server_name.is_some() { StreamProtocol::Tls } else { StreamProtocol::Tcp };
        let format = accepted_by.options.access_log;
        let mut record = StreamRecord::new(proxy.telemetry.clone(), protocol, *client, listener.port, format);
        record.host = server_name.unwrap_or("").into();

        let backend = snapshot.stream_route(*listener, server_name).and_then(|route| {
            record.fragment = route.fragment.map(|fragment| fragment.name().clone());
            if !route.is_logged() {
                record.format = AccessLogFormat::Off;
            }
            let backend = admit(route, accepted, server_name, mark).and_then(StreamRoute::pick);
            record.series = route.series(backend.as_ref().ok());
            backend
        });

        match backend {
            Ok(backend) => Some(Stream { record, backend, server_name: server_name.map(Box::from), mark }),
            Err(refusal) => {
                record.set_refused(&refusal.into());
                None
            }
        }
    }

    /// Enables TCP keepalive. Returns `false` if the pool is empty, so that no TLS handshake is started in vain.
    pub(super) async fn prepare(&mut self, socket: &MeteredStream) -> bool {
        // This fails only if the client has disconnected, which the first read reports.
        let _disconnected = enable_keepalive(&socket.lock(), STREAM_KEEPALIVE);
        let has_members = self.backend.pool.has_destination().await;
        if !has_members {
            self.record.set_refused(&Refusal::NO_MEMBER.into());
        }
        has_members
    }

    /// Ends a stream that was not forwarded.
    pub(super) fn fail(mut self, error: &SendError) {
        self.record.set_refused(error);
    }

    /// Connects to a member and relays until both sides close.
    ///
    /// A stream has no graceful shutdown, so a drain waits for it.
    pub(super) async fn relay(mut self, proxy: &Proxy, client: Connection, payload: Payload, accepted: Box<Accepted>) {
        let charge = &accepted.charge;
        charge.begin_request(accepted.client.ip());
        charge.set_backend(self.backend.pool.id);
        if !charge.admits_long_lived() {
            return self.fail(&SendError::nearly_full());
        }

        let _state = charge.reserve(Cost::REQUEST_BYTES);
        let _member_socket = proxy.budget.pin(Cost::DESCRIPTOR);
        proxy.budget.pace().await;

        let is_own = |address| proxy.snapshot.load().is_own_listener(Transport::Tcp, address);
        let header = self.proxy_header(&accepted);
        let with_tls = payload == Payload::Plaintext;
        let pool = &self.backend.pool;
        // Boxed, so that the memory is freed after the handshake.
        let connecting = Box::pin(pool.stream(CONNECT_MS, with_tls, header.as_ref(), charge, is_own, &mut self.record));
        let connected = charge.unless_evicted(connecting).await;
        let (member, _load) = match connected {
            Some(Ok(connected)) => connected,
            Some(Err(error)) => return self.fail(&error),
            None => return self.fail(&SendError::evicted()),
        };
        self.record.set_forwarded();
        charge.set_responding();

        let member = InspectReader::new(member, |bytes| self.record.count_sent(bytes.len()));
        let member = InspectWriter::new(member, |bytes| self.record.count_received(bytes.len()));
        let idle_ms = accepted.accepted_by.options.stream_idle_ms.unwrap_or(IDLE_MS);
        let why = tokio::select! {
            outcome = pipe(client.memory(), client, member, idle_ms) => outcome.why.map(Into::into),
            refusal = self.revoked(proxy, &accepted) => Some(refusal.why.into()),
            () = charge.evicted() => Some(EVICTED.into()),
        };
        self.record.why = why;
    }

    /// Returns the PROXY protocol header with which the connection to the member starts, if any.
    fn proxy_header(&self, accepted: &Accepted) -> Option<ProxyHeader> {
        let version = self.backend.proxy_protocol?;
        let public_port = accepted.proxy_protocol_port.or(accepted.accepted_by.options.forwarding.public_port);
        let port = public_port.unwrap_or(accepted.listener.port);
        Some(ProxyHeader { version, client: accepted.client, local: accepted.local, port })
    }

    /// Waits until the client's address is denied, or the configuration has not led to the stream's backend for the
    /// drain timeout.
    async fn revoked(&self, proxy: &Proxy, accepted: &Accepted) -> Refusal {
        let mut reloads = proxy.reloads.subscribe();
        let mut deadline = None;
        loop {
            match self.check(&proxy.snapshot.load_full(), accepted) {
                Ok(()) => deadline = None,
                Err(Refusal::DENIED) => return Refusal::DENIED,
                Err(refusal) => {
                    let now = Instant::now();
                    if *deadline.get_or_insert(now + proxy.drain_timeout) <= now {
                        return refusal;
                    }
                }
            }

            if let Some(deadline) = deadline {
                sleep_until(deadline.min(Instant::now() + CHECK_INTERVAL)).await;
            } else {
                sleep(CHECK_INTERVAL).await;
                // The sender lives as long as `proxy`.
                let _reloaded = reloads.changed().await;
            }
        }
    }

    fn check(&self, snapshot: &Snapshot, accepted: &Accepted) -> Result<(), Refusal> {
        let route = snapshot.stream_route(accepted.listener, self.server_name.as_deref())?;
        admit(route, accepted, self.server_name.as_deref(), self.mark)?.current_pool(&self.backend.name)?;
        Ok(())
    }
}
