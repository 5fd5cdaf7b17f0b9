//! Queues the reports of agents, so that the proxies of one tenant cannot delay or displace those of others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use push::ViewReport;
use translate::FleetName;

/// Holds the largest report and its repetition from each proxy of a sample.
const SHARED_FLEET_BYTES_MAX: usize = 33 << 20;
/// For all Gateway fleets of a namespace.
const TENANT_BYTES_MAX: usize = 2 << 20;
/// What a report costs besides its body, so that the number of empty ones is bounded too.
const OVERHEAD_BYTES: usize = 512;

/// A report and its authenticated sender.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) fleet: FleetName,
    /// The UID of the proxy's pod.
    pub(crate) uid: String,
    /// The name of the proxy's pod.
    pub(crate) proxy: String,
    pub(crate) report: ViewReport,
}

impl Delivery {
    fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.report.body.len()
    }

    /// Returns the name of its queue.
    fn owner(&self) -> FleetName {
        if self.fleet.gateway().is_some() { FleetName::new(&self.fleet.namespace, "") } else { self.fleet.clone() }
    }
}

/// The reports of a shared fleet, or of all Gateway fleets of a namespace.
#[derive(Debug)]
struct Queue {
    owner: FleetName,
    bytes: usize,
    deliveries: VecDeque<Delivery>,
}

#[derive(Debug, Default)]
struct State {
    /// In the order of their last turns. None is empty.
    queues: VecDeque<Queue>,
    /// How long the reports of each queue took to merge in this round.
    spent: BTreeMap<FleetName, Duration>,
    overflowed: BTreeSet<FleetName>,
}

/// Bounded queues that get equal time, because a tenant chooses how long its reports take to merge.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    state: Mutex<State>,
    has_reports: Condvar,
}

impl Inbox {
    /// Queues a report, or discards it if its queue is full.
    pub(super) fn push(&self, delivery: Delivery) {
        let is_tenant = delivery.fleet.gateway().is_some();
        let owner = delivery.owner();
        let bytes_max = if is_tenant { TENANT_BYTES_MAX } else { SHARED_FLEET_BYTES_MAX };

        let state = &mut *self.state.lock();
        match state.queues.iter_mut().find(|queue| queue.owner == owner) {
            Some(queue) if queue.bytes + delivery.bytes() > bytes_max => {
                state.overflowed.insert(delivery.fleet);
            }
            Some(queue) => {
                queue.bytes += delivery.bytes();
                queue.deliveries.push_back(delivery);
            }
            None => state.queues.push_back(Queue { owner, bytes: delivery.bytes(), deliveries: [delivery].into() }),
        }
        self.has_reports.notify_one();
    }

    /// Waits for the next report. Returns `None` from the deadline on, even if reports are queued.
    pub(super) fn pop(&self, deadline: Instant) -> Option<Delivery> {
        let mut state = self.state.lock();
        self.has_reports.wait_while_until(&mut state, |state| state.queues.is_empty(), deadline);
        if Instant::now() >= deadline {
            return None;
        }

        let next = (0..state.queues.len()).min_by_key(|index| state.spent.get(&state.queues[*index].owner))?;
        let mut queue = state.queues.remove(next)?;
        let delivery = queue.deliveries.pop_front()?;
        queue.bytes -= delivery.bytes();
        if !queue.deliveries.is_empty() {
            state.queues.push_back(queue);
        }
        Some(delivery)
    }

    /// Records how long a report took to merge.
    pub(super) fn charge(&self, delivery: &Delivery, duration: Duration) {
        *self.state.lock().spent.entry(delivery.owner()).or_default() += duration;
    }

    /// Ends a round, and returns the fleets of which a report was discarded during it.
    pub(super) fn finish_round(&self) -> BTreeSet<FleetName> {
        let mut state = self.state.lock();
        state.spent.clear();
        std::mem::take(&mut state.overflowed)
    }
}
