//! Keeps a member's idle connections for reuse.
//!
//! A connection carries one request at a time, also with HTTP/2. Streams that share a connection share its flow control
//! window, its stream limit and its errors, so one client could stall or reset the requests of others.

use parking_lot::Mutex;

use super::sender::{ConnectionKey, FINISH_TIMEOUT, Sender};
use crate::clock;

/// The maximum idle connections per member and [`ConnectionKey`].
const IDLE_MAX: usize = 128;
/// The idle connection timeout.
const IDLE_MS: u64 = 60_000;

/// A member's idle connections by key, most recently used last.
#[derive(Debug, Default)]
pub(crate) struct Connections(Mutex<Vec<(ConnectionKey, Vec<Idle>)>>);

#[derive(Debug)]
struct Idle {
    sender: Sender,
    used_ms: u64,
}

impl Idle {
    fn is_usable(&self, now_ms: u64) -> bool {
        self.used_ms + IDLE_MS >= now_ms && !self.sender.is_closed()
    }
}

impl Connections {
    /// Returns a ready idle connection. The member may still have closed it concurrently.
    pub(super) async fn reuse(&self, key: ConnectionKey) -> Option<Sender> {
        loop {
            let mut sender = self.take(key)?;
            if tokio::time::timeout(FINISH_TIMEOUT, sender.is_ready()).await.ok()? {
                return Some(sender);
            }
        }
    }

    fn take(&self, key: ConnectionKey) -> Option<Sender> {
        let now_ms = clock::now_ms();
        let mut all = self.0.lock();
        let (_, idle) = all.iter_mut().find(|(theirs, _)| *theirs == key)?;
        std::iter::from_fn(|| idle.pop()).find(|idle| idle.is_usable(now_ms)).map(|idle| idle.sender)
    }

    pub(super) fn put(&self, key: ConnectionKey, sender: Sender) {
        let new = Idle { sender, used_ms: clock::now_ms() };
        let mut all = self.0.lock();
        match all.iter_mut().find(|(theirs, _)| *theirs == key) {
            Some((_, idle)) if idle.len() < IDLE_MAX => idle.push(new),
            Some(_) => {}
            None => all.push((key, vec![new])),
        }
    }

    /// Drops expired idle connections.
    pub(crate) fn sweep(&self) {
        let now_ms = clock::now_ms();
        self.0.lock().retain_mut(|(_, idle)| {
            idle.retain(|idle| idle.is_usable(now_ms));
            !idle.is_empty()
        });
    }
}
