//! Notifies a single task through atomic flags and a waker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;

/// Flags that any task can set and one task consumes.
#[derive(Debug, Default)]
pub(super) struct Signal {
    bits: AtomicU8,
    waker: AtomicWaker,
}

impl Signal {
    /// Sets these bits and wakes the task.
    pub(super) fn notify(&self, bits: u8) {
        // If the bits were already set, the task has already been woken.
        if self.bits.fetch_or(bits, Ordering::AcqRel) & bits != bits {
            self.waker.wake();
        }
    }

    /// Returns and clears the bits once any is set. Only one task may call this.
    pub(super) fn poll_take(&self, context: &mut Context<'_>) -> Poll<u8> {
        // Register first so that no notification is missed.
        self.waker.register(context.waker());
        match self.bits.swap(0, Ordering::AcqRel) {
            0 => Poll::Pending,
            bits => Poll::Ready(bits),
        }
    }

    pub(super) async fn take(&self) -> u8 {
        std::future::poll_fn(|context| self.poll_take(context)).await
    }

    /// Returns whether these bits are set, without clearing them. Registers the waker if they are not.
    fn poll_is_set(&self, context: &mut Context<'_>, bits: u8) -> bool {
        if self.bits.load(Ordering::Acquire) & bits == bits {
            return true;
        }
        self.waker.register(context.waker());
        self.bits.load(Ordering::Acquire) & bits == bits
    }
}

/// A cloneable handle that aborts a connection.
#[derive(Clone, Debug, Default)]
pub struct AbortHandle(Arc<Signal>);

const ABORT: u8 = 1;

impl AbortHandle {
    /// Makes pending reads and writes on the connection fail.
    pub fn abort(&self) {
        self.0.notify(ABORT);
    }

    /// Only the task that drives the connection may call this.
    pub(super) fn poll_aborted(&self, context: &mut Context<'_>) -> Poll<()> {
        if self.0.poll_is_set(context, ABORT) { Poll::Ready(()) } else { Poll::Pending }
    }

    pub(super) async fn aborted(&self) {
        std::future::poll_fn(|context| self.poll_aborted(context)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_notification_is_received_once() {
        let signal = Arc::new(Signal::default());
        signal.notify(1);
        signal.notify(4);
        assert_eq!(signal.take().await, 5);
        let waiting = tokio::spawn({
            let signal = Arc::clone(&signal);
            async move { signal.take().await }
        });
        tokio::task::yield_now().await;
        signal.notify(2);
        assert_eq!(waiting.await.unwrap(), 2);
    }
}
