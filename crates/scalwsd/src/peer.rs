//! Holds the state of a client connection that its requests share, and counts open connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use config::ListenerName;
use http::{HeaderMap, Version};
use prometheus_client::metrics::gauge::Gauge;
use router::Hop;
use tokio::sync::{Notify, watch};

use crate::protocol::headers::{CertificateHeaders, ForwardingOptions, RequestSource};
use crate::protocol::validate::Authority;
use crate::tls::client_auth::PresentedChain;
use crate::upstream::PinnedConnection;

/// The client side of a connection.
#[derive(Debug)]
pub struct Peer {
    /// The client's address.
    pub client: SocketAddr,
    /// The address that the client connected to.
    pub(crate) local: Option<SocketAddr>,
    /// The listener that accepted the connection.
    pub listener: ListenerName,
    /// Whether the connection uses TLS.
    pub tls: bool,
    /// The client's certificate chain, if one was requested.
    pub client_auth: Option<Box<PresentedChain>>,
    /// The SNI without a trailing dot. Empty if there is none.
    pub(crate) server_name: Box<str>,
    pub(crate) proxy_protocol_port: Option<u16>,
    pub(crate) pinned: PinnedConnection,
    pub(crate) shutdown_requested: Notify,
    pub(crate) _open: ConnectionGuard,
}

impl Peer {
    /// Returns the original client's address, scheme and port, using forwarded headers if the peer is trusted.
    pub fn first_hop(&self, options: &ForwardingOptions, headers: &HeaderMap) -> Hop {
        let port = self.proxy_protocol_port.or(options.public_port).unwrap_or(self.listener.port);
        options.trust.client(Hop { address: self.client.ip(), https: self.is_https(options), port }, headers)
    }

    /// Returns whether the connection began with TLS, which the proxy or a layer 4 load balancer has terminated.
    pub(crate) fn is_https(&self, options: &ForwardingOptions) -> bool {
        // The PROXY protocol indicates TLS only by the port.
        self.tls || options.tls_offloaded || self.proxy_protocol_port == Some(443)
    }

    /// Returns the source of a request from `client` on this connection.
    pub fn request_source<'a>(
        &self,
        client: Hop,
        authority: &'a Authority,
        options: &'a ForwardingOptions,
        version: Version,
        certificate: Option<&'a CertificateHeaders>,
    ) -> RequestSource<'a> {
        RequestSource {
            peer: self.client.ip().to_canonical(),
            peer_port: self.client.port(),
            local: self.local,
            version,
            tls: self.tls,
            certificate,
            ..RequestSource::direct(client, authority, options)
        }
    }

    /// Sends GOAWAY on an HTTP/2 or HTTP/3 connection. Requests in flight complete (RFC 9113 section 6.8).
    pub fn request_shutdown(&self) {
        self.shutdown_requested.notify_one();
    }
}

/// Counts open client connections, so that a drain can wait for them.
#[derive(Debug)]
pub struct OpenConnections {
    open: AtomicUsize,
    gauge: Gauge,
    changes: watch::Sender<()>,
}

/// Counts a connection, including an upgraded one, until dropped.
#[derive(Debug)]
pub struct ConnectionGuard(Arc<OpenConnections>);

impl OpenConnections {
    /// Creates a counter that also updates `gauge`.
    pub fn new(gauge: Gauge) -> Arc<OpenConnections> {
        Arc::new(OpenConnections { open: AtomicUsize::new(0), gauge, changes: watch::Sender::new(()) })
    }

    /// Counts a connection until the guard is dropped.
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

    /// Returns the number of open connections.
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
