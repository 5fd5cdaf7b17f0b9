//! Limits the number of active series, in total and per namespace.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A namespace gets another series only while it has fewer than this many for each free one. One namespace can thus
/// use 3/4 of the limit, the next 3/4 of the rest, and so on.
const SERIES_PER_FREE_SERIES: usize = 3;

/// The number of active series of one namespace.
#[derive(Debug, Default)]
pub(super) struct NamespaceUsage(AtomicUsize);

#[derive(Debug)]
pub(super) struct Limit(Arc<Semaphore>);

/// Counts toward the limit until it is dropped.
#[derive(Debug)]
pub(super) struct Permit {
    _total: OwnedSemaphorePermit,
    namespace: Arc<NamespaceUsage>,
}

impl Limit {
    pub(super) fn new(series: usize) -> Limit {
        Limit(Arc::new(Semaphore::new(series.min(Semaphore::MAX_PERMITS))))
    }

    /// The total is exact. Concurrent calls can exceed the share of a namespace by one series per thread.
    pub(super) fn try_acquire(&self, namespace: &Arc<NamespaceUsage>) -> Option<Permit> {
        if namespace.0.load(Relaxed) >= self.0.available_permits().saturating_mul(SERIES_PER_FREE_SERIES) {
            return None;
        }
        let total = Arc::clone(&self.0).try_acquire_owned().ok()?;
        namespace.0.fetch_add(1, Relaxed);
        Some(Permit { _total: total, namespace: Arc::clone(namespace) })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.namespace.0.fetch_sub(1, Relaxed);
    }
}
