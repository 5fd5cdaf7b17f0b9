//! Shares a fleet between its publisher and its sessions.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::signal::Signal;
use crate::fleet::{Fleet, FleetChange, Published};

/// A cloneable handle to a fleet. The lock is held only for short steps without I/O.
///
/// A panic does not poison the lock: agents verify digests, so continuing is safer than closing every session.
#[derive(Clone)]
pub struct SharedFleet {
    fleet: Arc<Mutex<Fleet>>,
    subscribers: Arc<Mutex<Subscribers>>,
}

/// The signals to notify of a change, each with its bits.
#[derive(Default)]
struct Subscribers {
    newest: u64,
    signals: HashMap<u64, (Arc<Signal>, u8)>,
}

/// Unsubscribes when dropped.
pub(super) struct Subscription {
    subscribers: Arc<Mutex<Subscribers>>,
    number: u64,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.subscribers.lock().signals.remove(&self.number);
    }
}

impl SharedFleet {
    /// Wraps a fleet.
    pub fn new(fleet: Fleet) -> SharedFleet {
        SharedFleet { fleet: Arc::new(Mutex::new(fleet)), subscribers: Arc::default() }
    }

    /// Publishes a change and wakes every session.
    pub fn publish(&self, change: FleetChange) -> Published {
        let published = self.lock().publish(change);
        self.wake();
        published
    }

    /// Raises the epoch and wakes every session.
    pub fn raise_epoch(&self, epoch: u64) {
        self.lock().raise_epoch(epoch);
        self.wake();
    }

    /// Runs a short closure with the fleet locked. Call [`SharedFleet::wake`] after a change.
    pub fn with<T>(&self, step: impl FnOnce(&mut Fleet) -> T) -> T {
        step(&mut self.lock())
    }

    /// Wakes every session.
    pub fn wake(&self) {
        self.subscribers.lock().signals.values().for_each(|(signal, bits)| signal.notify(*bits));
    }

    /// Subscribes a signal to changes.
    pub(super) fn subscribe(&self, signal: &Arc<Signal>, bits: u8) -> Subscription {
        let mut subscribers = self.subscribers.lock();
        subscribers.newest += 1;
        let number = subscribers.newest;
        subscribers.signals.insert(number, (Arc::clone(signal), bits));
        Subscription { subscribers: Arc::clone(&self.subscribers), number }
    }

    fn lock(&self) -> MutexGuard<'_, Fleet> {
        self.fleet.lock()
    }
}

impl std::fmt::Debug for SharedFleet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.with(|fleet| std::fmt::Debug::fmt(fleet, f))
    }
}
