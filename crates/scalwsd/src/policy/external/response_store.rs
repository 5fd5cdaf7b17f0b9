//! Holds the cached authentication responses of all policies, within a fixed number of bytes.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::fmt;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::IpAddr;
use std::sync::LazyLock;

use config::PolicyName;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use parking_lot::Mutex;

use crate::budget::client_key;
use crate::protocol::headers::value_memory;

const SHARDS: usize = 16;
/// All shards use 16 MiB when full.
const SHARD_BYTES_MAX: u64 = 1 << 20;
/// The memory of an entry without its headers, in a table that is half empty.
const ENTRY_BYTES: u64 = 256;
/// A larger response is not cached.
const ENTRY_BYTES_MAX: u64 = 16 << 10;

/// A salted digest of everything that the response depends on.
pub(super) type Key = [u8; 32];

/// Whose share of the store an entry uses.
#[derive(Clone, Copy)]
pub(super) struct Owner {
    namespace: u64,
    policy: u64,
    client: IpAddr,
}

impl Owner {
    pub(super) fn new(policy: &PolicyName, client: IpAddr) -> Owner {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        Owner {
            namespace: HASHER.hash_one(&policy.namespace),
            policy: HASHER.hash_one(policy),
            client: client_key(client),
        }
    }
}

/// A cached response.
pub(super) struct Entry {
    pub(super) owner: Owner,
    pub(super) status: StatusCode,
    pub(super) headers: Box<[(HeaderName, HeaderValue)]>,
    pub(super) stored_ms: u64,
    pub(super) lifetime_ms: u64,
}

impl Entry {
    fn is_fresh(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.stored_ms) < self.lifetime_ms
    }

    fn bytes(&self) -> u64 {
        let headers = self.headers.iter().map(|(name, value)| name.as_str().len() as u64 + value_memory(value));
        ENTRY_BYTES + headers.sum::<u64>()
    }
}

/// One table for all policies, so that the memory bound does not depend on their number.
#[derive(Default)]
pub(in crate::policy) struct ResponseStore {
    shards: [Mutex<Shard>; SHARDS],
}

/// Omits the entries, whose headers may be credentials.
impl fmt::Debug for ResponseStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseStore").finish_non_exhaustive()
    }
}

#[derive(Default)]
struct Shard {
    entries: HashMap<Key, Entry>,
    bytes: u64,
}

impl ResponseStore {
    fn shard(&self, key: &Key) -> &Mutex<Shard> {
        &self.shards[usize::from(key[0]) % SHARDS]
    }

    /// Returns a response unless it has expired.
    pub(super) fn get(&self, key: &Key, now_ms: u64) -> Option<(StatusCode, HeaderMap)> {
        let shard = self.shard(key).lock();
        let entry = shard.entries.get(key).filter(|entry| entry.is_fresh(now_ms))?;
        Some((entry.status, entry.headers.iter().cloned().collect()))
    }

    /// Adds or replaces an entry, unless it is too large.
    pub(super) fn insert(&self, key: Key, entry: Entry) {
        let bytes = entry.bytes();
        if bytes > ENTRY_BYTES_MAX {
            return;
        }

        let mut shard = self.shard(&key).lock();
        if shard.bytes + bytes > SHARD_BYTES_MAX {
            shard.evict(entry.stored_ms);
        }
        shard.bytes += bytes;
        if let Some(replaced) = shard.entries.insert(key, entry) {
            shard.bytes -= replaced.bytes();
        }
    }
}

impl Shard {
    /// Frees at least a quarter of the shard. Expired entries go first, and then the oldest entries of the namespaces
    /// that hold the most. Within a namespace the same holds for its policies, and within a policy for its clients.
    fn evict(&mut self, now_ms: u64) {
        let mut entries: Vec<_> = self.entries.drain().filter(|(_, entry)| entry.is_fresh(now_ms)).collect();
        entries.sort_unstable_by_key(|(_, entry)| Reverse(entry.stored_ms));
        let entries = interleave(entries, |owner| (owner.policy, owner.client));
        let entries = interleave(entries, |owner| owner.policy);
        let entries = interleave(entries, |owner| owner.namespace);

        self.bytes = 0;
        for (key, entry) in entries {
            if self.bytes + entry.bytes() > SHARD_BYTES_MAX * 3 / 4 {
                break;
            }
            self.bytes += entry.bytes();
            self.entries.insert(key, entry);
        }
    }
}

/// Sorts entries by the bytes that their group holds up to and including them. Each group keeps its own order.
fn interleave<G: Eq + Hash>(entries: Vec<(Key, Entry)>, group: fn(Owner) -> G) -> Vec<(Key, Entry)> {
    let mut held: HashMap<G, u64> = HashMap::new();
    let mut ranked = Vec::with_capacity(entries.len());
    for (key, entry) in entries {
        let bytes = held.entry(group(entry.owner)).or_default();
        *bytes += entry.bytes();
        ranked.push((*bytes, (key, entry)));
    }
    ranked.sort_by_key(|(bytes, _)| *bytes);
    ranked.into_iter().map(|(_, entry)| entry).collect()
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn owner(namespace: &str, policy: u32, client: u32) -> Owner {
        let name = PolicyName { namespace: namespace.into(), name: policy.to_string(), variant: String::new() };
        Owner::new(&name, Ipv4Addr::from_bits(client).into())
    }

    /// Consecutive numbers are in different shards.
    fn key(number: u32) -> Key {
        let mut key = [0; 32];
        key[..4].copy_from_slice(&number.to_le_bytes());
        key
    }

    /// Returns an entry that lives for a second.
    fn entry(owner: Owner, header_bytes: usize, stored_ms: u64) -> Entry {
        let header = (HeaderName::from_static("x-user"), HeaderValue::try_from("a".repeat(header_bytes)).unwrap());
        Entry { owner, status: StatusCode::OK, headers: [header].into(), stored_ms, lifetime_ms: 1_000 }
    }

    fn bytes(store: &ResponseStore) -> u64 {
        store.shards.iter().map(|shard| shard.lock().entries.values().map(Entry::bytes).sum::<u64>()).sum()
    }

    #[test]
    fn an_entry_is_found_until_its_lifetime_ends_and_is_then_replaced() {
        let store = ResponseStore::default();
        for stored_ms in [0, 1_000] {
            store.insert(key(0), entry(owner("a", 0, 0), 10, stored_ms));
            assert_eq!([999, 1_000].map(|ms| store.get(&key(0), stored_ms + ms).is_some()), [true, false]);
            assert_eq!(store.shards[0].lock().bytes, entry(owner("a", 0, 0), 10, 0).bytes());
        }
    }

    #[test]
    fn a_flood_is_bounded_and_evicts_no_other_client_policy_or_namespace() {
        let floods: [fn(u32) -> Owner; 3] = [|_| owner("a", 0, 0), |n| owner("a", 1, n), |n| owner("b", n, n)];
        for (at, flooder) in floods.into_iter().enumerate() {
            let store = ResponseStore::default();
            // The victims are older than the flood, and each holds more than one entry of it in every shard.
            (0..320).for_each(|number| store.insert(key(number), entry(owner("a", 0, 1), 1_000, 0)));
            (1_000..5_000).for_each(|number| store.insert(key(number), entry(flooder(number), 10_000, 1)));
            assert!(bytes(&store) <= 16 << 20, "flood {at}");
            assert!((0..320).all(|number| store.get(&key(number), 1).is_some()), "flood {at}");

            store.insert(key(500), entry(owner("c", 0, 0), 10, 2));
            assert!(store.get(&key(500), 2).is_some(), "a full store bars a new client");
        }
    }

    #[test]
    fn one_ingress_can_hold_30_000_sessions_of_one_address() {
        let store = ResponseStore::default();
        (0..30_000).for_each(|number| store.insert(key(number), entry(owner("a", 0, 0), 100, 0)));
        assert!((0..30_000).all(|number| store.get(&key(number), 0).is_some()));
    }

    #[test]
    fn expired_entries_make_room_before_fresh_ones() {
        let store = ResponseStore::default();
        (0..1_500).for_each(|number| store.insert(key(number), entry(owner("a", 0, 0), 10_000, 0)));
        (2_000..3_500).for_each(|number| store.insert(key(number), entry(owner("b", 0, 0), 10_000, 1_000)));
        assert!((2_000..3_500).all(|number| store.get(&key(number), 1_000).is_some()));
    }

    #[test]
    fn a_response_above_16_kib_is_not_stored() {
        let store = ResponseStore::default();
        for (header_bytes, is_stored) in [(16 << 10, false), (15 << 10, true)] {
            store.insert(key(0), entry(owner("a", 0, 0), header_bytes, 0));
            assert_eq!(store.get(&key(0), 0).is_some(), is_stored);
        }
    }
}
