//! Tracks the load, passive health and idle connections of one member.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::gauge::Gauge;
use tokio::net::TcpStream;

use super::address_family;
use super::connections::Connections;
use super::health::{Failure, Health};
use crate::clock;
use crate::protocol::socket;

/// The initial and maximum time that a member is skipped after a connection failure.
const BACKOFF_MS: (u64, u64) = (500, 10_000);
/// The weight of a member after its slow start.
pub(super) const FULL_WEIGHT: u32 = 100;
/// The weight at which slow start begins. A member needs some requests to warm up.
const INITIAL_WEIGHT: u32 = 10;

/// An upstream endpoint.
#[derive(Debug)]
pub struct Member {
    /// The endpoint's address.
    pub address: SocketAddr,
    /// When it joined a member set that this proxy already had. The age of any other member is unknown.
    added_ms: Option<u64>,
    load: AtomicUsize,
    failures: AtomicU32,
    usable_from_ms: AtomicU64,
    health: Mutex<Health<EjectedCount>>,
    /// Allocated lazily, because most members are never used.
    connections: OnceLock<Box<Connections>>,
}

/// An error while connecting to a member.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The connect timeout expired.
    #[error("connecting to {address} timed out after {ms} ms")]
    TimedOut {
        /// The member's address.
        address: SocketAddr,
        /// The timeout in milliseconds.
        ms: u64,
    },
    /// The connection was refused or the member is unreachable.
    #[error("failed to connect to {address}: {why}")]
    Refused {
        /// The member's address.
        address: SocketAddr,
        /// The underlying error.
        why: String,
    },
    /// The TLS handshake failed.
    #[error("TLS handshake with {address} (server name {name:?}) failed: {why}")]
    Tls {
        /// The member's address.
        address: SocketAddr,
        /// The name that its certificate must cover.
        name: String,
        /// The underlying error.
        why: String,
    },
}

/// Counts one in-flight request against a member until dropped.
#[derive(Debug)]
pub struct Load(Arc<Member>);

impl Drop for Load {
    fn drop(&mut self) {
        self.0.load.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Load {
    /// Returns the member.
    pub fn member(&self) -> &Arc<Member> {
        &self.0
    }
}

/// Counts one ejected member in a gauge until dropped.
#[derive(Debug)]
pub(super) struct EjectedCount(Gauge);

impl EjectedCount {
    pub(super) fn new(gauge: &Gauge) -> EjectedCount {
        gauge.inc();
        EjectedCount(gauge.clone())
    }
}

impl Drop for EjectedCount {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Member {
    /// Creates a healthy, idle member.
    pub fn new(address: SocketAddr) -> Member {
        Member {
            address,
            added_ms: None,
            load: AtomicUsize::new(0),
            failures: AtomicU32::new(0),
            usable_from_ms: AtomicU64::new(0),
            health: Mutex::new(Health::new()),
            connections: OnceLock::new(),
        }
    }

    /// Creates a member whose slow start begins at `now_ms`.
    pub(super) fn added(address: SocketAddr, now_ms: u64) -> Member {
        Member { added_ms: Some(now_ms), ..Member::new(address) }
    }

    /// Returns a weight that grows linearly to [`FULL_WEIGHT`] during the slow start.
    pub(super) fn weight(&self, slow_start_seconds: u16, now_ms: u64) -> u32 {
        let Some(added_ms) = self.added_ms else { return FULL_WEIGHT };
        let age_ms = now_ms.saturating_sub(added_ms);
        let window_ms = u64::from(slow_start_seconds) * 1000;
        if age_ms >= window_ms {
            return FULL_WEIGHT;
        }
        INITIAL_WEIGHT + (u64::from(FULL_WEIGHT - INITIAL_WEIGHT) * age_ms / window_ms) as u32
    }

    /// Returns the number of requests in flight.
    pub fn load(&self) -> usize {
        self.load.load(Ordering::Relaxed)
    }

    /// Counts a request until the returned guard is dropped.
    pub fn start_request(self: &Arc<Self>) -> Load {
        self.load.fetch_add(1, Ordering::Relaxed);
        Load(Arc::clone(self))
    }

    /// Returns whether the member is skipped after a recent connection failure.
    pub fn is_backing_off(&self, now_ms: u64) -> bool {
        self.usable_from_ms.load(Ordering::Relaxed) > now_ms
    }

    /// Returns whether the member is ejected because its HTTP requests fail.
    pub fn is_ejected(&self) -> bool {
        self.health().is_ejected()
    }

    /// Returns why the member is ejected, as in the metric of ejections.
    pub(crate) fn ejection_reason(&self) -> Option<&'static str> {
        self.health().ejected_for().map(Failure::as_str)
    }

    /// Returns whether the member is ejected and no probe is due.
    pub(super) fn is_skipped(&self) -> bool {
        self.health().is_skipped(clock::now_ms())
    }

    pub(super) fn health(&self) -> MutexGuard<'_, Health<EjectedCount>> {
        self.health.lock()
    }

    /// Starts or extends the backoff.
    pub(crate) fn record_failure(&self) {
        let failures = self.failures.fetch_add(1, Ordering::Relaxed).min(10);
        let pause = (BACKOFF_MS.0 << failures).min(BACKOFF_MS.1);
        self.usable_from_ms.store(clock::now_ms() + pause, Ordering::Relaxed);
    }

    /// Resets the backoff.
    pub(crate) fn record_success(&self) {
        // Avoid a shared write on every request.
        if self.failures.load(Ordering::Relaxed) > 0 {
            self.failures.store(0, Ordering::Relaxed);
            self.usable_from_ms.store(0, Ordering::Relaxed);
        }
    }

    /// Closes connections that were idle for too long.
    pub fn sweep(&self) {
        if let Some(connections) = self.connections.get() {
            connections.sweep();
        }
    }

    /// Tells the open connections that this member has left its endpoints.
    pub(super) fn signal_removal(&self) {
        if let Some(connections) = self.connections.get() {
            connections.signal_removal();
        }
    }

    pub(crate) fn connections(&self) -> &Connections {
        self.connections.get_or_init(Box::default)
    }

    /// Opens a TCP connection; a `connect_ms` of 0 disables the timeout. A failure starts the backoff.
    pub(crate) async fn connect(&self, connect_ms: u64) -> Result<TcpStream, ConnectError> {
        let connecting = TcpStream::connect(self.address);
        let result = match connect_ms {
            0 => connecting.await,
            ms => match tokio::time::timeout(Duration::from_millis(ms), connecting).await {
                Ok(result) => result,
                Err(_) => {
                    self.record_failure();
                    return Err(ConnectError::TimedOut { address: self.address, ms });
                }
            },
        };
        let stream = result.map_err(|e| self.refused(&e.to_string()))?;
        socket::configure(&stream).map_err(|e| self.refused(&e.to_string()))?;
        Ok(stream)
    }

    /// Opens a connected, non-blocking UDP socket. A missing route starts the backoff.
    pub(crate) fn connect_udp(&self) -> io::Result<UdpSocket> {
        let socket = address_family::connect_udp(self.address).inspect_err(|error| {
            if address_family::means_no_route(error) {
                self.record_failure();
            }
        })?;
        socket.set_nonblocking(true)?;
        Ok(socket)
    }

    fn refused(&self, why: &str) -> ConnectError {
        self.record_failure();
        ConnectError::Refused { address: self.address, why: why.to_owned() }
    }
}
