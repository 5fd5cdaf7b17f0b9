//! Keeps a member's idle connections for reuse, and tells its open connections when it is removed.
//!
//! A connection carries one request at a time, also with HTTP/2. Streams that share a connection share its flow control
//! window, its stream limit and its errors, so one client could stall or reset the requests of others.

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::sender::{ConnectionKey, Sender};
use crate::clock;

/// The idle timeout of subrequests, and of requests whose listener sets none.
pub const DEFAULT_IDLE_MS: u64 = 60_000;
/// The idle connections per member and [`ConnectionKey`] that are kept until they expire.
const IDLE_KEPT: usize = 128;
/// How long further ones are kept. Under load, responses arrive in batches, and closing their connections at once would
/// make most requests pay for a new one.
const SURPLUS_IDLE_MS: u64 = 1_000;

/// Which idle connections may be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReuseLimits {
    /// The maximum time since the last response.
    pub(super) idle_ms: u64,
    /// The maximum time since the handshake.
    pub(super) age_ms: u64,
}

impl ReuseLimits {
    pub(super) fn idle_for(idle_ms: u64) -> ReuseLimits {
        ReuseLimits { idle_ms, age_ms: u64::MAX }
    }
}

/// The connections of a member.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    /// By key, most recently used last.
    idle: Mutex<Vec<(ConnectionKey, Vec<Idle>)>>,
    /// One sender for each open connection. Dropping it signals the removal.
    open: Mutex<Vec<oneshot::Sender<()>>>,
}

#[derive(Debug)]
struct Idle {
    sender: Sender,
    used_ms: u64,
}

impl Idle {
    fn is_usable(&self, now_ms: u64, limits: ReuseLimits) -> bool {
        now_ms.saturating_sub(self.used_ms) <= limits.idle_ms
            && now_ms.saturating_sub(self.sender.opened_ms) <= limits.age_ms
            && now_ms < self.sender.expires_ms
            && !self.sender.charge.is_evicted()
            && !self.sender.is_closed()
    }
}

impl Connections {
    /// Returns a ready idle connection. The member may still have closed it concurrently.
    pub(super) async fn reuse(&self, key: ConnectionKey, limits: ReuseLimits) -> Option<Sender> {
        loop {
            let mut sender = self.take(key, limits)?;
            sender.charge.set_pinned();
            if sender.finish_upload().await? {
                return Some(sender);
            }
        }
    }

    fn take(&self, key: ConnectionKey, limits: ReuseLimits) -> Option<Sender> {
        let now_ms = clock::now_ms();
        let mut all = self.idle.lock();
        let (_, idle) = all.iter_mut().find(|(theirs, _)| *theirs == key)?;

        // The unusable connections that come first are dropped, which closes them.
        while let Some(newest) = idle.pop() {
            if newest.is_usable(now_ms, limits) {
                return Some(newest.sender);
            }
        }
        None
    }

    pub(super) fn put(&self, key: ConnectionKey, sender: Sender) {
        let new = Idle { sender, used_ms: clock::now_ms() };
        let mut all = self.idle.lock();
        // Under the lock, so that `close_evicted` finds the connection.
        new.sender.charge.set_idle();
        match all.iter_mut().find(|(theirs, _)| *theirs == key) {
            Some((_, idle)) => idle.push(new),
            None => all.push((key, vec![new])),
        }
    }

    /// Returns a receiver for a new connection, which completes when the member is removed from its endpoints.
    pub(super) fn removal(&self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        let mut open = self.open.lock();
        if open.len() == open.capacity() {
            open.retain(|sender| !sender.is_closed());
            // Leaves room for as many again, so that the cost per connection is constant.
            let length = open.len();
            open.reserve(length);
        }
        open.push(sender);
        receiver
    }

    /// Completes the receivers from [`Connections::removal`].
    pub(super) fn signal_removal(&self) {
        self.open.lock().clear();
    }

    /// Drops the idle connections that the budget has evicted. This reads no socket, because it can run within a read.
    pub(super) fn close_evicted(&self) {
        for (_, idle) in self.idle.lock().iter_mut() {
            idle.retain(|idle| !idle.sender.charge.is_evicted());
        }
    }

    /// Drops expired and surplus idle connections.
    pub(crate) fn sweep(&self) {
        let now_ms = clock::now_ms();
        self.idle.lock().retain_mut(|(_, idle)| {
            idle.retain(|idle| idle.is_usable(now_ms, ReuseLimits::idle_for(idle.sender.idle_ms)));

            // The least recently used come first.
            let unneeded = idle.partition_point(|idle| now_ms.saturating_sub(idle.used_ms) > SURPLUS_IDLE_MS);
            let surplus = idle.len().saturating_sub(IDLE_KEPT);
            idle.drain(..unneeded.min(surplus));
            !idle.is_empty()
        });
    }
}
