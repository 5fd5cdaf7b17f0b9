//! Limits the request rate (GCRA, ITU-T I.371) and the concurrent requests of each client.
//!
//! Every limit is counted in this process. The rates of a fleet-wide limit are then also counted in the store.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;

use config::{FragmentName, LimitKey, Name, ObjectRef, PolicyName};
use http::{HeaderMap, StatusCode};
use parking_lot::{Mutex, MutexGuard};
use proxy_api::Digest;
use router::{Networks, Reason};

use super::Denial;
use super::jwt::Claims;
use super::rate_limit_store::{Decision, RateLimitStore, StoredRate};
use crate::budget::client_key;
use crate::clock;
use crate::protocol::headers::only_value;
use crate::resource::Fault;

const SHARDS: usize = 64;
/// The maximum rate counters per shard: the capacity of a 4,096-slot table. All shards use 7 MB when full.
const SHARD_MAX: usize = 3_584;

/// A burst is replenished after at most 30 years. A counter that overflowed would admit every request.
const DEBT_MAX_NS: u64 = 1_000_000_000_000_000_000;

/// Keyed hashes that identify the limit and the client. They are stable across policy rebuilds.
type Key = (u64, u64);

/// The parts of a request by which limits can count.
#[derive(Clone, Copy)]
pub(super) struct Counted<'a> {
    pub(super) address: IpAddr,
    pub(super) headers: &'a HeaderMap,
    /// The [`Limits::hash_claim`] of the token that the policy has validated.
    pub(super) claim: Option<u64>,
    pub(super) fragment: &'a Name,
}

/// What identifies the client of a request.
#[derive(Hash)]
enum Client<'a> {
    Header(&'a [u8]),
    Claim(u64),
    Address(IpAddr),
    All,
}

/// One table for all policies, so that the memory bound does not depend on their number.
#[derive(Debug)]
pub(super) struct Counters {
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
}

#[derive(Debug, Default)]
struct Shard {
    /// When the client's burst is fully replenished, in nanoseconds. A past time is equivalent to no entry.
    due: HashMap<Key, u64>,
    /// Entries are removed at 0, which bounds the map.
    in_flight: HashMap<Key, u32>,
}

/// The runtime form of [`config::Limits`].
#[derive(Debug)]
pub(super) struct Limits {
    id: u64,
    /// The object that sets the limits, as `namespace/name`.
    source: Box<str>,
    rates: Box<[Rate]>,
    concurrent: Option<u32>,
    exempt: Networks,
    status: StatusCode,
    key: Option<LimitKey>,
    per_route: bool,
    counters: Arc<Counters>,
    fleet_wide: Option<FleetWide>,
}

#[derive(Debug)]
struct FleetWide {
    store: Arc<RateLimitStore>,
    namespace: Arc<str>,
    policy: Name,
}

#[derive(Debug)]
struct Rate {
    id: u64,
    /// The GCRA emission interval.
    interval_ns: u64,
    /// How far a client may be ahead of the rate.
    tolerance_ns: u64,
    configured: config::Rate,
}

/// Counts a request against a concurrency limit until dropped.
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
    /// Frees at least a quarter of the shard: expired entries first, then the lightest clients of the rates with the
    /// most clients. An address flood therefore resets neither heavy clients nor other policies.
    fn evict(&mut self, now_ns: u64) {
        let mut owing: Vec<(Key, u64)> = self.due.drain().filter(|(_, due)| *due > now_ns).collect();
        owing.sort_unstable_by_key(|((rate, _), due)| (*rate, Reverse(*due)));

        // Rank each client within its rate, heaviest first, and keep the best ranks of all rates.
        let by_rate = owing.chunk_by(|((one, _), _), ((other, _), _)| one == other);
        let mut ranked: Vec<_> = by_rate.flat_map(|clients| clients.iter().enumerate()).collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        self.due.extend(ranked.into_iter().take(SHARD_MAX * 3 / 4).map(|(_, counter)| *counter));
    }
}

impl Rate {
    fn new(policy: &PolicyName, rate: &config::Rate, counters: &Counters) -> Rate {
        let interval_ns = u64::from(rate.seconds) * 1_000_000_000 / u64::from(rate.requests.max(1));
        let interval_ns = interval_ns.min(DEBT_MAX_NS / (u64::from(rate.burst) + 1));
        let tolerance_ns = interval_ns * u64::from(rate.burst);

        // A changed rate gets new counters. Debt from a slow rate would block clients long after it is raised.
        let id = counters.hasher.hash_one((policy, rate.requests, rate.seconds, rate.burst));
        Rate { id, interval_ns, tolerance_ns, configured: rate.clone() }
    }
}

impl Limits {
    pub(super) fn build(
        name: &PolicyName,
        limits: &config::Limits,
        counters: &Arc<Counters>,
        store: &Arc<RateLimitStore>,
    ) -> Result<Limits, Fault> {
        let mut rates: Vec<Rate> = limits.rates.iter().map(|rate| Rate::new(name, rate, counters)).collect();
        // Equal rates can share a counter, which would then count each request twice.
        rates.sort_unstable_by_key(|rate| (rate.interval_ns, rate.tolerance_ns));
        rates.dedup_by_key(|rate| (rate.interval_ns, rate.tolerance_ns));

        let status =
            StatusCode::from_u16(limits.status).map_err(|_| Fault::invalid("limits.status: invalid status code"))?;
        let fleet_wide = if limits.fleet_wide {
            Some(FleetWide { store: Arc::clone(store), namespace: name.namespace[..].into(), policy: name.to_name() })
        } else {
            None
        };

        Ok(Limits {
            id: counters.hasher.hash_one(name),
            source: format!("{}/{}", name.namespace, name.name).into(),
            rates: rates.into(),
            concurrent: limits.concurrent,
            exempt: Networks::new(&limits.exempt),
            status,
            key: limits.key.clone(),
            per_route: limits.per_route,
            counters: Arc::clone(counters),
            fleet_wide,
        })
    }

    /// Returns the hash of the claim by which the limits count, if any. A request keeps only this while it waits for
    /// further checks, because parsed claims can take many times the size of the token.
    pub(super) fn hash_claim(&self, claims: &Claims) -> Option<u64> {
        let Some(LimitKey::Claim(name)) = &self.key else { return None };
        // Two issuers may have a subject of the same name.
        let subject = serde_json::to_vec(&(claims.text("iss"), claims.text(name)?)).ok()?;
        Some(u64::from_le_bytes(*Digest::of(&subject).0.first_chunk()?))
    }

    /// Returns the route, if the limits count per route, and the client of a request.
    fn identify<'a>(&self, request: Counted<'a>) -> (Option<ObjectRef>, Client<'a>) {
        let route = if self.per_route { FragmentName::from_name(request.fragment).ok() } else { None };
        let keyed = match &self.key {
            None => None,
            Some(LimitKey::Header(name)) => only_value(request.headers, name).map(|it| Client::Header(it.as_bytes())),
            Some(LimitKey::Claim(_)) => request.claim.map(Client::Claim),
            Some(LimitKey::AllClients) => Some(Client::All),
        };

        // A request that lacks the key counts for its address.
        let client = keyed.unwrap_or(Client::Address(client_key(request.address)));
        (route.map(|name| name.source), client)
    }

    /// Returns the hash that identifies the client of a request in this process.
    fn client(&self, request: Counted<'_>) -> u64 {
        self.counters.hasher.hash_one(self.identify(request))
    }

    /// Counts a request against all limits, or against none if it exceeds one.
    pub(super) fn take(&self, request: Counted<'_>, now_ns: u64) -> Result<Option<Slot>, Denial> {
        if self.exempt.contains(request.address) {
            return Ok(None);
        }

        let client = self.client(request);
        let key = (self.id, client);
        let mut shard = self.counters.shard(key);

        // Check every limit before any counter changes.
        if let Some(most) = self.concurrent.filter(|most| shard.in_flight.get(&key).copied().unwrap_or(0) >= *most) {
            drop(shard);
            let why = format!("concurrent request limit exceeded: {} allows {most}", self.source);
            return Err(Denial::new(Reason::Concurrent, self.status, why));
        }
        let owed = |rate: &Rate| shard.due.get(&(rate.id, client)).map_or(0, |due| due.saturating_sub(now_ns));
        if let Some(exceeded) = self.rates.iter().find(|rate| owed(rate) > rate.tolerance_ns) {
            drop(shard);
            let config::Rate { requests, seconds, burst } = exceeded.configured;
            let source = &self.source;
            let why = format!("rate limit exceeded: {source} allows {requests} per {seconds} s and a burst of {burst}");
            return Err(Denial::new(Reason::Rate, self.status, why));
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

    pub(super) fn apply_after_access(&self) -> bool {
        self.key.as_ref().is_some_and(LimitKey::applies_after_access)
    }

    pub(super) fn is_fleet_wide(&self) -> bool {
        self.fleet_wide.is_some()
    }

    /// Counts a request that [`Limits::take`] has admitted in the store. Without the store's decision, it passes.
    pub(super) async fn take_in_fleet(&self, request: Counted<'_>) -> Result<(), Denial> {
        let Some(FleetWide { store, namespace, policy }) = &self.fleet_wide else { return Ok(()) };
        if self.exempt.contains(request.address) {
            return Ok(());
        }

        let Some(decision) = store.take(namespace, &self.stored_rates(policy, request)).await else { return Ok(()) };
        self.record(request, &decision, clock::now_ns());
        if decision.is_admitted {
            return Ok(());
        }
        Err(Denial::new(Reason::Rate, self.status, format!("rate limit exceeded: {} counts fleet-wide", self.source)))
    }

    /// Names the counters with a hash that is the same on every proxy, and reveals no header value to the store.
    fn stored_rates(&self, policy: &Name, request: Counted<'_>) -> Vec<StoredRate> {
        let (route, client) = self.identify(request);
        let route = route.map(|route| route.to_string()).unwrap_or_default();
        let client = match client {
            Client::Header(value) => Digest::of(value).to_string(),
            Client::Claim(hash) => hash.to_string(),
            Client::Address(address) => address.to_string(),
            Client::All => "all".to_owned(),
        };

        let stored = |&Rate { interval_ns, tolerance_ns, .. }| {
            let name = format!("{policy}\n{route}\n{client}\n{interval_ns}\n{tolerance_ns}");
            StoredRate { counter: Digest::of(name.as_bytes()).0[..16].to_vec(), interval_ns, tolerance_ns }
        };
        self.rates.iter().map(stored).collect()
    }

    /// Raises the local counters to those of the fleet. This proxy then denies the client without asking the store.
    fn record(&self, request: Counted<'_>, decision: &Decision, now_ns: u64) {
        let client = self.client(request);
        let mut shard = self.counters.shard((self.id, client));
        for (rate, debt_ns) in self.rates.iter().zip(&decision.debts_ns) {
            let Some(due) = shard.due.get_mut(&(rate.id, client)) else { continue };
            // `take` has counted the request here, even if the store has denied it since.
            let refund_ns = if decision.is_admitted { 0 } else { rate.interval_ns };
            *due = due.saturating_sub(refund_ns).max(now_ns.saturating_add(*debt_ns));
        }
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
    use std::sync::LazyLock;

    use super::*;

    fn limits(rates: &[(u32, u32, u32)]) -> Limits {
        let name = PolicyName { namespace: "t".into(), name: "p".into(), variant: String::new() };
        let rates = rates.iter().map(|&(requests, seconds, burst)| config::Rate { requests, seconds, burst }).collect();
        let limits = config::Limits {
            rates,
            concurrent: None,
            exempt: Vec::new(),
            status: 503,
            key: None,
            per_route: false,
            fleet_wide: false,
        };
        Limits::build(&name, &limits, &Arc::default(), &Arc::default()).unwrap()
    }

    fn from(address: IpAddr) -> Counted<'static> {
        static PARTS: LazyLock<(HeaderMap, Name)> =
            LazyLock::new(|| (HeaderMap::new(), config::ListenerName::tcp(80).to_name()));
        Counted { address, headers: &PARTS.0, claim: None, fragment: &PARTS.1 }
    }

    fn address(number: usize) -> Counted<'static> {
        from(Ipv4Addr::from_bits(number as u32).into())
    }

    /// Returns how many of 100 simultaneous requests are allowed.
    fn passing(limits: &Limits, ms: u64) -> usize {
        (0..100).filter(|_| limits.take(address(0), ms * 1_000_000).is_ok()).count()
    }

    #[test]
    fn the_burst_passes_at_once_then_the_rate_and_no_pause_saves_more_than_the_burst() {
        let limits = limits(&[(2, 1, 10)]);
        assert_eq!([0, 499, 500, 2_500, 900_000].map(|ms| passing(&limits, ms)), [11, 0, 1, 4, 11]);
    }

    #[test]
    fn the_burst_holds_for_the_longest_periods() {
        for seconds in [31_536_000, u32::MAX] {
            assert_eq!([0, 9, 39].map(|burst| passing(&limits(&[(1, seconds, burst)]), 0)), [1, 10, 40]);
        }
    }

    #[test]
    fn the_addresses_of_an_ipv6_prefix_share_a_limit() {
        let limits = limits(&[(1, 60, 0)]);
        let passes = |address: &str| limits.take(from(address.parse().unwrap()), 0).is_ok();
        assert_eq!(["2001:db8::1", "2001:db8::1:2", "2001:db8:0:1::1"].map(passes), [true, false, true]);
    }

    #[test]
    fn a_denied_request_consumes_no_rate() {
        let limits = limits(&[(1, 1, 1), (1, 60, 4), (1, 1, 1)]);
        assert_eq!([0, 2_000, 4_000, 6_000, 60_000].map(|ms| passing(&limits, ms)), [2, 2, 1, 0, 1]);
    }

    #[test]
    fn a_flood_of_addresses_is_bounded_and_frees_neither_a_heavy_client_nor_one_of_another_policy() {
        let limits = limits(&[(1, 60, 3)]);
        assert_eq!(passing(&limits, 0), 4);
        let (flooded, light) = (limits.rates[0].id, (!limits.rates[0].id, 0));
        for shard in &limits.counters.shards {
            shard.lock().due.insert(light, 1);
        }
        let shard = || limits.counters.shard((limits.id, limits.client(address(0))));
        shard().due.extend((3..=SHARD_MAX).map(|n| ((flooded, limits.client(address(n))), 60_000_000_000)));
        for number in 10_000..15_000 {
            assert!(limits.take(address(number), 0).is_ok(), "a full table bars a new client");
            assert!(shard().due.len() <= SHARD_MAX, "the table outgrows its bound");
        }
        assert_eq!(passing(&limits, 0), 0, "the heavy client was forgotten");
        assert!(shard().due.contains_key(&light), "another policy lost its client");
    }

    #[test]
    fn the_stores_decision_raises_the_local_counter_and_never_lowers_it() {
        const SECOND: u64 = 1_000_000_000;
        // Whether the store admitted the request, the debt in the fleet, and how many more pass locally.
        for (is_admitted, debt_s, expected) in [(true, 0, 9), (true, 4, 6), (false, 10, 0), (false, 0, 10)] {
            let limits = limits(&[(1, 1, 9)]);
            limits.take(address(0), 0).unwrap();
            limits.record(address(0), &Decision { is_admitted, debts_ns: vec![debt_s * SECOND] }, 0);
            assert_eq!(passing(&limits, 0), expected, "{is_admitted}, {debt_s} s");
        }
    }

    #[test]
    fn stored_counters_are_equal_across_proxies_and_differ_by_policy_rate_and_client() {
        let counter = |policy: u16, requests, client| {
            let policy = config::ListenerName::tcp(policy).to_name();
            limits(&[(requests, 1, 0)]).stored_rates(&policy, address(client)).remove(0).counter
        };
        assert_eq!(counter(1, 1, 1), counter(1, 1, 1));
        assert!(![counter(2, 1, 1), counter(1, 2, 1), counter(1, 1, 2)].contains(&counter(1, 1, 1)));
    }

    #[test]
    fn the_end_of_a_request_frees_only_its_own_slot() {
        let limits = Limits { concurrent: Some(3), ..limits(&[]) };
        let take = || limits.take(address(0), 0).ok().flatten();
        let mut slots: Vec<_> = std::iter::from_fn(take).take(10).collect();
        assert_eq!(slots.len(), 3);
        slots.pop();
        slots.extend(std::iter::from_fn(take).take(10));
        assert_eq!(slots.len(), 3);
        drop(slots);
        assert!(limits.counters.shards.iter().all(|shard| shard.lock().in_flight.is_empty()));
    }
}
