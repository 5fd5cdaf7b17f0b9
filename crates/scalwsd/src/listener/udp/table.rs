//! Bounds the flows of UDP listeners, and evicts the least recently used.
//!
//! A listener may hold as many flows as the shared budget has left, and one source half as many. So a flood takes at
//! most half of the budget, and gives some of it back when other listeners need more.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::socket::FlowKey;
use crate::budget::client_key;

/// The number of flows that all listeners share.
#[derive(Debug)]
pub(crate) struct FlowBudget {
    total: usize,
    used: AtomicUsize,
}

impl FlowBudget {
    pub(crate) fn new(total: usize) -> Arc<FlowBudget> {
        Arc::new(FlowBudget { total, used: AtomicUsize::new(0) })
    }

    /// At least 1, so that every listener can serve a client.
    fn free(&self) -> usize {
        self.total.saturating_sub(self.used.load(Ordering::Relaxed)).max(1)
    }
}

/// Identifies a flow within its table. It is never reused.
pub(super) type FlowId = u64;

/// The flows of one listener.
#[derive(Debug)]
pub(super) struct FlowTable<T> {
    budget: Arc<FlowBudget>,
    entries: HashMap<FlowId, Entry<T>>,
    ids: HashMap<FlowKey, FlowId>,
    /// Keyed by `Entry::last_use`, so the least recently used comes first.
    by_use: BTreeMap<u64, FlowId>,
    /// The `last_use` of each flow of a source.
    by_source: HashMap<IpAddr, BTreeSet<u64>>,
    /// Counts uses.
    sequence: u64,
}

#[derive(Debug)]
struct Entry<T> {
    key: FlowKey,
    last_use: u64,
    last_use_ms: u64,
    flow: T,
}

fn source(key: FlowKey) -> IpAddr {
    client_key(key.client.ip())
}

impl<T> FlowTable<T> {
    pub(super) fn new(budget: Arc<FlowBudget>) -> FlowTable<T> {
        let entries = HashMap::new();
        let ids = HashMap::new();
        let by_source = HashMap::new();
        FlowTable { budget, entries, ids, by_use: BTreeMap::new(), by_source, sequence: 0 }
    }

    pub(super) fn find(&self, key: FlowKey) -> Option<FlowId> {
        self.ids.get(&key).copied()
    }

    pub(super) fn get_mut(&mut self, id: FlowId) -> Option<&mut T> {
        self.entries.get_mut(&id).map(|entry| &mut entry.flow)
    }

    pub(super) fn flows(&self) -> impl Iterator<Item = &T> {
        self.entries.values().map(|entry| &entry.flow)
    }

    /// Returns a flow and marks it as the most recently used.
    pub(super) fn touch(&mut self, id: FlowId, now_ms: u64) -> Option<(FlowKey, &mut T)> {
        let entry = self.entries.get_mut(&id)?;
        let of_source = self.by_source.entry(source(entry.key)).or_default();
        self.by_use.remove(&entry.last_use);
        of_source.remove(&entry.last_use);
        self.sequence += 1;
        entry.last_use = self.sequence;
        entry.last_use_ms = now_ms;
        self.by_use.insert(entry.last_use, id);
        of_source.insert(entry.last_use);
        Some((entry.key, &mut entry.flow))
    }

    /// Returns the flow that has to make room for a new one from `source`.
    fn victim(&self, source: IpAddr) -> Option<FlowId> {
        let free = self.budget.free();
        match self.by_source.get(&source) {
            Some(uses) if uses.len() >= free / 2 => self.by_use.get(uses.first()?).copied(),
            _ if self.entries.len() >= free => self.by_use.values().next().copied(),
            _ => None,
        }
    }

    /// Adds a flow whose key is not in the table. Returns its ID and the flows that it evicted.
    pub(super) fn insert(&mut self, key: FlowKey, flow: T, now_ms: u64) -> (FlowId, Vec<T>) {
        // Up to two, so that a source or listener above its limit shrinks.
        let evicted = (0..2).map_while(|_| self.remove(self.victim(source(key))?)).collect();
        self.sequence += 1;
        let id = self.sequence;
        self.entries.insert(id, Entry { key, last_use: id, last_use_ms: now_ms, flow });
        self.ids.insert(key, id);
        self.budget.used.fetch_add(1, Ordering::Relaxed);
        self.touch(id, now_ms);
        (id, evicted)
    }

    pub(super) fn remove(&mut self, id: FlowId) -> Option<T> {
        let Entry { key, last_use, flow, .. } = self.entries.remove(&id)?;
        self.ids.remove(&key);
        self.by_use.remove(&last_use);
        if let Some(uses) = self.by_source.get_mut(&source(key))
            && uses.remove(&last_use)
            && uses.is_empty()
        {
            self.by_source.remove(&source(key));
        }
        self.budget.used.fetch_sub(1, Ordering::Relaxed);
        Some(flow)
    }

    /// Removes the least recently used flow if it has been idle for `idle_ms`.
    pub(super) fn pop_idle(&mut self, now_ms: u64, idle_ms: u64) -> Option<T> {
        let id = *self.by_use.values().next()?;
        let is_idle = now_ms.saturating_sub(self.entries.get(&id)?.last_use_ms) >= idle_ms;
        is_idle.then(|| self.remove(id))?
    }

    /// Removes the least recently used flow if other listeners have reduced this one's part of the budget.
    pub(super) fn pop_excess(&mut self) -> Option<T> {
        let id = *self.by_use.values().next()?;
        // An insertion both adds a flow and reduces the limit, so it can exceed the limit by one.
        (self.entries.len() > self.budget.free() + 1).then(|| self.remove(id))?
    }
}

impl<T> Drop for FlowTable<T> {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.entries.len(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use super::*;

    fn key(address: impl Into<IpAddr>, port: u16) -> FlowKey {
        FlowKey { client: SocketAddr::new(address.into(), port), local: Ipv4Addr::LOCALHOST.into() }
    }

    fn flood_from_many_sources(table: &mut FlowTable<()>, round: u16) {
        for source in 0..2_000 {
            table.insert(key(Ipv4Addr::from_bits(source), round), (), 0);
        }
    }

    #[test]
    fn one_source_evicts_only_its_own_flows() {
        let flooders: [fn(u16) -> FlowKey; 2] =
            [|n| key([6, 6, 6, 6], n), |n| key([0x2001, 0xdb8, 0, 0, n, 0, 0, n], 1)];
        for flooder in flooders {
            let mut table = FlowTable::new(FlowBudget::new(400));
            let mapped = |n| key(Ipv4Addr::new(10, 0, 0, n).to_ipv6_mapped(), 1);
            for n in 0..2_000 {
                if n % 25 == 0 {
                    table.insert(mapped((n / 25) as u8), (), 0);
                }
                table.insert(flooder(n), (), 0);
            }
            assert!((0..80).all(|n| table.find(mapped(n)).is_some()));
            assert!(table.find(flooder(1_999)).is_some() && table.entries.len() <= 200);
        }
    }

    #[test]
    fn flooded_listeners_converge_to_equal_parts_and_leave_one_for_others() {
        let budget = FlowBudget::new(1_000);
        let mut tables: Vec<_> = (0..9).map(|_| FlowTable::new(Arc::clone(&budget))).collect();
        for round in 0..20 {
            for table in &mut tables {
                while table.pop_excess().is_some() {}
                flood_from_many_sources(table, round);
                assert!(table.entries.len() <= 500 && budget.used.load(Ordering::Relaxed) <= 1_000);
            }
        }
        let sizes: Vec<_> = tables.iter().map(|table| table.entries.len()).chain([budget.free()]).collect();
        assert!(sizes.iter().all(|size| (95..=105).contains(size)), "{sizes:?}");
        drop(tables);
        assert_eq!(budget.free(), 1_000);
    }

    #[test]
    fn a_flow_in_use_is_neither_evicted_nor_expired() {
        let mut table = FlowTable::new(FlowBudget::new(20));
        let (busy, _) = table.insert(key([1, 1, 1, 1], 1), (), 0);
        for now_ms in 0..100 {
            table.insert(key([2, 2, 2, now_ms], 1), (), now_ms.into());
            assert!(table.touch(busy, 100).is_some());
        }
        while table.pop_idle(109, 10).is_some() {}
        assert_eq!(table.entries.keys().collect::<Vec<_>>(), [&busy]);
        assert!(table.pop_idle(110, 10).is_some());
        assert!(table.ids.is_empty() && table.by_use.is_empty() && table.by_source.is_empty());
    }
}
