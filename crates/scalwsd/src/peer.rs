//! Holds the state of a client connection that its requests share, and counts open connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use config::ListenerName;
use http::HeaderMap;
use prometheus_client::metrics::gauge::Gauge;
use router::Hop;
use tokio::sync::{Notify, watch};

use crate::protocol::head_guard::{Violation, Violations};
use crate::protocol::headers::{ForwardingOptions, Origin};
use crate::protocol::validate::Authority;
use crate::tls::client_auth::ClientAuthResult;

/// The client's end of a connection, as requests see it.
#[derive(Debug)]
pub struct Peer {
    /// The client's address.
    pub client: SocketAddr,
    /// The listener it came to.
    pub listener: ListenerName,
    /// Whether it speaks TLS.
    pub tls: bool,
    /// What came of asking for its certificate, if it was asked.
    pub client_auth: Option<Box<ClientAuthResult>>,
    pub(crate) proxy_protocol_port: Option<u16>,
    pub(crate) shutdown_requested: Notify,
    pub(crate) requests: AtomicU64,
    pub(crate) violations: Option<Violations>,
    pub(crate) _open: ConnectionGuard,
}

impl Peer {
    /// The connection that the client of a request made: this one, unless a trusted peer says otherwise.
    pub fn first_hop(&self, options: &ForwardingOptions, headers: &HeaderMap) -> Hop {
        let port = self.proxy_protocol_port.or(options.public_port).unwrap_or(self.listener.port);
        // A load balancer that ends TLS says so by the port alone.
        let https = self.tls || self.proxy_protocol_port == Some(443);
        options.trust.client(Hop { address: self.client.ip(), https, port }, headers)
    }

    /// Where a request of that client came from.
    pub fn origin<'a>(&'a self, client: Hop, authority: &'a Authority, options: &'a ForwardingOptions) -> Origin<'a> {
        let certificate = self.client_auth.as_ref().map(|client_auth| &client_auth.headers);
        Origin {
            peer: self.client.ip().to_canonical(),
            tls: self.tls,
            certificate,
            ..Origin::direct(client, authority, options)
        }
    }

    /// Ends a connection of HTTP/2 in order: requests under way go on, new ones need another (RFC 9113 section 6.8).
    pub fn request_shutdown(&self) {
        self.shutdown_requested.notify_one();
    }

    /// The number of the request that begins now, from 0, and what its bytes showed.
    pub fn next_violation(&self) -> Option<Violation> {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        self.violations.as_ref()?.violation(number)
    }

    /// The connection was taken over by another protocol.
    pub fn mark_upgraded(&self) {
        if let Some(violations) = &self.violations {
            violations.stop();
        }
    }
}

/// Counts open client connections, so that a drain can wait for them.
#[derive(Debug)]
pub struct OpenConnections {
    open: AtomicUsize,
    gauge: Gauge,
    changes: watch::Sender<()>,
}

/// One open connection; counted for as long as it, or what it was taken over by, lives.
#[derive(Debug)]
pub struct ConnectionGuard(Arc<OpenConnections>);

impl OpenConnections {
    /// Creates a counter that also updates `gauge`.
    pub fn new(gauge: Gauge) -> Arc<OpenConnections> {
        Arc::new(OpenConnections { open: AtomicUsize::new(0), gauge, changes: watch::Sender::new(()) })
    }

    /// Counts a connection.
    pub fn track(self: &Arc<Self>) -> ConnectionGuard {
        self.open.fetch_add(1, Ordering::Relaxed);
        self.gauge.inc();
        ConnectionGuard(Arc::clone(self))
    }

    /// Waits until no connection is open.
    pub async fn all_closed(&self) {
        let mut changes = self.changes.subscribe();
        while self.open.load(Ordering::Acquire) > 0 {
            // The sender lives as long as `self`.
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// How many connections are open.
    pub fn count(&self) -> usize {
        self.open.load(Ordering::Acquire)
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.0.gauge.dec();
        if self.0.open.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.changes.send_replace(());
        }
    }
}
