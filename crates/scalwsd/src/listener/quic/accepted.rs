//! Runs the task of one QUIC connection, from its first datagram to its end.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::{Notify, OwnedSemaphorePermit, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::connection;
use super::handshake::{self, Established, ListenerContext};
use super::request::ConnectionContext;
use super::settings::ConnectionKey;
use super::transport::{Datagram, Ending, Inbox};
use crate::budget::Charge;
use crate::handler::Handler;
use crate::listener::handshake::TIMEOUT;
use crate::peer::Peer;
use crate::snapshot::Listener;

/// A connection before its handshake.
pub(super) struct Accepted {
    pub(super) listener: Arc<ListenerContext>,
    /// The listener's configuration at accept time.
    pub(super) accepted_by: Arc<Listener>,
    pub(super) key: ConnectionKey,
    pub(super) first: Datagram,
    pub(super) inbox: Inbox,
    pub(super) charge: Charge,
    /// Held while the client's address is not validated.
    pub(super) unvalidated: Option<OwnedSemaphorePermit>,
    /// Becomes `true` when the listener stops.
    pub(super) stop: watch::Receiver<bool>,
    /// Becomes `true` when the drain delay begins.
    pub(super) terminating: watch::Receiver<bool>,
}

/// Performs the handshake and serves the connection.
pub(super) async fn serve(accepted: Box<Accepted>) -> Ending {
    let Accepted { listener, accepted_by, key, first, inbox, charge, unvalidated, stop, terminating } = *accepted;
    let proxy = &listener.proxy;
    let client = first.remote;
    let local = first.local.map(|address| SocketAddr::new(address, listener.name.port));
    let limits = accepted_by.options.clients;

    // A client that has finished its side of the handshake may already have sent a request, so a drain waits for it.
    proxy.metrics().connections.inc();
    let open = proxy.connections.track();
    let _open = proxy.quic_connections.track();

    let deadline = Instant::now() + TIMEOUT;
    let handshake = Box::pin(timeout_at(deadline, handshake::perform(&listener, key, first, inbox, &limits, &charge)));
    let Some(handshake) = charge.unless_evicted(handshake).await else {
        keep_until(unvalidated, deadline);
        return Ending::Silent;
    };
    let Established { transport, inbox, server_name, client_auth, memory: _memory } = match handshake {
        Ok(Ok(established)) => established,
        Ok(Err(error)) => {
            proxy.metrics().handshakes_failed.inc();
            tracing::debug!(%error, %client, "TLS handshake failed");
            keep_until(unvalidated, deadline);
            return Ending::Announced;
        }
        Err(_) => {
            proxy.metrics().handshakes_failed.inc();
            tracing::debug!(%client, "TLS handshake timed out");
            return Ending::Silent;
        }
    };
    drop(unvalidated);
    charge.set_client(client.ip());

    let peer = Arc::new(Peer {
        client,
        local,
        listener: listener.name,
        tls: true,
        client_auth,
        server_name,
        proxy_protocol_port: None,
        pinned: Default::default(),
        shutdown_requested: Notify::new(),
        _open: open,
    });
    let handler = Handler { proxy: Arc::clone(proxy), accepted_by, draining: stop };
    let context =
        ConnectionContext { handler: &handler, peer: &peer, charge: &charge, limits, keeps_alive: true.into() };
    connection::serve(transport, inbox, &listener.socket, &terminating, &context).await
}

/// Keeps the permit of a failed handshake, so that spoofed addresses cannot start handshakes faster by failing them.
fn keep_until(permit: Option<OwnedSemaphorePermit>, deadline: Instant) {
    let Some(permit) = permit else { return };
    tokio::spawn(async move {
        sleep_until(deadline).await;
        drop(permit);
    });
}
