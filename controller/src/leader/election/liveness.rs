//! Tells a busy runtime from one that hangs, so that the election's own thread cannot keep the Lease for the latter.

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

pub(super) struct LivenessCheck {
    runtime: Handle,
    task: JoinHandle<()>,
}

impl LivenessCheck {
    pub(super) fn new(runtime: Handle) -> LivenessCheck {
        LivenessCheck { task: runtime.spawn(async {}), runtime }
    }

    /// Completes once the runtime has run a task that was spawned at the previous check. A backlog that is shorter than
    /// the time between checks therefore causes no delay.
    pub(super) fn check(&mut self) -> impl Future<Output = ()> + use<> {
        let previous = std::mem::replace(&mut self.task, self.runtime.spawn(async {}));
        async {
            // This fails only when the process exits.
            let _ = previous.await;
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
}
