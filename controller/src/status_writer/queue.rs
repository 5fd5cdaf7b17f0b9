//! Schedules writes round-robin across namespaces. Within each, the oldest and the newest alternate, so that a backlog
//! drains without delaying the object that someone has just applied.
//!
//! The queue holds keys, not contents, so a write always uses the latest state. Times are monotonic microseconds.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

use translate::ObjectId;

/// One second in microseconds.
pub(super) const SECOND: u64 = 1_000_000;
/// The minimum and maximum polling interval for an object that waits for proxies.
const POLL_INTERVAL_US: (u64, u64) = (SECOND / 4, 30 * SECOND);

/// Status and Events are queued separately, so that a failure of one does not block the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Part {
    Status,
    Events,
}

pub(super) type Key = (ObjectId, Part);

/// A rate limit: `burst` tokens at once, then one per `every_us`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rate {
    pub(super) burst: u64,
    pub(super) every_us: u64,
}

impl Rate {
    /// Returns a rate whose burst is the writes of one second. `writes` must not be 0.
    pub(super) const fn per_second(writes: u64) -> Rate {
        Rate { burst: writes, every_us: SECOND.div_ceil(writes) }
    }
}

/// A token bucket, kept as the time at which it is full again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bucket {
    full_at: u64,
}

impl Bucket {
    /// Returns from when the bucket has a token.
    pub(super) fn token_at(self, rate: Rate) -> u64 {
        self.full_at.saturating_sub(rate.burst.saturating_sub(1) * rate.every_us)
    }

    /// Takes tokens, even if the bucket has fewer.
    pub(super) fn take(&mut self, tokens: u64, rate: Rate, now: u64) {
        self.full_at = self.full_at.max(now) + tokens * rate.every_us;
    }
}

/// The rate limits of a queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The limit across all keys.
    pub(super) all: Rate,
    /// The limit per key, which bounds flapping objects and write loops with other controllers.
    pub(super) each: Rate,
    /// The cap of the exponential backoff, which starts at one second.
    pub(super) longest_retry_us: u64,
}

/// The result of checking a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action<T> {
    /// The API server is up to date.
    Nothing,
    /// Nothing to write yet; the key must be polled.
    Later,
    /// This write is missing.
    Write(T),
}

/// The times at which keys are checked again. The two sets take turns, so a backlog in one does not stop the other.
#[derive(Debug, Default)]
struct Timers {
    /// Write retries, and polls of objects that have not waited long.
    urgent: BTreeSet<(u64, Key)>,
    /// Polls at the maximum interval. A tenant can keep thousands of objects waiting.
    background: BTreeSet<(u64, Key)>,
    background_is_next: bool,
}

impl Timers {
    fn remove(&mut self, at: u64, key: &Key) {
        let timer = (at, key.clone());
        self.urgent.remove(&timer);
        self.background.remove(&timer);
    }

    fn next(&self) -> Option<u64> {
        self.urgent.first().into_iter().chain(self.background.first()).map(|(at, _)| *at).min()
    }

    fn pop_due(&mut self, now: u64) -> Option<Key> {
        let is_due = |timers: &BTreeSet<(u64, Key)>| timers.first().is_some_and(|(at, _)| *at <= now);
        let takes_background = match (is_due(&self.urgent), is_due(&self.background)) {
            (false, false) => return None,
            (true, true) => self.background_is_next,
            (_, is_background_due) => is_background_due,
        };

        self.background_is_next = !takes_background;
        let timers = if takes_background { &mut self.background } else { &mut self.urgent };
        timers.pop_first().map(|(_, key)| key)
    }
}

#[derive(Clone, Copy, Debug, Default)]
enum Slot {
    /// Handed to the caller for a check.
    #[default]
    Checking,
    /// Queued in its namespace with this sequence number.
    Ready(u64),
    /// To be checked again at this time.
    Timer(u64),
    /// Being written.
    InFlight,
}

#[derive(Debug, Default)]
struct Entry {
    slot: Slot,
    bucket: Bucket,
    failures: u32,
    retry_at: u64,
    /// Since when the key has needed a write.
    stale_since: Option<u64>,
    /// Since when the key has been waiting for proxies.
    awaited_since: Option<u64>,
}

impl Entry {
    /// Returns when the key may be written, must be polled, or can be forgotten.
    fn next_check<T>(&mut self, action: &Action<T>, rate: Rate, now: u64) -> u64 {
        match action {
            Action::Write(_) => self.bucket.token_at(rate).max(self.retry_at),
            // The interval grows with the time that the key has waited.
            Action::Later => {
                let awaited_us = now - *self.awaited_since.get_or_insert(now);
                now + (awaited_us / 2).clamp(POLL_INTERVAL_US.0, POLL_INTERVAL_US.1)
            }
            // Keep the entry until its token bucket has refilled.
            Action::Nothing => {
                self.awaited_since = None;
                self.bucket.full_at
            }
        }
    }
}

/// A fair, rate-limited work queue without I/O.
#[derive(Debug)]
pub(super) struct Queue {
    limits: Limits,
    bucket: Bucket,
    paused_until: u64,
    entries: HashMap<Key, Entry>,
    /// Ready keys by namespace and sequence number.
    ready: BTreeMap<(Box<str>, u64), Key>,
    timers: Timers,
    last_ticket: u64,
    /// The namespace that had the last turn.
    served: Box<str>,
    /// Whether this round takes the newest key of each namespace.
    takes_newest: bool,
    depth: usize,
}

impl Queue {
    pub(super) fn new(limits: Limits) -> Queue {
        Queue {
            limits,
            bucket: Bucket::default(),
            paused_until: 0,
            entries: HashMap::new(),
            ready: BTreeMap::new(),
            timers: Timers::default(),
            last_ticket: 0,
            served: Box::default(),
            takes_newest: false,
            depth: 0,
        }
    }

    /// Returns the number of keys that need a write.
    pub(super) fn depth(&self) -> usize {
        self.depth
    }

    /// Returns how long a key has been waiting for proxies.
    pub(super) fn awaited_us(&self, key: &Key, now: u64) -> u64 {
        self.entries.get(key).and_then(|entry| entry.awaited_since).map_or(0, |since| now - since)
    }

    /// Restarts the wait for proxies after the object changed.
    pub(super) fn touched(&mut self, key: &Key) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.awaited_since = None;
        }
    }

    /// Schedules a key according to the result of its check.
    pub(super) fn schedule<T>(&mut self, key: &Key, action: &Action<T>, now: u64) {
        let entry = self.entries.entry(key.clone()).or_default();
        let namespace = &key.0.key().namespace;
        let is_stale = matches!(action, Action::Write(_));

        // Take the key out of its slot, unless it is being written or can keep its turn.
        match entry.slot {
            Slot::InFlight => return,
            Slot::Ready(_) if is_stale => return,
            Slot::Ready(ticket) => {
                self.ready.remove(&(namespace.as_str().into(), ticket));
            }
            Slot::Timer(at) => self.timers.remove(at, key),
            Slot::Checking => {}
        }

        self.depth = self.depth + usize::from(is_stale) - usize::from(entry.stale_since.is_some());
        entry.stale_since = if is_stale { entry.stale_since.or(Some(now)) } else { None };

        let at = entry.next_check(action, self.limits.each, now);
        if at > now {
            entry.slot = Slot::Timer(at);
            let is_background = matches!(action, Action::Later) && at - now == POLL_INTERVAL_US.1;
            let timers = if is_background { &mut self.timers.background } else { &mut self.timers.urgent };
            timers.insert((at, key.clone()));
        } else if is_stale {
            self.last_ticket += 1;
            entry.slot = Slot::Ready(self.last_ticket);
            self.ready.insert((namespace.as_str().into(), self.last_ticket), key.clone());
        } else {
            self.entries.remove(key);
        }
    }

    /// Makes the keys that wait for proxies due now, and returns their number.
    pub(super) fn wake_waiting(&mut self, now: u64) -> u64 {
        let mut woken = 0;
        for (key, entry) in self.entries.iter_mut().filter(|(_, it)| it.awaited_since.is_some()) {
            if let Slot::Timer(at) = entry.slot
                && entry.stale_since.is_none()
            {
                // An overdue key keeps its turn.
                let due = at.min(now);
                self.timers.remove(at, key);
                self.timers.urgent.insert((due, key.clone()));
                entry.slot = Slot::Timer(due);
                woken += 1;
            }
        }
        woken
    }

    /// Returns whether any key waits for proxies.
    pub(super) fn has_waiting(&self) -> bool {
        self.entries.values().any(|entry| entry.awaited_since.is_some())
    }

    /// Returns whether any write waits for its turn.
    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Returns when the next timer expires.
    pub(super) fn next_timer(&self) -> Option<u64> {
        self.timers.next()
    }

    /// Replaces the limit across all keys.
    pub(super) fn set_rate(&mut self, rate: Rate) {
        self.limits.all = rate;
    }

    /// Pops a key whose timer expired. The caller must [`Queue::schedule`] it.
    pub(super) fn due(&mut self, now: u64) -> Option<Key> {
        let key = self.timers.pop_due(now)?;
        self.entries.get_mut(&key)?.slot = Slot::Checking;
        Some(key)
    }

    /// Pops a key that may be written now. The caller must send or reschedule it.
    pub(super) fn pop_ready(&mut self, now: u64) -> Option<Key> {
        if now < self.bucket.token_at(self.limits.all).max(self.paused_until) {
            return None;
        }

        // The turn goes to the next namespace. After the last one, a new round starts.
        let later = self.ready.range((Bound::Excluded((self.served.clone(), u64::MAX)), Bound::Unbounded)).next();
        let (oldest, _) = later.or(self.ready.first_key_value())?;
        if later.is_none() {
            self.takes_newest = !self.takes_newest;
        }

        let (newest, _) = self.ready.range(..=(oldest.0.clone(), u64::MAX)).next_back()?;
        let slot = if self.takes_newest { newest.clone() } else { oldest.clone() };
        let key = self.ready.remove(&slot)?;
        self.served = slot.0;
        self.entries.get_mut(&key)?.slot = Slot::Checking;
        Some(key)
    }

    /// Marks a write as in flight.
    pub(super) fn sent(&mut self, key: &Key, now: u64) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        entry.slot = Slot::InFlight;
        entry.bucket.take(1, self.limits.each, now);
        self.bucket.take(1, self.limits.all, now);
    }

    /// Records a success and returns how long the key was stale. The caller must reschedule it.
    pub(super) fn written(&mut self, key: &Key, now: u64) -> u64 {
        let Some(entry) = self.entries.get_mut(key) else { return 0 };
        entry.slot = Slot::Checking;
        entry.failures = 0;
        let since = entry.stale_since.take();
        self.depth -= usize::from(since.is_some());
        now - since.unwrap_or(now)
    }

    /// Records a failure or an unknown outcome. The caller must reschedule the key.
    pub(super) fn failed(&mut self, key: &Key, now: u64) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        entry.retry_at = now + (SECOND << entry.failures.min(20)).min(self.limits.longest_retry_us);
        entry.slot = Slot::Checking;
        entry.failures = entry.failures.saturating_add(1);
    }

    /// Blocks all writes until the given time.
    pub(super) fn pause(&mut self, until: u64) {
        self.paused_until = self.paused_until.max(until);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use translate::NamespacedName;
    use translate::ObjectKind;

    use super::*;

    const LIMITS: Limits = Limits {
        all: Rate { burst: 2, every_us: SECOND / 2 },
        each: Rate { burst: 3, every_us: 10 * SECOND },
        longest_retry_us: 60 * SECOND,
    };
    const WRITE: Action<()> = Action::Write(());

    fn key(namespace: impl ToString, name: u32) -> Key {
        (ObjectId::new(ObjectKind::Ingress, NamespacedName::new(namespace.to_string(), name.to_string())), Part::Status)
    }

    #[test]
    fn a_namespace_with_a_thousand_writes_delays_another_by_one() {
        let mut queue = Queue::new(LIMITS);
        let keys = (0..1_000).map(|name| key("loud", name)).chain([key("quiet", 0), key("loud", 0)]);
        keys.for_each(|key| queue.schedule(&key, &WRITE, 0));
        assert_eq!(queue.depth(), 1_001);
        let turns = [(); 4].map(|()| queue.pop_ready(0).unwrap());
        assert_eq!(turns, [key("loud", 0), key("quiet", 0), key("loud", 999), key("loud", 1)]);
    }

    #[test]
    fn a_new_object_waits_for_at_most_two_rounds_whatever_the_backlog() {
        for namespaces in 1..=3 {
            let mut queue = Queue::new(LIMITS);
            (0..40_000).for_each(|name| queue.schedule(&key(name % namespaces, name), &WRITE, 0));
            for new in (40_000..40_010).map(|name| key(name % namespaces, name)) {
                queue.schedule(&new, &WRITE, 0);
                assert!((0..2 * namespaces).any(|_| queue.pop_ready(0).unwrap() == new), "{namespaces} namespaces");
            }
        }
    }

    #[test]
    fn waiting_keys_take_turns_even_if_all_are_woken_before_each_check() {
        let mut queue = Queue::new(LIMITS);
        (0..3).for_each(|name| queue.schedule(&key("a", name), &Action::<()>::Later, 0));
        for now in 1..=6 {
            queue.wake_waiting(now);
            let checked = queue.due(now).unwrap();
            assert_eq!(checked, key("a", u32::try_from(now - 1).unwrap() % 3));
            queue.schedule(&checked, &Action::<()>::Later, now);
        }
    }

    #[test]
    fn a_retry_and_a_new_object_take_turns_with_a_backlog_of_objects_that_have_waited_long() {
        let later = Action::<()>::Later;
        let mut queue = Queue::new(LIMITS);
        for now in [0, 60 * SECOND] {
            (0..1_000).for_each(|name| queue.schedule(&key("loud", name), &later, now));
        }

        let now = 100 * SECOND;
        queue.schedule(&key("quiet", 0), &later, now);
        queue.schedule(&key("quiet", 1), &WRITE, now);
        let failed = queue.pop_ready(now).unwrap();
        queue.failed(&failed, now);
        queue.schedule(&failed, &WRITE, now);

        let checks = [(); 4].map(|()| queue.due(now + SECOND).unwrap());
        assert_eq!(checks, [key("quiet", 0), key("loud", 0), key("quiet", 1), key("loud", 1)]);
    }

    #[test]
    fn failed_writes_back_off_despite_new_changes() {
        let (mut queue, mut tries) = (Queue::new(LIMITS), Vec::new());
        for second in 0..200 {
            queue.schedule(&key("a", 0), &WRITE, second * SECOND);
            if let Some(key) = queue.pop_ready(second * SECOND) {
                queue.sent(&key, second * SECOND);
                queue.failed(&key, second * SECOND);
                tries.push(second);
            }
        }
        assert_eq!(tries, [0, 1, 3, 10, 20, 36, 68, 128, 188]);
    }

    proptest! {
        #[test]
        fn the_queue_drains_within_its_rate_limits(
            steps in prop::collection::vec((0..8u32, any::<bool>(), any::<bool>()), 0..200),
        ) {
            let (mut queue, mut stale, mut sent) = (Queue::new(LIMITS), BTreeSet::new(), Vec::new());
            let mut flying: Vec<Key> = Vec::new();
            for step in 0..1_000 {
                let (now, step) = (step * SECOND / 5, steps.get(usize::try_from(step).unwrap()));
                let mut checks: Vec<_> = std::iter::from_fn(|| queue.due(now)).collect();
                if let Some((name, is_stale, _)) = step {
                    let key = key(name % 3, *name);
                    if *is_stale { stale.insert(key.clone()) } else { stale.remove(&key) };
                    queue.schedule(&key, if *is_stale { &WRITE } else { &Action::Nothing }, now);
                }
                for key in flying.drain(..) {
                    if step.is_some_and(|(.., fails)| *fails) {
                        queue.failed(&key, now);
                    } else {
                        queue.written(&key, now);
                        stale.remove(&key);
                    }
                    checks.push(key);
                }
                for key in checks {
                    queue.schedule(&key, if stale.contains(&key) { &WRITE } else { &Action::Nothing }, now);
                }
                prop_assert_eq!(queue.depth(), stale.len());
                while let Some(key) = queue.pop_ready(now) {
                    prop_assert!(stale.contains(&key));
                    queue.sent(&key, now);
                    sent.push((now, key.clone()));
                    for (rate, only) in [(LIMITS.all, None), (LIMITS.each, Some(&key))] {
                        let earlier = sent.iter().rev().filter(|(_, key)| only.is_none_or(|only| only == key));
                        for (count, (at, _)) in (1..).zip(earlier) {
                            prop_assert!(count <= rate.burst + (now - at) / rate.every_us);
                        }
                    }
                    flying.push(key);
                }
            }
            prop_assert!(stale.is_empty() && queue.entries.is_empty() && queue.timers.next().is_none(), "{queue:?}");
        }
    }
}
