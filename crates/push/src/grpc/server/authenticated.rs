//! Bounds the connections of agents, so that no pod and no namespace can keep others from connecting.
//!
//! The owner of a Gateway has the certificates of its pods (ADR 0007).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use pki::AgentIdentity;

use super::signal::AbortHandle;

/// Maximum connections of one pod: one that is served, and one that is being told that it was superseded.
const PER_POD: usize = 2;

/// A pod's UID, and the connection's number in order of arrival.
type Key = (String, u64);

#[derive(Default)]
struct Table {
    by_namespace: HashMap<String, BTreeMap<Key, AbortHandle>>,
    len: usize,
    next: u64,
}

impl Table {
    /// Returns `None` if the connection was already evicted.
    fn remove(&mut self, namespace: &str, key: &Key) -> Option<AbortHandle> {
        let connections = self.by_namespace.get_mut(namespace)?;
        let abort = connections.remove(key)?;
        if connections.is_empty() {
            self.by_namespace.remove(namespace);
        }
        self.len -= 1;
        Some(abort)
    }

    /// Returns the pod's oldest connection if it may not have another.
    fn excess_of_pod(&self, namespace: &str, uid: &str) -> Option<Key> {
        let of_pod = self.by_namespace.get(namespace)?.range((uid.to_owned(), 0)..(uid.to_owned(), u64::MAX));
        of_pod.rev().nth(PER_POD - 1).map(|(key, _)| key.clone())
    }

    /// Returns a connection of the namespace that has the most, unless it would then have fewer than `newcomer`.
    fn excess_of_largest(&self, newcomer: &str) -> Option<(String, Key)> {
        let (largest, connections) = self.by_namespace.iter().max_by_key(|(_, connections)| connections.len())?;
        if connections.len() <= self.by_namespace.get(newcomer).map_or(0, BTreeMap::len) + 1 {
            return None;
        }
        Some((largest.clone(), connections.keys().next()?.clone()))
    }
}

/// The connections of authorized agents at one listener.
pub(super) struct AgentConnections {
    table: Arc<Mutex<Table>>,
    capacity: usize,
}

impl AgentConnections {
    pub(super) fn new(capacity: usize) -> AgentConnections {
        AgentConnections { table: Arc::default(), capacity }
    }

    pub(super) fn len(&self) -> usize {
        self.table.lock().len
    }

    /// Admits a connection, and may evict another for it. Returns `None` if the listener is full and the agent's
    /// namespace has its share.
    pub(super) fn admit(&self, agent: &AgentIdentity) -> Option<AgentSlot> {
        let namespace = agent.fleet.namespace.clone();
        let mut table = self.table.lock();

        if let Some(oldest) = table.excess_of_pod(&namespace, &agent.uid) {
            table.remove(&namespace, &oldest)?.abort();
        } else if table.len >= self.capacity {
            let (largest, key) = table.excess_of_largest(&namespace)?;
            table.remove(&largest, &key)?.abort();
        }

        let key = (agent.uid.clone(), table.next);
        let abort = AbortHandle::default();
        table.next += 1;
        table.len += 1;
        table.by_namespace.entry(namespace.clone()).or_default().insert(key.clone(), abort.clone());
        Some(AgentSlot { table: Arc::clone(&self.table), namespace, key, abort })
    }
}

/// A connection's place in [`AgentConnections`], released on drop.
pub(super) struct AgentSlot {
    table: Arc<Mutex<Table>>,
    namespace: String,
    key: Key,
    /// Triggered by eviction.
    pub(super) abort: AbortHandle,
}

impl Drop for AgentSlot {
    fn drop(&mut self) {
        self.table.lock().remove(&self.namespace, &self.key);
    }
}
