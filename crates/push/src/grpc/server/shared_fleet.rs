//! Shares a fleet between its publisher and its sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::signal::{FLEET, QUERY, Signal};
use crate::fleet::{Fleet, FleetChange, Published};
use crate::server_session::Interest;
use crate::{ViewQuery, limits};

/// A cloneable handle to a fleet. The lock is held only for short steps without I/O.
///
/// A panic does not poison the lock: agents verify digests, so continuing is safer than closing every session.
#[derive(Clone)]
pub struct SharedFleet {
    fleet: Arc<Mutex<Fleet>>,
    subscribers: Arc<Mutex<Subscribers>>,
}

#[derive(Default)]
struct Subscribers {
    newest: u64,
    all: BTreeMap<u64, Arc<Subscriber>>,
}

impl Subscribers {
    fn queryable(&self) -> impl Iterator<Item = &Arc<Subscriber>> {
        self.all.values().filter(|subscriber| subscriber.is_queryable.load(Ordering::Relaxed))
    }
}

/// A session's signal, its [`Interest`] and its unsent query.
struct Subscriber {
    /// The UID of the agent's pod.
    uid: Arc<str>,
    signal: Arc<Signal>,
    configuration: AtomicBool,
    members: AtomicBool,
    is_queryable: AtomicBool,
    query: Mutex<Option<ViewQuery>>,
}

/// The values whose change can give the configuration lane of a session something to send.
#[derive(PartialEq, Eq)]
struct ConfigRevision {
    serial: u64,
    may_push: bool,
    gate: u64,
}

impl ConfigRevision {
    fn of(fleet: &Fleet) -> ConfigRevision {
        ConfigRevision { serial: fleet.serial(), may_push: fleet.may_push(), gate: fleet.gate.revision() }
    }
}

/// Unsubscribes when dropped.
pub(super) struct Subscription {
    subscribers: Arc<Mutex<Subscribers>>,
    subscriber: Arc<Subscriber>,
    number: u64,
}

impl Subscription {
    /// Sets which changes wake the session. The fleet must be locked.
    pub(super) fn set_interest(&self, interest: Interest) {
        self.subscriber.configuration.store(interest.configuration, Ordering::Relaxed);
        self.subscriber.members.store(interest.members, Ordering::Relaxed);
    }

    /// Sets whether the session gets queries.
    pub(super) fn set_queryable(&self, is_queryable: bool) {
        self.subscriber.is_queryable.store(is_queryable, Ordering::Relaxed);
    }

    pub(super) fn take_query(&self) -> Option<ViewQuery> {
        self.subscriber.query.lock().take()
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.subscribers.lock().all.remove(&self.number);
    }
}

impl SharedFleet {
    /// Wraps a fleet.
    pub fn new(fleet: Fleet) -> SharedFleet {
        SharedFleet { fleet: Arc::new(Mutex::new(fleet)), subscribers: Arc::default() }
    }

    /// Publishes a change and wakes the sessions that can send it.
    pub fn publish(&self, change: FleetChange) -> Published {
        self.change(|fleet| fleet.publish(change))
    }

    /// Runs a closure that may publish or open the load gate, then wakes the sessions that are not waiting for an ACK
    /// in a changed lane.
    pub fn change<T>(&self, publish: impl FnOnce(&mut Fleet) -> T) -> T {
        let mut fleet = self.lock();
        let config_before = ConfigRevision::of(&fleet);
        let members_before = fleet.members().version();
        let value = publish(&mut fleet);
        let config_changed = ConfigRevision::of(&fleet) != config_before;
        let members_changed = fleet.members().version() != members_before;
        drop(fleet);

        if config_changed || members_changed {
            self.wake_if(|subscriber| {
                (config_changed && subscriber.configuration.load(Ordering::Relaxed))
                    || (members_changed && subscriber.members.load(Ordering::Relaxed))
            });
        }
        value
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
        self.wake_if(|_| true);
    }

    fn wake_if(&self, is_affected: impl Fn(&Subscriber) -> bool) {
        let subscribers = self.subscribers.lock();
        for subscriber in subscribers.all.values() {
            if is_affected(subscriber) {
                subscriber.signal.notify(FLEET);
            }
        }
    }

    /// Returns the pod UIDs of the agents that are served, and whose protocol version has traffic views.
    pub fn queryable_agents(&self) -> BTreeSet<Arc<str>> {
        self.subscribers.lock().queryable().map(|subscriber| Arc::clone(&subscriber.uid)).collect()
    }

    /// Queues a query for those of `agents` that are queryable, in place of an unsent one, and returns their pod UIDs.
    /// A query above [`limits::VIEW_QUERY`] is sent to no agent.
    pub fn query(&self, query: &ViewQuery, agents: &BTreeSet<Arc<str>>) -> BTreeSet<Arc<str>> {
        let mut asked = BTreeSet::new();
        if query.body.len() > limits::VIEW_QUERY {
            return asked;
        }

        let subscribers = self.subscribers.lock();
        for subscriber in subscribers.queryable().filter(|subscriber| agents.contains(&subscriber.uid)) {
            *subscriber.query.lock() = Some(query.clone());
            subscriber.signal.notify(QUERY);
            asked.insert(Arc::clone(&subscriber.uid));
        }
        asked
    }

    /// Subscribes the signal of an agent's session to all changes.
    pub(super) fn subscribe(&self, uid: &str, signal: &Arc<Signal>) -> Subscription {
        let subscriber = Arc::new(Subscriber {
            uid: uid.into(),
            signal: Arc::clone(signal),
            configuration: true.into(),
            members: true.into(),
            is_queryable: false.into(),
            query: Mutex::default(),
        });
        let mut subscribers = self.subscribers.lock();
        subscribers.newest += 1;
        let number = subscribers.newest;
        subscribers.all.insert(number, Arc::clone(&subscriber));
        Subscription { subscribers: Arc::clone(&self.subscribers), subscriber, number }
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

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use proxy_api::Key;

    use super::*;
    use crate::fleet::Item;

    #[test]
    fn a_change_wakes_only_the_sessions_that_can_send_it() {
        let fleet = SharedFleet::new(Fleet::new(1));
        fleet.publish(FleetChange::default());
        let sessions = [(false, false), (false, true), (true, false), (true, true)].map(|(configuration, members)| {
            let signal = Arc::new(Signal::default());
            let subscription = fleet.subscribe("uid", &signal);
            subscription.set_interest(Interest { configuration, members });
            (signal, subscription)
        });
        let context = || Context::from_waker(Waker::noop());
        let woken = || sessions.each_ref().map(|(signal, _)| signal.poll_take(&mut context()).is_ready());
        fleet.publish(FleetChange { members: vec![("s".into(), Some([].into()))], ..FleetChange::default() });
        assert_eq!(woken(), [false, true, false, true]);
        let item = Item { key: Key::new("fragment", "a"), body: "1".into(), secrets: Vec::new() };
        fleet.publish(FleetChange { puts: vec![item], ..FleetChange::default() });
        assert_eq!(woken(), [false, false, true, true]);
        fleet.raise_epoch(2);
        assert_eq!(woken(), [true; 4]);
    }
}
