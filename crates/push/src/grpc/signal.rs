//! Notifies a single task through atomic flags and a waker.
//!
//! With one flag for each source of work, a task polls only what is ready, and its sources wake each other without
//! going through the scheduler.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// The HTTP/2 connection can read or write.
pub(super) const CONNECTION: u8 = 1;
/// The stream has data, or room to send.
pub(super) const STREAM: u8 = 2;

/// The number of times that a busy task takes its flags before it yields to other tasks.
pub(super) const TURNS: usize = 8;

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
        // Registering only before waiting keeps a running task from waking itself.
        if self.bits.load(Ordering::Acquire) == 0 {
            self.waker.register(context.waker());
        }
        match self.bits.swap(0, Ordering::AcqRel) {
            0 => Poll::Pending,
            bits => Poll::Ready(bits),
        }
    }

    /// Returns a waker that sets these bits.
    pub(super) fn waker(self: &Arc<Self>, bits: u8) -> Waker {
        Arc::new(BitWaker { signal: Arc::clone(self), bits }).into()
    }

    /// Returns whether these bits are set, without clearing them. Registers the waker if they are not.
    #[cfg(feature = "server")]
    pub(super) fn poll_is_set(&self, context: &mut Context<'_>, bits: u8) -> bool {
        if self.bits.load(Ordering::Acquire) & bits == bits {
            return true;
        }
        self.waker.register(context.waker());
        self.bits.load(Ordering::Acquire) & bits == bits
    }
}

struct BitWaker {
    signal: Arc<Signal>,
    bits: u8,
}

impl Wake for BitWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.signal.notify(self.bits);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn take(signal: &Signal) -> u8 {
        std::future::poll_fn(|context| signal.poll_take(context)).await
    }

    #[tokio::test]
    async fn each_notification_is_received_once() {
        let signal = Arc::new(Signal::default());
        signal.notify(1);
        signal.notify(4);
        assert_eq!(take(&signal).await, 5);
        let waiting = tokio::spawn({
            let signal = Arc::clone(&signal);
            async move { take(&signal).await }
        });
        tokio::task::yield_now().await;
        signal.waker(2).wake();
        assert_eq!(waiting.await.unwrap(), 2);
    }
}
