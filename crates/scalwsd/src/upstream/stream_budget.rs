//! Bounds the TCP and TLS streams to the backends of one namespace, so that they cannot use up the file descriptors.
//!
//! A stream can stay idle for an hour, and one whose endpoint is another proxy of the fleet multiplies without end.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};

/// Each stream has 32 KiB of buffers.
const STREAMS_MAX: u64 = 32_768;

/// The number of streams that all namespaces share. One namespace may hold as many as the budget has left.
#[derive(Debug)]
pub struct StreamBudget {
    total: usize,
    used: Mutex<Used>,
}

#[derive(Debug, Default)]
struct Used {
    all: usize,
    by_namespace: HashMap<String, usize>,
}

/// Counts one stream until dropped.
#[derive(Debug)]
pub(crate) struct StreamPermit {
    budget: Arc<StreamBudget>,
    namespace: String,
}

impl StreamBudget {
    /// Allows streams half of the process's file descriptors, at two each.
    pub(crate) fn for_this_process() -> Arc<StreamBudget> {
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        StreamBudget::new((descriptors / 4).min(STREAMS_MAX) as usize)
    }

    fn new(total: usize) -> Arc<StreamBudget> {
        Arc::new(StreamBudget { total, used: Mutex::default() })
    }

    /// Returns `None` if the namespace has its share.
    pub(crate) fn acquire(self: &Arc<Self>, namespace: &str) -> Option<StreamPermit> {
        let mut used = self.used.lock();
        if used.all + used.by_namespace.get(namespace).copied().unwrap_or(0) >= self.total {
            return None;
        }
        used.all += 1;
        *used.by_namespace.entry(namespace.to_owned()).or_default() += 1;
        Some(StreamPermit { budget: Arc::clone(self), namespace: namespace.to_owned() })
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut used = self.budget.used.lock();
        used.all -= 1;
        match used.by_namespace.get_mut(&self.namespace) {
            Some(own @ 2..) => *own -= 1,
            _ => drop(used.by_namespace.remove(&self.namespace)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_gets_half_of_what_the_others_leave() {
        let budget = StreamBudget::new(100);
        let flood = |namespace| std::iter::from_fn(|| budget.acquire(namespace)).collect::<Vec<_>>();
        let (first, second) = (flood("a"), flood("b"));
        assert_eq!((first.len(), second.len()), (50, 25));
        drop((first, second));
        assert!(budget.used.lock().by_namespace.is_empty());
        assert_eq!(flood("b").len(), 50);
    }
}
