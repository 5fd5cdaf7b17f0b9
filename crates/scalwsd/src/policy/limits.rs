//! Limits for each client address: rates by the generic cell rate algorithm (ITU-T I.371), and requests under way.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;

use config::PolicyName;
use http::StatusCode;
use parking_lot::{Mutex, MutexGuard};
use router::Networks;

use super::{Denial, Reason};
use crate::resource::Fault;

/// Parts of the counters, each with its own lock.
const SHARDS: usize = 64;
/// The most counters of rates in a shard: what a hash table of 4,096 places holds. All shards together take 11 MB when full.
const SHARD_MAX: usize = 3_584;

/// What is counted, as a keyed hash of its name, and for whom. A policy that is built anew finds its counters by that.
type Key = (u64, IpAddr);

/// The counters of all policies. One table, so that its bound does not grow with their number.
#[derive(Debug)]
pub(super) struct Counters {
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
}

#[derive(Debug, Default)]
struct Shard {
    /// When the client has its whole burst again, in nanoseconds. A time that has passed says as much as none.
    due: HashMap<Key, u64>,
    /// Requests under way; never 0, so there are no more entries than requests.
    in_flight: HashMap<Key, u32>,
}

/// [`config::Limits`], built.
#[derive(Debug)]
pub(super) struct Limits {
    id: u64,
    rates: Box<[Rate]>,
    concurrent: Option<u32>,
    exempt: Networks,
    status: StatusCode,
    counters: Arc<Counters>,
}

#[derive(Debug)]
struct Rate {
    id: u64,
    /// What one request costs.
    interval_ns: u64,
    /// How far a client may be ahead of the rate.
    tolerance_ns: u64,
}

/// A request counts as under way until this is dropped.
#[derive(Debug)]
pub struct Slot {
    counters: Arc<Counters>,
    key: Key,
}

impl Default for Counters {
    fn default() -> Counters {
        Counters { hasher: RandomState::new(), shards: std::array::from_fn(|_| Mutex::default()) }
    }
}

impl Counters {
    fn shard(&self, key: Key) -> MutexGuard<'_, Shard> {
        self.shards[self.hasher.hash_one(key) as usize % SHARDS].lock()
    }
}

impl Shard {
    /// Frees a quarter at least. What has run out goes first; then the rates with the most clients lose those that owe the least.
    /// So a flood of addresses frees neither the clients of another policy nor the heavy ones of its own.
    fn evict(&mut self, now_ns: u64) {
        let mut owing: Vec<(Key, u64)> = self.due.drain().filter(|(_, due)| *due > now_ns).collect();
        owing.sort_unstable_by_key(|((rate, _), due)| (*rate, Reverse(*due)));
        let by_rate = owing.chunk_by(|((one, _), _), ((other, _), _)| one == other);
        let mut ranked: Vec<_> = by_rate.flat_map(|clients| clients.iter().enumerate()).collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        self.due.extend(ranked.into_iter().take(SHARD_MAX * 3 / 4).map(|(_, counter)| *counter));
    }
}

impl Limits {
    pub(super) fn build(name: &PolicyName, limits: &config::Limits, counters: &Arc<Counters>) -> Result<Limits, Fault> {
        let rate = |rate: &config::Rate| {
            let interval_ns = u64::from(rate.seconds) * 1_000_000_000 / u64::from(rate.requests.max(1));
            let tolerance_ns = interval_ns.saturating_mul(rate.burst.into());
            // A rate that changes starts afresh: what is owed at a slow one would bar a client from a fast one for long.
            let id = counters.hasher.hash_one((name, rate.requests, rate.seconds, rate.burst));
            Rate { id, interval_ns, tolerance_ns }
        };
        let mut rates: Vec<Rate> = limits.rates.iter().map(rate).collect();
        rates.sort_unstable_by_key(|rate| rate.id);
        rates.dedup_by_key(|rate| rate.id);
        Ok(Limits {
            id: counters.hasher.hash_one(name),
            rates: rates.into(),
            concurrent: limits.concurrent,
            exempt: Networks::new(&limits.exempt),
            status: StatusCode::from_u16(limits.status)
                .map_err(|_| Fault::invalid("limits.status: invalid status code"))?,
            counters: Arc::clone(counters),
        })
    }

    /// Counts a request against all limits, or against none if it is above one.
    pub(super) fn take(&self, client: IpAddr, now_ns: u64) -> Result<Option<Slot>, Denial> {
        if self.exempt.contains(client) {
            return Ok(None);
        }
        let key = (self.id, client);
        let mut shard = self.counters.shard(key);
        if self.concurrent.is_some_and(|most| shard.in_flight.get(&key).copied().unwrap_or(0) >= most) {
            return Err(Denial::new(Reason::Concurrent, self.status, "concurrent request limit exceeded"));
        }
        let owed = |rate: &Rate| shard.due.get(&(rate.id, client)).map_or(0, |due| due.saturating_sub(now_ns));
        if self.rates.iter().any(|rate| owed(rate) > rate.tolerance_ns) {
            return Err(Denial::new(Reason::Rate, self.status, "rate limit exceeded"));
        }
        if shard.due.len() + self.rates.len() > SHARD_MAX {
            shard.evict(now_ns);
        }
        for rate in &self.rates {
            let due = shard.due.entry((rate.id, client)).or_default();
            *due = now_ns.max(*due).saturating_add(rate.interval_ns);
        }
        if self.concurrent.is_none() {
            return Ok(None);
        }
        *shard.in_flight.entry(key).or_default() += 1;
        Ok(Some(Slot { counters: Arc::clone(&self.counters), key }))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.counters.shard(self.key).in_flight.entry(self.key) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn limits(rates: &[(u32, u32, u32)]) -> Limits {
        let name = PolicyName { namespace: "t".into(), name: "p".into(), variant: String::new() };
        let rates = rates.iter().map(|&(requests, seconds, burst)| config::Rate { requests, seconds, burst }).collect();
        let limits = config::Limits { rates, concurrent: None, exempt: Vec::new(), status: 503 };
        Limits::build(&name, &limits, &Arc::default()).unwrap()
    }

    fn address(number: usize) -> IpAddr {
        Ipv4Addr::from_bits(number as u32).into()
    }

    /// How many of 100 requests at this time pass.
    fn passing(limits: &Limits, ms: u64) -> usize {
        (0..100).filter(|_| limits.take(address(0), ms * 1_000_000).is_ok()).count()
    }

    #[test]
    fn the_burst_passes_at_once_then_the_rate_and_no_pause_saves_more_than_the_burst() {
        let limits = limits(&[(2, 1, 10)]);
        assert_eq!([0, 499, 500, 2_500, 900_000].map(|ms| passing(&limits, ms)), [11, 0, 1, 4, 11]);
    }

    #[test]
    fn all_rates_hold_and_what_one_denies_costs_nothing_at_another() {
        let limits = limits(&[(1, 1, 1), (1, 60, 4), (1, 1, 1)]);
        assert_eq!([0, 2_000, 4_000, 6_000, 60_000].map(|ms| passing(&limits, ms)), [2, 2, 1, 0, 1]);
    }

    #[test]
    fn a_flood_of_addresses_is_bounded_and_frees_neither_a_heavy_client_nor_one_of_another_policy() {
        let limits = limits(&[(1, 60, 3)]);
        assert_eq!(passing(&limits, 0), 4);
        let (flooded, light) = (limits.rates[0].id, (!limits.rates[0].id, address(0)));
        for shard in &limits.counters.shards {
            shard.lock().due.insert(light, 1);
        }
        let shard = || limits.counters.shard((limits.id, address(0)));
        shard().due.extend((3..=SHARD_MAX).map(|n| ((flooded, address(n)), 60_000_000_000)));
        for number in 10_000..15_000 {
            assert!(limits.take(address(number), 0).is_ok(), "a full table bars a new client");
            assert!(shard().due.len() <= SHARD_MAX, "the table outgrows its bound");
        }
        assert_eq!(passing(&limits, 0), 0, "the heavy client was forgotten");
        assert!(shard().due.contains_key(&light), "another policy lost its client");
    }
}
