//! Keeps the proxy within its memory and file descriptor limits, and decides who gives way when they are reached.
//!
//! Every connection and every HTTP/2 stream holds a [`Charge`]. A charge is never denied. When the total exceeds a
//! limit, the budget evicts charges in the order of `eviction`, and their owners close the connection or respond with
//! 503. Shortly before that, `nearly_full` slows and refuses new work. Usage per client, namespace and backend is
//! computed only in these two cases, so an ordinary request pays for none of it.
//!
//! Work that can be done without the resource, such as buffering and compression, draws on a [`Quota`] instead.
//! CPU time is shared by the `scheduler` and the `rsa_queue`, which delay tasks and evict none.

mod charge;
mod connection_memory;
mod eviction;
mod fair_queues;
mod holder;
mod limits;
mod metrics;
mod nearly_full;
mod quota;
mod receive_buffer;
mod reservation;
mod rsa_queue;
mod scheduler;
mod socket;
mod spawner;

use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use slab::Slab;

use crate::clock;
pub(crate) use charge::WindowShare;
pub use charge::{Charge, EncoderPermit};
pub(crate) use connection_memory::{ConnectionMemory, Part};
pub use eviction::BackendId;
use eviction::{Activity, Forecast, Usage};
use fair_queues::FairQueues;
use holder::Holder;
use limits::Resource;
pub use limits::{Cost, Limits};
pub use metrics::{BudgetMetrics, Overload};
pub(crate) use quota::{Quota, QuotaShare};
pub use reservation::Reservation;
use rsa_queue::RsaQueue;
pub(crate) use rsa_queue::TlsRole;
use scheduler::Scheduler;
pub(crate) use scheduler::poll_turn;
pub(crate) use socket::MeteredStream;
use socket::Sockets;
pub(crate) use spawner::{offload_rsa, spawn};

/// The reason in the access log for a request or stream that was evicted.
pub(crate) const EVICTED: &str = "the proxy is overloaded, and this client, namespace or backend uses the most";
/// The reason in the access log for a request or stream that was refused before it began.
pub(crate) const NEARLY_FULL: &str =
    "the proxy is nearly full and admits no more long-lived requests; add proxies or memory";

/// An eviction frees this part of the limit beyond the excess, which amortizes its pass over all charges.
const BATCH_DIVISOR: u64 = 32;
/// Once this smaller part has been freed, an eviction does not go on to the next group to complete the batch.
const MIN_BATCH_DIVISOR: u64 = 128;
/// Unfinished heads may hold this part of the limit at the expense of responses in progress. Together with the smaller
/// batch, it is less than the headroom that `nearly_full` keeps free, so a burst that fills the headroom ends none.
const SPARED_HEADS_DIVISOR: u64 = 64;
/// A head that takes more memory than this is refused while the budget is overdrawn.
const LARGE_HEAD_BYTES: u64 = 128 << 10;
const REGISTRIES: usize = 64;
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The memory and file descriptors of the process, and their holders.
#[derive(Debug)]
pub struct Budget {
    limits: Limits,
    /// Its gauges are the totals of all charges.
    metrics: Arc<BudgetMetrics>,
    /// What evicted charges are about to free, by [`Resource`].
    releasing: [AtomicU64; Resource::ALL.len()],
    /// The holders of all charges. There are several registries, so that threads rarely wait for the same lock.
    registries: [Mutex<Slab<Arc<Holder>>>; REGISTRIES],
    /// The holders of evicted charges that were dropped before their reservations, since the last recheck.
    draining: Mutex<Vec<Arc<Holder>>>,
    next_charge: AtomicUsize,
    /// The latest forecasts by [`Resource`]. Locked during an eviction, so that threads that would exceed the limit further
    /// wait for it.
    forecasts: Mutex<[Option<Forecast>; Resource::ALL.len()]>,
    handshakes: OnceLock<FairQueues>,
    client_encoders: Arc<Quota<Option<IpAddr>>>,
    namespace_encoders: Arc<Quota<u64>>,
    windows: Arc<Quota<Option<IpAddr>>>,
    scheduler: Scheduler,
    rsa_queue: LazyLock<RsaQueue>,
    sockets: Sockets,
}

/// Returns what counts as one client: an IPv4 address, or an IPv6 /64, within which a host chooses freely (RFC 8981).
pub fn client_key(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

impl Budget {
    /// Creates an unused budget that reports to `metrics`.
    pub fn new(limits: Limits, metrics: Arc<BudgetMetrics>) -> Arc<Budget> {
        metrics.set_limits(limits.total);
        Arc::new(Budget {
            limits,
            metrics,
            releasing: Default::default(),
            registries: std::array::from_fn(|_| Mutex::default()),
            draining: Mutex::default(),
            next_charge: AtomicUsize::new(0),
            forecasts: Mutex::default(),
            handshakes: OnceLock::new(),
            client_encoders: Quota::new(limits.total.bytes / 2),
            // Larger, so that a client with its full share leaves room for the other clients of its namespace.
            namespace_encoders: Quota::new(limits.total.bytes / 3 * 2),
            windows: Quota::new(limits.total.bytes / 4),
            scheduler: Scheduler::default(),
            rsa_queue: LazyLock::default(),
            sockets: Sockets::default(),
        })
    }

    /// Measures the load of the threads and the kernel's socket buffers, and enforces the limits. Never returns.
    pub(crate) async fn monitor(self: Arc<Self>) {
        tokio::join!(self.scheduler.monitor(), self.sockets.monitor(|| self.is_scarce()), self.recheck_limits());
    }

    /// Returns whether there is memory for buffers that gain little.
    pub(crate) fn is_plentiful(&self) -> bool {
        self.metrics.used(Resource::Memory) <= self.limits.total.bytes / 4
    }

    /// Returns whether more than half of the memory is in use.
    pub(crate) fn is_scarce(&self) -> bool {
        self.metrics.used(Resource::Memory) > self.limits.total.bytes / 2
    }

    /// Returns whether evicted work is far behind in freeing its memory.
    fn is_overdrawn(&self) -> bool {
        self.metrics.used(Resource::Memory) > self.limits.total.bytes / 8 * 9
    }

    /// Returns whether a head of this size may be kept, and counts a refusal otherwise.
    ///
    /// In a burst, all new requests run before any that they evict. With large heads they would overshoot the limit.
    pub(crate) fn admits_head(&self, bytes: u64) -> bool {
        if bytes <= LARGE_HEAD_BYTES || !self.is_overdrawn() {
            return true;
        }
        self.count(Overload::Memory);
        false
    }

    /// An eviction may free less than it expects, as when a request has no connection to its backend yet. Without
    /// further traffic, nothing else would notice that the total is still above the limit.
    async fn recheck_limits(&self) {
        loop {
            let draining = std::mem::take(&mut *self.draining.lock());
            tokio::time::sleep(RECHECK_INTERVAL).await;

            // What a whole interval has not freed may stay for long, as in a connection whose peer does not read.
            for holder in draining {
                holder.end_draining();
            }
            for resource in Resource::ALL {
                self.evict(resource);
            }
        }
    }

    /// Returns the limits.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Counts a refusal that was decided outside the budget.
    pub(crate) fn count(&self, reason: Overload) {
        self.metrics.count(reason);
    }

    /// Charges a new client connection, which is idle until its first request.
    pub fn accept(self: &Arc<Self>, client: IpAddr) -> Charge {
        Charge::new(self, Cost::CLIENT_CONNECTION, Activity::Idle, Some(client_key(client)))
    }

    /// Charges a new QUIC connection. It counts for no client until its address is validated.
    pub(crate) fn accept_quic(self: &Arc<Self>, validated_client: Option<IpAddr>) -> Charge {
        Charge::new(self, Cost::QUIC_CONNECTION, Activity::Idle, validated_client.map(client_key))
    }

    /// Charges something that is not evicted until its owner changes its activity.
    pub fn pin(self: &Arc<Self>, cost: Cost) -> Charge {
        Charge::new(self, cost, Activity::Pinned, None)
    }

    /// Gives evicted owners time to close their sockets. Call this before opening another.
    pub(crate) async fn pace(&self) {
        if self.metrics.used(Resource::Descriptors) > self.limits.total.descriptors {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Adds to the total, and evicts if that exceeds the limit. The caller must hold no lock of the budget.
    fn add(&self, resource: Resource, amount: u64) {
        if amount > 0 && self.metrics.add(resource, amount) > self.limits.total.of(resource) {
            self.evict(resource);
        }
    }

    /// Returns the total without what evicted charges are about to free.
    fn remaining(&self, resource: Resource) -> u64 {
        self.metrics.used(resource).saturating_sub(self.releasing[resource as usize].load(Ordering::Relaxed))
    }

    fn holders(&self) -> Vec<Arc<Holder>> {
        let mut holders = Vec::new();
        for registry in &self.registries {
            holders.extend(registry.lock().iter().map(|(_, holder)| Arc::clone(holder)));
        }
        holders
    }

    fn evict(&self, resource: Resource) {
        let mut forecasts = self.forecasts.lock();
        let limit = self.limits.total.of(resource);
        if self.remaining(resource) <= limit {
            return;
        }

        let holders = self.holders();
        // What evicted charges have added since is about to be freed too, and must not cost others their requests.
        for holder in holders.iter() {
            holder.update_releasing();
        }
        let used = self.remaining(resource);
        if used <= limit {
            return;
        }

        *forecasts = Default::default();
        let usages: Vec<_> = holders.iter().map(|holder| holder.usage(resource)).collect();
        let excess = used - limit;
        let batch = excess + limit / BATCH_DIVISOR;

        let mut freed = 0;
        for group in eviction::order(&usages, limit / SPARED_HEADS_DIVISOR, clock::coarse_ns()) {
            let candidates = group.iter().map(|at| (&*holders[*at], &usages[*at]));
            freed += self.evict_in_order(resource, candidates, batch - freed);
            if freed >= excess + limit / MIN_BATCH_DIVISOR {
                break;
            }
        }
    }

    /// Evicts `candidates` until that frees the `needed` amount, and returns what it frees.
    fn evict_in_order<'a>(
        &self,
        resource: Resource,
        candidates: impl Iterator<Item = (&'a Holder, &'a Usage)>,
        needed: u64,
    ) -> u64 {
        let mut freed = 0;
        for (holder, usage) in candidates {
            if !holder.evict(usage) {
                continue;
            }
            self.metrics.count(match resource {
                _ if usage.activity.is_idle() => Overload::Idle,
                Resource::Memory => Overload::Memory,
                Resource::Descriptors => Overload::Descriptors,
            });
            freed += usage.amount;
            if freed >= needed {
                break;
            }
        }
        freed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(bytes: u64, descriptors: u64) -> Arc<Budget> {
        Budget::new(Limits { total: Cost { bytes, descriptors }, ..Limits::new(0, 0) }, Arc::default())
    }

    #[test]
    fn nothing_is_evicted_below_the_limit_and_only_the_excess_above_it() {
        let budget = budget(1 << 30, 64);
        let accept = || budget.accept([192, 0, 2, 1].into());
        let mut charges: Vec<_> = std::iter::repeat_with(accept).take(64).collect();
        assert!(!charges.iter().any(Charge::is_evicted));
        // The second and third fit in what the evicted charges are about to free.
        charges.extend([accept(), accept(), accept()]);
        assert_eq!(charges.iter().filter(|charge| charge.is_evicted()).count(), 3);
        assert!(charges[..3].iter().all(Charge::is_evicted));
        drop(charges);
        for resource in Resource::ALL {
            assert_eq!(budget.metrics.used(resource), 0);
            assert_eq!(budget.releasing[resource as usize].load(Ordering::Relaxed), 0);
        }
    }

    #[test]
    fn the_growth_of_an_evicted_charge_evicts_no_other() {
        let budget = budget(1 << 20, 64);
        let [light, heavy] = [1, 2].map(|client| budget.accept([192, 0, 2, client].into()));
        light.begin_request([192, 0, 2, 1].into());
        heavy.begin_request([192, 0, 2, 2].into());
        let memory = [heavy.reserve(1 << 20), heavy.reserve(8 << 20)];
        assert!(heavy.is_evicted() && !light.is_evicted());
        drop((memory, heavy));
        assert_eq!(budget.releasing[Resource::Memory as usize].load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn an_eviction_that_frees_too_little_is_followed_by_another() {
        for budget in [budget(1 << 30, 10), budget(10 * Cost::CLIENT_CONNECTION.bytes, 1_000)] {
            let mut charges: Vec<_> = (0..10).map(|_| budget.accept([192, 0, 2, 1].into())).collect();
            // Each is expected to free a connection to its backend too.
            for charge in charges.iter() {
                charge.set_backend(BackendId::new("a", "a"));
            }
            let _pinned = budget.pin(Cost { bytes: 5 * Cost::CLIENT_CONNECTION.bytes, descriptors: 5 });
            charges.retain(|charge| !charge.is_evicted());
            assert!(charges.len() > 5);
            tokio::spawn(Arc::clone(&budget).monitor());
            let is_within_limit = async || {
                charges.retain(|charge| !charge.is_evicted());
                charges.len() <= 5
            };
            testkit::until_async(Duration::from_secs(20), "the total is within the limit", is_within_limit).await;
        }
    }

    #[test]
    fn a_reservation_counts_for_its_charge_and_may_outlive_it() {
        let budget = budget(1 << 20, 64);
        let [light, heavy] = [1, 2].map(|host| budget.accept([192, 0, 2, host].into()));
        let mut reservation = heavy.reserve(900 << 10);
        let small = light.reserve(200 << 10);
        assert!(heavy.is_evicted() && !light.is_evicted());
        drop((light, heavy, small));
        reservation.resize(5);
        assert_eq!(budget.metrics.used(Resource::Memory), 5);
    }

    #[test]
    fn memory_that_outlives_an_evicted_charge_evicts_no_other_and_leaves_no_room_once_it_is_freed() {
        let budget = budget(1 << 20, 64);
        let [light, heavy] = [1, 2].map(|host| budget.accept([192, 0, 2, host].into()));
        let memory = heavy.reserve(2 << 20);
        drop(heavy);

        let _small = light.reserve(1 << 10);
        assert!(!light.is_evicted());

        drop(memory);
        let _large = light.reserve(1 << 20);
        assert!(light.is_evicted());
    }

    #[tokio::test]
    async fn memory_that_stays_after_its_evicted_charge_counts_against_the_limit_again() {
        let budget = budget(1 << 20, 64);
        let [light, heavy] = [1, 2].map(|host| budget.accept([192, 0, 2, host].into()));
        let memory = heavy.reserve(2 << 20);
        drop(heavy);

        tokio::spawn(Arc::clone(&budget).monitor());
        testkit::until_async(Duration::from_secs(20), "the other charge is evicted", async || light.is_evicted()).await;

        drop((memory, light));
        assert_eq!(budget.releasing[Resource::Memory as usize].load(Ordering::Relaxed), 0);
    }

    #[test]
    fn only_large_heads_are_refused_and_only_until_evicted_work_has_freed_its_memory() {
        let budget = budget(8 << 20, 64);
        let [light, heavy] = [1, 2].map(|host| budget.accept([192, 0, 2, host].into()));
        let memory = heavy.reserve(10 << 20);
        assert!(light.admits_head(128 << 10) && !light.admits_head(1 << 20));
        drop(memory);
        assert!(light.admits_head(1 << 20));
    }

    #[test]
    fn a_client_is_an_ipv4_address_or_an_ipv6_prefix() {
        let key = |address: &str| client_key(address.parse().unwrap());
        assert_eq!(key("2001:db8::1"), key("2001:db8::ffff:0:0:2"));
        assert_ne!(key("2001:db8::1"), key("2001:db8:0:1::1"));
        assert_eq!(key("::ffff:192.0.2.1"), key("192.0.2.1"));
        assert_ne!(key("::ffff:192.0.2.1"), key("::ffff:192.0.2.2"));
    }
}
