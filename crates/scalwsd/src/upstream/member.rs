//! Tracks the load, passive health and idle connections of one member.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::net::TcpStream;

use super::connections::Connections;
use crate::clock;

/// The initial and maximum time that a member is skipped after a connection failure.
const BACKOFF_MS: (u64, u64) = (500, 10_000);

/// An upstream endpoint.
#[derive(Debug)]
pub struct Member {
    /// The endpoint's address.
    pub address: SocketAddr,
    load: AtomicUsize,
    failures: AtomicU32,
    usable_from_ms: AtomicU64,
    /// Allocated lazily, because most members are never used.
    connections: OnceLock<Box<Connections>>,
}

/// An error while connecting to a member.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The connect timeout expired.
    #[error("connecting to {address} timed out after {ms} ms")]
    TimedOut {
        /// Returns the member.
        address: SocketAddr,
        /// The timeout in milliseconds.
        ms: u64,
    },
    /// The connection was refused or the member is unreachable.
    #[error("failed to connect to {address}: {why}")]
    Refused {
        /// Returns the member.
        address: SocketAddr,
        /// The underlying error.
        why: String,
    },
    /// The TLS handshake failed.
    #[error("TLS handshake with {address} (server name {name}) failed: {why}")]
    Tls {
        /// Returns the member.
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

impl Member {
    /// Creates a healthy, idle member.
    pub fn new(address: SocketAddr) -> Member {
        Member {
            address,
            load: AtomicUsize::new(0),
            failures: AtomicU32::new(0),
            usable_from_ms: AtomicU64::new(0),
            connections: OnceLock::new(),
        }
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
        stream.set_nodelay(true).map_err(|e| self.refused(&e.to_string()))?;
        Ok(stream)
    }

    /// Opens a connected, non-blocking UDP socket. A missing route starts the backoff.
    pub(crate) fn connect_udp(&self) -> io::Result<UdpSocket> {
        let any: IpAddr =
            if self.address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((any, 0))?;
        socket.set_nonblocking(true)?;
        socket.connect(self.address).inspect_err(|_| self.record_failure())?;
        Ok(socket)
    }

    fn refused(&self, why: &str) -> ConnectError {
        self.record_failure();
        ConnectError::Refused { address: self.address, why: why.to_owned() }
    }
}

/// Selects the less loaded of two random members (power of two choices). Members that were tried or are backing off are
/// used only if there is no other.
///
/// `draw(n)` returns a random number below `n`.
pub fn choose<'a>(
    members: &'a [Arc<Member>],
    tried: &[SocketAddr],
    now_ms: u64,
    mut draw: impl FnMut(usize) -> usize,
) -> Option<&'a Arc<Member>> {
    let count = members.len();
    if count <= 1 {
        return members.first();
    }
    let first = draw(count);
    // Uniform over the members other than the first.
    let second = (first + 1 + draw(count - 1)) % count;
    let good = |m: &Arc<Member>| !tried.contains(&m.address) && !m.is_backing_off(now_ms);
    let (a, b) = (members.get(first)?, members.get(second)?);
    match (good(a), good(b)) {
        (true, true) if b.load() < a.load() => Some(b),
        (true, _) => Some(a),
        (false, true) => Some(b),
        (false, false) => {
            let around = || members.iter().cycle().skip(first).take(count);
            around().find(|m| good(m)).or_else(|| around().find(|m| !tried.contains(&m.address))).or(Some(a))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(count: u16) -> Vec<Arc<Member>> {
        (0..count).map(|n| Arc::new(Member::new(SocketAddr::from(([10, 0, 0, 1], 1000 + n))))).collect()
    }

    /// Returns the selection for every possible pair of random numbers.
    fn choices(members: &[Arc<Member>], tried: &[SocketAddr]) -> Vec<u16> {
        let mut chosen = Vec::new();
        for first in 0..members.len() {
            for second in 0..members.len() - 1 {
                let mut draws = [first, second].into_iter();
                let member = choose(members, tried, clock::now_ms(), |_| draws.next().unwrap()).unwrap();
                chosen.push(member.address.port() - 1000);
            }
        }
        chosen
    }

    #[test]
    fn the_less_loaded_of_two_gets_the_request() {
        let members = members(3);
        let _loads = [members[0].start_request(), members[0].start_request(), members[1].start_request()];
        let chosen = choices(&members, &[]);
        assert_eq!(chosen.iter().filter(|n| **n == 0).count(), 0);
        assert_eq!(chosen.iter().filter(|n| **n == 1).count(), 2);
        assert_eq!(chosen.iter().filter(|n| **n == 2).count(), 4);
    }

    #[test]
    fn load_ends_with_its_request() {
        let members = members(1);
        let load = members[0].start_request();
        assert_eq!(members[0].load(), 1);
        drop(load);
        assert_eq!(members[0].load(), 0);
    }

    #[test]
    fn tried_and_failing_members_are_skipped() {
        let members = members(4);
        members[3].record_failure();
        let tried = [members[0].address, members[1].address];
        assert!(choices(&members, &tried).iter().all(|n| *n == 2));
    }

    #[test]
    fn a_failing_member_is_the_last_resort_until_it_recovers() {
        let members = members(2);
        members.iter().for_each(|m| m.record_failure());
        assert!(choices(&members, &[members[0].address]).iter().all(|n| *n == 1));
        assert!(choose(&[], &[], 0, |_| 0).is_none());
        members[0].record_success();
        assert!(!members[0].is_backing_off(clock::now_ms()));
    }
}
