//! Measures the data that waits in the kernel's receive buffers, for which the container is charged.
//!
//! A buffer fills while the proxy does not read its socket, and so while no task looks at it. Its size is no estimate
//! either: the kernel lets it grow to several MiB, and never shrinks it.

use std::fmt::Debug;
use std::sync::Weak;
use std::time::Duration;

use parking_lot::Mutex;

const INTERVAL: Duration = Duration::from_millis(100);

/// A socket whose unread data counts for a charge.
pub(crate) trait ReceiveBuffer: Debug + Send + Sync {
    /// Updates the charge.
    fn measure(&self);
}

/// The sockets that [`ReceiveBuffers::monitor`] has not seen yet.
#[derive(Debug, Default)]
pub(super) struct ReceiveBuffers(Mutex<Vec<Weak<dyn ReceiveBuffer>>>);

impl ReceiveBuffers {
    pub(super) fn add(&self, buffer: Weak<dyn ReceiveBuffer>) {
        self.0.lock().push(buffer);
    }

    /// Measures each buffer periodically until it is dropped. Never returns.
    pub(super) async fn monitor(&self) {
        let mut buffers = Vec::new();
        loop {
            tokio::time::sleep(INTERVAL).await;
            buffers.append(&mut self.0.lock());
            buffers.retain(|buffer| buffer.strong_count() > 0);
            for batch in buffers.chunks(1_024) {
                batch.iter().filter_map(Weak::upgrade).for_each(|buffer| buffer.measure());
                tokio::task::yield_now().await;
            }
        }
    }
}
