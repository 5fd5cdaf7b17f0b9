//! One member of a member set: its load, its health, and its kept connections.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::net::TcpStream;

use super::connections::Connections;
use crate::clock;

/// How long a member that refused a connection is passed over, in milliseconds: at first, and at most.
const BACKOFF_MS: (u64, u64) = (500, 10_000);

/// One address that requests go to.
#[derive(Debug)]
pub struct Member {
    /// Where it is.
    pub address: SocketAddr,
    load: AtomicUsize,
    failures: AtomicU32,
    usable_from_ms: AtomicU64,
    /// Made with the first connection: most members never have one.
    connections: OnceLock<Box<Connections>>,
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// It took too long.
    #[error("connecting to {address} timed out after {ms} ms")]
    TimedOut {
        /// The member.
        address: SocketAddr,
        /// The limit.
        ms: u64,
    },
    /// It was refused, or there is no way there.
    #[error("failed to connect to {address}: {why}")]
    Refused {
        /// The member.
        address: SocketAddr,
        /// What the operating system or the peer says.
        why: String,
    },
    /// The TLS handshake failed.
    #[error("TLS handshake with {address} (server name {name}) failed: {why}")]
    Tls {
        /// The member.
        address: SocketAddr,
        /// The name that its certificate must cover.
        name: String,
        /// What is wrong.
        why: String,
    },
}

/// Counts one request as load of its member for as long as it lives.
#[derive(Debug)]
pub struct Load(Arc<Member>);

impl Drop for Load {
    fn drop(&mut self) {
        self.0.load.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Load {
    /// The member.
    pub fn member(&self) -> &Arc<Member> {
        &self.0
    }
}

impl Member {
    /// A member that nothing is known about.
    pub fn new(address: SocketAddr) -> Member {
        Member {
            address,
            load: AtomicUsize::new(0),
            failures: AtomicU32::new(0),
            usable_from_ms: AtomicU64::new(0),
            connections: OnceLock::new(),
        }
    }

    /// Requests under way.
    pub fn load(&self) -> usize {
        self.load.load(Ordering::Relaxed)
    }

    /// Counts one request more.
    pub fn start_request(self: &Arc<Self>) -> Load {
        self.load.fetch_add(1, Ordering::Relaxed);
        Load(Arc::clone(self))
    }

    /// Whether it refused a connection a moment ago.
    pub fn is_backing_off(&self, now_ms: u64) -> bool {
        self.usable_from_ms.load(Ordering::Relaxed) > now_ms
    }

    fn record_failure(&self) {
        let failures = self.failures.fetch_add(1, Ordering::Relaxed).min(10);
        let pause = (BACKOFF_MS.0 << failures).min(BACKOFF_MS.1);
        self.usable_from_ms.store(clock::now_ms() + pause, Ordering::Relaxed);
    }

    /// It has answered.
    pub(crate) fn record_success(&self) {
        // Written only when it changes: every request comes by here.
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

    /// A TCP connection within so many milliseconds; 0 is without limit. After a failure the member is passed over for a while.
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

    fn refused(&self, why: &str) -> ConnectError {
        self.record_failure();
        ConnectError::Refused { address: self.address, why: why.to_owned() }
    }
}

/// Chooses a member: the less loaded of two that are drawn at random, passing over those that were tried for this request
/// and those that refused a connection a moment ago, as long as there are others.
///
/// `draw(n)` gives a number below `n`.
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
    // A second one that differs from the first, all with the same chance.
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

    /// Draws every pair of numbers once.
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
    fn members_that_were_tried_or_refused_a_connection_are_passed_over() {
        let members = members(4);
        members[3].record_failure();
        let tried = [members[0].address, members[1].address];
        assert!(choices(&members, &tried).iter().all(|n| *n == 2));
    }

    #[test]
    fn a_member_that_refused_is_used_rather_than_none_and_one_that_works_again_is_as_before() {
        let members = members(2);
        members.iter().for_each(|m| m.record_failure());
        assert!(choices(&members, &[members[0].address]).iter().all(|n| *n == 1));
        assert!(choose(&[], &[], 0, |_| 0).is_none());
        members[0].record_success();
        assert!(!members[0].is_backing_off(clock::now_ms()));
    }
}
