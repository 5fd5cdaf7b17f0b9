//! Limits the work in progress per client and per namespace, which makes the next queue a round robin among them.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;

use tokio::sync::{Semaphore, SemaphorePermit};

/// Users of one kind are hashed into this many queues, as in stochastic fair queuing.
const QUEUES: usize = 4_096;

/// The queues for a client within a namespace, for a client, and for a namespace.
#[derive(Debug)]
pub(super) struct FairQueues {
    hasher: RandomState,
    levels: [Vec<Semaphore>; 3],
}

/// The permits of each level.
pub(crate) type Permits<'a> = [Option<SemaphorePermit<'a>>; 3];

impl FairQueues {
    /// Creates queues with these permits for each pair, client and namespace.
    pub(super) fn new(permits: [usize; 3]) -> FairQueues {
        let levels = permits.map(|permits| (0..QUEUES).map(|_| Semaphore::new(permits)).collect());
        FairQueues { hasher: RandomState::new(), levels }
    }

    /// Waits for `count` permits. The queue of the pair comes first, so that a flood fills neither the queue of a load
    /// balancer nor that of a namespace with other clients.
    pub(super) async fn acquire(&self, client: Option<IpAddr>, namespace: u64, count: u32) -> Permits<'_> {
        let client = self.hasher.hash_one(client);
        let mut permits = [None, None, None];
        for (level, user) in [client ^ namespace, client, namespace].into_iter().enumerate() {
            let queue = &self.levels[level][user as usize % QUEUES];
            permits[level] = queue.acquire_many(count).await.ok();
        }
        permits
    }
}
