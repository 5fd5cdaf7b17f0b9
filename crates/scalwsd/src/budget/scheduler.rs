//! Shares the serving threads between clients and namespaces while they are overloaded.
//!
//! Tokio runs tasks in the order in which they become ready, so a user's share grows with its connections. During an
//! overload, each user may have only about 2 ms of work per thread in Tokio's queue, which makes that queue a round
//! robin among users. The other tasks wait for their turn here. No thread is idle while a task waits.

use std::cell::Cell;
use std::net::IpAddr;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::runtime::Handle;

use super::fair_queues::{FairQueues, Permits};
use super::metrics::{BudgetMetrics, Overload};
use crate::clock;

/// How long a task may run in one turn, and a thread without polling its sockets.
const TURN_NS: u64 = 1_000_000;
/// A task that waits longer for a thread is late.
const LATE_NS: u64 = 10_000_000;
/// A longer wait for a turn is counted in the metrics.
const REPORTED_NS: u64 = 100_000_000;
/// The threads are overloaded while tasks were late in this many of the last 32 samples.
const LATE_SAMPLES: u32 = 3;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// The threads are also overloaded while a sample is this late.
const OVERDUE_NS: u64 = 100_000_000;
const TURNS_PER_THREAD: usize = 2;
/// A task takes one permit for each such part of a turn that it is expected to use.
const PERMITS_PER_TURN: u32 = 16;

tokio::task_local! {
    static TURN_END_NS: u64;
}

thread_local! {
    static NEXT_YIELD_NS: Cell<u64> = const { Cell::new(0) };
}

/// The queues of all users.
#[derive(Debug)]
pub(super) struct Scheduler {
    /// The [`clock::coarse_ns`] from which the threads count as overloaded. The monitor keeps postponing it, because a
    /// flood can delay the monitor itself for seconds.
    overloaded_from_ns: AtomicU64,
    /// Whether a turn began late since the last sample.
    was_late: AtomicBool,
    queues: LazyLock<FairQueues>,
}

impl Default for Scheduler {
    fn default() -> Scheduler {
        Scheduler {
            overloaded_from_ns: AtomicU64::new(u64::MAX),
            was_late: AtomicBool::new(false),
            queues: LazyLock::new(|| {
                let threads = Handle::current().metrics().num_workers();
                FairQueues::new([PERMITS_PER_TURN as usize * TURNS_PER_THREAD * threads; 3])
            }),
        }
    }
}

/// The expected duration of a task's next poll, in permits.
#[derive(Clone, Copy)]
pub(super) struct Estimate(u32);

impl Estimate {
    pub(super) const NEW_TASK: Estimate = Estimate(PERMITS_PER_TURN / 4);
}

/// The right to poll a task once.
pub(super) struct Turn<'a> {
    _permits: Permits<'a>,
}

impl Turn<'_> {
    /// A turn that is ahead of all queues.
    pub(super) const IMMEDIATE: Self = Turn { _permits: [None, None, None] };

    /// Calls `poll` and updates `estimate`, which falls slowly so that one short poll does not hide long ones.
    pub(super) fn run<T>(self, estimate: &mut Estimate, poll: impl FnOnce() -> T) -> T {
        let began_ns = clock::now_ns();
        let output = TURN_END_NS.sync_scope(began_ns + TURN_NS, poll);
        let used = (clock::now_ns() - began_ns).min(TURN_NS) * u64::from(PERMITS_PER_TURN) / TURN_NS;
        estimate.0 = (used as u32).max(estimate.0 / 2).max(1);
        output
    }
}

/// Yields if the current task has used up its turn. Call this in loops whose steps can be expensive.
pub(crate) fn poll_turn(cx: &Context<'_>) -> Poll<()> {
    if TURN_END_NS.try_with(|end_ns| clock::now_ns() > *end_ns).unwrap_or(false) {
        cx.waker().wake_by_ref();
        return Poll::Pending;
    }
    Poll::Ready(())
}

impl Scheduler {
    pub(super) fn is_overloaded(&self) -> bool {
        clock::coarse_ns() >= self.overloaded_from_ns.load(Ordering::Relaxed)
    }

    /// Detects the start and the end of overloads. Never returns.
    pub(super) async fn monitor(&self) {
        let mut samples = 0_u32;
        loop {
            let overdue_ns = clock::coarse_ns() + SAMPLE_INTERVAL.as_nanos() as u64 + OVERDUE_NS;
            let from_ns = if samples.count_ones() >= LATE_SAMPLES { 0 } else { overdue_ns };
            self.overloaded_from_ns.store(from_ns, Ordering::Relaxed);
            let due = tokio::time::Instant::now() + SAMPLE_INTERVAL;
            tokio::time::sleep_until(due).await;
            // Turns keep Tokio's queue short, so this task alone would see no overload while they are in use.
            let was_turn_late = self.was_late.swap(false, Ordering::Relaxed);
            let is_late = was_turn_late || due.elapsed() > Duration::from_nanos(LATE_NS);
            samples = (samples << 1) | u32::from(is_late);
        }
    }

    /// Waits for a turn.
    pub(super) async fn turn(
        &self,
        client: Option<IpAddr>,
        namespace: u64,
        estimate: Estimate,
        metrics: &BudgetMetrics,
    ) -> Turn<'_> {
        let began_ns = clock::now_ns();
        let permits = self.queues.acquire(client, namespace, estimate.0).await;
        let now_ns = clock::now_ns();
        if now_ns - began_ns > LATE_NS {
            self.was_late.store(true, Ordering::Relaxed);
        }
        if now_ns - began_ns > REPORTED_NS {
            metrics.count(Overload::Cpu);
        }
        if now_ns > NEXT_YIELD_NS.get() {
            // Tokio now runs its other tasks, which find these permits taken, and polls the sockets.
            tokio::task::yield_now().await;
            NEXT_YIELD_NS.set(clock::now_ns() + TURN_NS);
        }
        Turn { _permits: permits }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::net::Ipv4Addr;
    use std::sync::Arc;

    use super::*;
    use crate::budget::{BackendId, Budget, Limits};

    /// Starts a task that is always ready, and counts its polls. A task that `is_slow` uses its whole turn.
    fn spin(budget: &Arc<Budget>, (client, namespace): (u32, u32), is_slow: bool, polls: &Arc<AtomicU64>) {
        let charge = budget.accept(Ipv4Addr::from_bits(client).into());
        charge.set_backend(BackendId::new(&namespace.to_string(), ""));
        let polls = Arc::clone(polls);
        charge.spawner().spawn(poll_fn(move |cx| {
            polls.fetch_add(1, Ordering::Relaxed);
            while is_slow && poll_turn(cx).is_ready() {}
            cx.waker().wake_by_ref();
            Poll::<()>::Pending
        }));
    }

    #[test]
    fn a_user_with_many_tasks_gets_no_more_of_an_overloaded_thread_than_one_with_few() {
        type Users = fn(u32) -> (u32, u32);
        let cases: [(&str, Users, Users); 5] = [
            ("a client", |_| (1, 1), |n| (n + 2, n + 2)),
            ("a client of the only namespace", |_| (1, 1), |n| (n + 2, 1)),
            ("a client of many namespaces", |n| (1, n), |n| (n + 2, n + 2)),
            ("a namespace behind a load balancer", |_| (1, 1), |n| (1, n + 2)),
            ("a namespace with many clients", |n| (n + 10, 1), |n| (n + 2, n + 2)),
        ];
        for (name, heavy, light) in cases {
            tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
                let budget = Budget::new(Limits::new(1 << 30, 10_000), Arc::default());
                budget.scheduler.overloaded_from_ns.store(0, Ordering::Relaxed);
                let [of_heavy, of_light] = [(); 2].map(|()| Arc::new(AtomicU64::new(0)));
                (0..500).for_each(|number| spin(&budget, heavy(number), false, &of_heavy));
                // Several, because one may share a queue with the flood.
                (0..4).for_each(|number| spin(&budget, light(number), false, &of_light));
                while of_heavy.load(Ordering::Relaxed) < 10_000 {
                    tokio::task::yield_now().await;
                }
                // The flood has 32 short polls in each round. Without turns, it would have 500, and this would be 80.
                assert!(of_light.load(Ordering::Relaxed) > 600, "{name}: {of_light:?}");
            });
        }
    }

    #[tokio::test]
    async fn users_share_time_and_not_polls() {
        let budget = Budget::new(Limits::new(1 << 30, 10_000), Arc::default());
        budget.scheduler.overloaded_from_ns.store(0, Ordering::Relaxed);
        let [of_slow, of_fast] = [(); 2].map(|()| Arc::new(AtomicU64::new(0)));
        for _ in 0..20 {
            spin(&budget, (1, 1), true, &of_slow);
            // Two users, because one may share a queue with the slow one.
            spin(&budget, (2, 2), false, &of_fast);
            spin(&budget, (3, 3), false, &of_fast);
        }
        while of_slow.load(Ordering::Relaxed) < 200 {
            tokio::task::yield_now().await;
        }
        // With equal numbers of polls, it would be 400.
        assert!(of_fast.load(Ordering::Relaxed) > 1_000, "{of_fast:?}");
    }

    #[tokio::test]
    async fn the_tasks_that_a_connection_spawns_take_turns_even_after_its_eviction() {
        let budget = Budget::new(Limits::new(1 << 30, 100), Arc::default());
        budget.scheduler.overloaded_from_ns.store(0, Ordering::Relaxed);
        let charge = budget.accept([192, 0, 2, 1].into());
        let _memory = charge.reserve(1 << 30);
        assert!(charge.is_evicted());
        let child = async {
            for _ in 0..20 {
                assert!(TURN_END_NS.try_with(|_| ()).is_ok());
                tokio::task::yield_now().await;
            }
        };
        charge.spawner().spawn(async { crate::budget::spawn(child).await.unwrap() }).await.unwrap();
    }

    #[tokio::test]
    async fn a_connection_that_is_evicted_before_its_first_turn_ends_without_waiting() {
        let budget = Budget::new(Limits::new(1 << 30, 10_000), Arc::default());
        budget.scheduler.overloaded_from_ns.store(0, Ordering::Relaxed);
        let polls = Arc::new(AtomicU64::new(0));
        (0..500).for_each(|_| spin(&budget, (1, 0), true, &polls));
        let charge = Arc::new(budget.accept(Ipv4Addr::from_bits(1).into()));
        charge.set_backend(BackendId::new("0", ""));
        let of_task = Arc::clone(&charge);
        let task = charge.spawner().spawn(async move { of_task.evicted().await });
        while polls.load(Ordering::Relaxed) < 20 {
            tokio::task::yield_now().await;
        }
        let _memory = charge.reserve(1 << 30);
        task.await.unwrap();
        assert!(polls.load(Ordering::Relaxed) < 250, "{polls:?} other tasks came first");
    }

    #[tokio::test]
    async fn an_overload_starts_even_if_the_monitor_gets_no_thread() {
        let scheduler = Scheduler::default();
        assert!(!scheduler.is_overloaded());
        assert!(futures_util::future::poll_immediate(scheduler.monitor()).await.is_none());
        testkit::until_async(Duration::from_secs(20), "the overload", async || scheduler.is_overloaded()).await;
    }

    #[tokio::test]
    async fn a_task_that_never_waits_starts_an_overload_and_then_has_to_yield() {
        let budget = Budget::new(Limits::new(1 << 30, 100), Arc::default());
        tokio::spawn(Arc::clone(&budget).monitor());
        let (interrupted, was_interrupted) = tokio::sync::oneshot::channel();
        let working = poll_fn(|cx| {
            // Tokio polls its timers after 61 tasks.
            let end_ns = clock::now_ns() + 2 * TURN_NS;
            while clock::now_ns() < end_ns {
                if poll_turn(cx).is_pending() {
                    return Poll::Ready(());
                }
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        });
        budget.accept([192, 0, 2, 1].into()).spawner().spawn(async {
            working.await;
            interrupted.send(()).unwrap();
        });
        tokio::time::timeout(Duration::from_secs(60), was_interrupted).await.unwrap().unwrap();
        assert!(budget.scheduler.is_overloaded());
    }
}
