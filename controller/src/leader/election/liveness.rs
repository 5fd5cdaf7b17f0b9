//! Tells a busy runtime from one that hangs, so that the election's own thread cannot keep the Lease for the latter.

use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

pub(super) struct LivenessCheck {
    runtime: Handle,
    task: JoinHandle<()>,
    busy: Duration,
}

impl LivenessCheck {
    pub(super) fn new(runtime: Handle) -> LivenessCheck {
        LivenessCheck { task: runtime.spawn(async {}), busy: Duration::ZERO, runtime }
    }

    /// Completes once the runtime has finished any work since the previous check, however long its backlog is.
    pub(super) fn check(&mut self) -> impl Future<Output = ()> + use<> {
        // A worker adds to its busy time between tasks, so one that hangs adds nothing.
        let metrics = self.runtime.metrics();
        let busy = (0..metrics.num_workers()).map(|worker| metrics.worker_total_busy_duration(worker)).sum();
        let has_worked = std::mem::replace(&mut self.busy, busy) < busy;

        // This task shows that a runtime is idle, or has resumed.
        let previous = std::mem::replace(&mut self.task, self.runtime.spawn(async {}));
        async move {
            if !has_worked {
                // This fails only when the process exits.
                let _ = previous.await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_runtime_that_stops_passes_one_more_check_and_then_none_until_it_resumes() {
        // This runtime runs tasks only during `block_on`.
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut liveness = LivenessCheck::new(runtime.handle().clone());
        runtime.block_on(runtime.spawn(async {})).unwrap();
        assert!(liveness.check().now_or_never().is_some());

        let mut next = Box::pin(liveness.check());
        assert!(next.as_mut().now_or_never().is_none());
        runtime.block_on(next);
    }

    #[test]
    fn a_runtime_with_a_backlog_passes_and_one_that_hangs_does_not() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let (permit, permits) = std::sync::mpsc::channel();
        let (start, started) = std::sync::mpsc::channel();
        let permits = std::sync::Arc::new(parking_lot::Mutex::new(permits));
        for _ in 0..10_000 {
            let permits = permits.clone();
            let start = start.clone();
            runtime.spawn(async move {
                let _ = start.send(());
                permits.lock().recv().unwrap_or_default();
            });
        }
        started.recv().unwrap();
        let mut liveness = LivenessCheck::new(runtime.handle().clone());

        for _ in 0..3 {
            for _ in 0..200 {
                permit.send(()).unwrap();
                started.recv().unwrap();
            }
            assert!(liveness.check().now_or_never().is_some());
        }
        assert!(liveness.check().now_or_never().is_none());
    }
}
