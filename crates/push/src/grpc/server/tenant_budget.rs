//! Limits the CPU time and memory that the controller spends on the agents of one tenant.
//!
//! An agent chooses how much work it causes: it can ask for resyncs, report crashes or reconnect without end. Charging
//! the task of its connection covers all of these.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::{Instant, sleep_until};

use super::signal::{AbortHandle, CONNECTION, Signal};

/// A tenant gets a quarter of a core, which is enough for 1,000 agents (docs/performance.md).
const ELAPSED_PER_CPU_TIME: u32 = 4;
/// The elapsed time whose share may be used in advance.
const BURST: Duration = Duration::from_secs(2);

/// The bytes that a session may hold without a charge, so that a full budget closes no ordinary one.
const FREE_BYTES: usize = 32 << 10;
/// The further bytes of all sessions of a tenant.
const SHARED_BYTES: usize = 64 << 20;

/// The budget of each namespace.
#[derive(Default)]
pub(super) struct TenantBudgets(HashMap<String, Arc<TenantBudget>>);

impl TenantBudgets {
    pub(super) fn of(&mut self, namespace: &str) -> Arc<TenantBudget> {
        if let Some(budget) = self.0.get(namespace) {
            return Arc::clone(budget);
        }

        // A budget outlives its connections until it has refilled, so that reconnecting gains nothing.
        let now = Instant::now();
        self.0.retain(|_, budget| Arc::strong_count(budget) > 1 || *budget.full_at.lock() > now);

        let budget = Arc::new(TenantBudget {
            full_at: Mutex::new(now),
            queue: tokio::sync::Mutex::default(),
            bytes: Mutex::new(0),
        });
        self.0.insert(namespace.to_owned(), Arc::clone(&budget));
        budget
    }
}

pub(super) struct TenantBudget {
    /// When the token bucket of CPU time is full again.
    full_at: Mutex<Instant>,
    /// While the bucket is empty, tasks take turns in order of arrival.
    queue: tokio::sync::Mutex<()>,
    /// The sum of all [`MemoryCharge`]s.
    bytes: Mutex<usize>,
}

impl TenantBudget {
    /// Runs the `task` of a connection, and delays its polls while the budget is used up. An `abort` is not delayed,
    /// because the listener needs the place for another connection.
    pub(super) async fn run(self: Arc<Self>, abort: AbortHandle, task: impl Future<Output = ()>) {
        let mut task = pin!(task);
        let signal = Arc::new(Signal::default());
        let waker = signal.waker(CONNECTION);
        loop {
            let turn = tokio::select! {
                biased;
                turn = self.wait_for_turn() => turn,
                () = abort.aborted() => None,
            };
            let before = thread_cpu_time();
            let poll = task.as_mut().poll(&mut Context::from_waker(&waker));
            self.charge(thread_cpu_time().saturating_sub(before));
            drop(turn);

            if poll.is_ready() {
                return;
            }
            // The task may have woken itself in order to yield.
            tokio::task::yield_now().await;
            poll_fn(|context| signal.poll_take(context)).await;
        }
    }

    async fn wait_for_turn(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        self.empty_until()?;
        let turn = self.queue.lock().await;
        if let Some(until) = self.empty_until() {
            sleep_until(until).await;
        }
        Some(turn)
    }

    fn empty_until(&self) -> Option<Instant> {
        self.full_at.lock().checked_sub(BURST).filter(|until| *until > Instant::now())
    }

    fn charge(&self, cpu_time: Duration) {
        let mut full_at = self.full_at.lock();
        *full_at = Instant::now().max(*full_at) + cpu_time * ELAPSED_PER_CPU_TIME;
    }
}

/// The memory of one session, released on drop.
pub(super) struct MemoryCharge {
    budget: Arc<TenantBudget>,
    bytes: usize,
}

impl MemoryCharge {
    pub(super) fn new(budget: Arc<TenantBudget>) -> MemoryCharge {
        MemoryCharge { budget, bytes: 0 }
    }

    /// Records what the session holds now. Returns `false` if that does not fit.
    pub(super) fn resize(&mut self, held: usize) -> bool {
        // Even the largest configuration must reach one agent after another.
        let bytes = held.saturating_sub(FREE_BYTES).min(SHARED_BYTES / 2);
        let mut total = self.budget.bytes.lock();
        let others = *total - self.bytes;
        if others + bytes > SHARED_BYTES {
            return false;
        }

        *total = others + bytes;
        self.bytes = bytes;
        true
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// Elapsed time would also count the time for which the controller is throttled or waits for a lock.
fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    async fn work(cpu_time: Duration) {
        let until = thread_cpu_time() + cpu_time;
        while thread_cpu_time() < until {}
    }

    #[tokio::test]
    async fn all_tasks_of_a_namespace_finish_but_together_get_only_its_share() {
        let mut budgets = TenantBudgets::default();
        let began = Instant::now();
        let tasks = (0..101).map(|_| budgets.of("tenant").run(AbortHandle::default(), work(Duration::from_millis(10))));
        futures_util::future::join_all(tasks).await;
        assert!(began.elapsed() >= Duration::from_secs(4) - BURST);
    }

    #[test]
    fn sessions_of_any_size_fit_in_turn_and_small_ones_always() {
        let mut budgets = TenantBudgets::default();
        let [mut first, mut second, mut third] = [(); 3].map(|()| MemoryCharge::new(budgets.of("tenant")));
        assert!(first.resize(1 << 30) && second.resize(1 << 30));
        assert!(third.resize(FREE_BYTES) && !third.resize(FREE_BYTES + 1));
        assert!(MemoryCharge::new(budgets.of("other")).resize(1 << 30));

        drop(first);
        assert!(third.resize(1 << 30));
    }

    #[tokio::test]
    async fn a_used_budget_outlives_its_connections_and_delays_no_other_namespace() {
        let mut budgets = TenantBudgets::default();
        budgets.of("hostile").charge(Duration::from_secs(60));
        for namespace in ["one", "two"] {
            assert!(budgets.of(namespace).run(AbortHandle::default(), async {}).now_or_never().is_some());
        }
        assert!(budgets.of("hostile").run(AbortHandle::default(), async {}).now_or_never().is_none());

        let abort = AbortHandle::default();
        abort.abort();
        assert!(budgets.of("hostile").run(abort, async {}).now_or_never().is_some());
    }
}
