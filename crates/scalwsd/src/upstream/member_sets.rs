//! Stores member sets, which are updated without a reload and independently of the pools that use them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};
use proxy_api::members::MemberSet;
use proxy_api::{Digest, MemberTree};
use tokio::sync::SetOnce;

use super::address_family::{has_route, take_unreachable};
use super::freshness::Freshness;
use super::locality::Locality;
use super::member::Member;
use super::restriction::KnownAddresses;
use super::retry_budget::RetryBudget;
use super::ring::Ring;
use crate::clock;

/// The current members of a pool. Updates take effect immediately.
#[derive(Debug, Default)]
pub struct Targets {
    members: ArcSwap<MemberList>,
    lookup: Option<Box<Lookup>>,
    /// The number of loaded pools that use these targets as their member set.
    pools: AtomicUsize,
    /// The number of [`RingUser`]s.
    ring_users: AtomicUsize,
    /// Whether the member set has arrived. Only the members that join after that get a slow start.
    is_stored: AtomicBool,
    /// Locked while a member is compared with the others, so that concurrent ejections cannot exceed the limit.
    pub(super) next_comparison_ms: Mutex<u64>,
    pub(super) retry_budget: RetryBudget,
}

/// While this exists, the targets have a ring and their updates maintain it, so that no request has to build one.
#[derive(Debug)]
pub(crate) struct RingUser(Arc<Targets>);

impl RingUser {
    pub(crate) fn new(targets: &Arc<Targets>) -> RingUser {
        targets.ring_users.fetch_add(1, Ordering::Relaxed);
        targets.load().ring();
        RingUser(Arc::clone(targets))
    }
}

impl Drop for RingUser {
    fn drop(&mut self) {
        self.0.ring_users.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The DNS name of an ExternalName pool.
#[derive(Debug)]
struct Lookup {
    authority: String,
    tried: SetOnce<()>,
}

/// An immutable list of members, sorted by address.
#[derive(Debug, Default)]
pub struct MemberList {
    all: Group,
    /// The members that are hinted for this proxy's node, and for its zone.
    local: Box<[Group]>,
    /// The addresses of a family that this proxy has no route for. They are not members.
    unreachable: Box<[SocketAddr]>,
    /// Built on first use, unless there is a [`RingUser`].
    ring: OnceLock<Arc<Ring>>,
}

/// Members that take turns.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) members: Box<[Arc<Member>]>,
    pub(super) turn: AtomicUsize,
}

impl Group {
    fn new(members: Box<[Arc<Member>]>) -> Group {
        // A random start keeps proxies and updates from favoring the same member.
        Group { members, turn: AtomicUsize::new(rand::random::<u16>().into()) }
    }
}

impl std::ops::Deref for MemberList {
    type Target = [Arc<Member>];

    fn deref(&self) -> &[Arc<Member>] {
        &self.all.members
    }
}

impl MemberList {
    /// Returns the groups in order of preference. The last has all members.
    pub(super) fn groups(&self) -> impl Iterator<Item = &Group> {
        self.local.iter().chain([&self.all])
    }

    pub(crate) fn ring(&self) -> &Arc<Ring> {
        self.ring.get_or_init(|| Arc::new(Ring::new(self.iter().map(|member| member.address))))
    }

    /// Returns the ring for the sorted `addresses` that replace this list.
    fn next_ring(&self, addresses: &[SocketAddr]) -> Arc<Ring> {
        let current: Vec<_> = self.iter().map(|member| member.address).collect();
        if current == addresses { Arc::clone(self.ring()) } else { Arc::new(self.ring().updated(&current, addresses)) }
    }

    /// Returns the usable member that `key` hashes to.
    pub(crate) fn by_key(&self, key: u64, usable: impl Fn(&Arc<Member>) -> bool) -> Option<&Arc<Member>> {
        self.get(self.ring().find(key, |number| self.get(number).is_some_and(&usable))?)
    }
}

impl Targets {
    /// Creates targets for a `host:port` that is not resolved yet.
    pub(crate) fn for_dns_name(authority: String) -> Arc<Targets> {
        let lookup = Box::new(Lookup { authority, tried: SetOnce::new() });
        Arc::new(Targets { lookup: Some(lookup), ..Targets::default() })
    }

    /// Records that a pool was unloaded. This is the counterpart of [`Members::targets`].
    pub(crate) fn release(&self) {
        if self.lookup.is_none() {
            self.pools.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Returns the `host:port` of a DNS pool.
    pub(crate) fn authority(&self) -> Option<&str> {
        self.lookup.as_ref().map(|lookup| lookup.authority.as_str())
    }

    /// Records that a lookup has finished, successfully or not.
    pub(crate) fn mark_resolved(&self) {
        if let Some(lookup) = &self.lookup {
            let _not_the_first = lookup.tried.set(());
        }
    }

    /// Waits for the first DNS lookup, if any, to finish or time out.
    pub async fn resolved(&self) {
        if let Some(lookup) = &self.lookup {
            lookup.tried.wait().await;
        }
    }

    /// Returns the current members.
    pub fn load(&self) -> arc_swap::Guard<Arc<MemberList>> {
        self.members.load()
    }

    /// Replaces the addresses. Remaining members keep their connections, load and health.
    pub fn set(&self, addresses: Vec<SocketAddr>) {
        self.set_with_hints(addresses, &[]);
    }

    /// Like [`Targets::set`], with subsets in order of preference. Their other addresses are ignored.
    pub(super) fn set_with_hints(&self, mut addresses: Vec<SocketAddr>, hints: &[Vec<SocketAddr>]) {
        addresses.sort_unstable();
        addresses.dedup();
        let unreachable = take_unreachable(&mut addresses, has_route).into();
        let old = self.load();
        let is_hashed = self.ring_users.load(Ordering::Relaxed) > 0;
        let ring = if is_hashed { OnceLock::from(old.next_ring(&addresses)) } else { OnceLock::new() };
        for member in old.iter() {
            if addresses.binary_search(&member.address).is_err() {
                member.signal_removal();
            }
        }
        let now_ms = clock::now_ms();
        let members = addresses.into_iter().map(|address| match old.binary_search_by_key(&address, |m| m.address) {
            Ok(at) => Arc::clone(&old[at]),
            Err(_) if self.is_stored.load(Ordering::Relaxed) => Arc::new(Member::added(address, now_ms)),
            Err(_) => Arc::new(Member::new(address)),
        });
        let all = Group::new(members.collect());
        let find = |address| all.members.binary_search_by_key(address, |m| m.address).ok();
        let local = hints.iter().map(|hint| hint.iter().filter_map(find).map(|at| Arc::clone(&all.members[at])));
        let local = local.map(|members| Group::new(members.collect())).filter(|group| !group.members.is_empty());
        self.members.store(Arc::new(MemberList { local: local.collect(), all, unreachable, ring }));
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        let members = self.load();
        members.iter().map(|member| member.address).chain(members.unreachable.iter().copied()).collect()
    }
}

/// All member sets, by name.
#[derive(Debug, Default)]
pub struct Members {
    /// Whether the sets are current.
    pub freshness: Arc<Freshness>,
    pub(crate) known: Arc<KnownAddresses>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    sets: BTreeMap<Arc<str>, Set>,
    tree: MemberTree,
    locality: Locality,
    tcp_timeout: Option<Duration>,
}

#[derive(Debug, Default)]
struct Set {
    /// The members as received, sorted and space-separated. `None` if the set is only referenced by a pool.
    stored: Option<Box<str>>,
    targets: Arc<Targets>,
}

impl Set {
    fn members(&self) -> Option<Vec<Arc<str>>> {
        self.stored.as_ref().map(|text| text.split_ascii_whitespace().map(Arc::from).collect())
    }
}

/// An error while updating a member set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembersError {
    /// A member is not a valid socket address.
    #[error("member set {set}: {member:?} is not address:port (IPv6 in brackets)")]
    Address {
        /// The set.
        set: String,
        /// The invalid member.
        member: String,
    },
    /// The patch's base does not match the current digest, which is included.
    #[error("the base digest does not match the member set")]
    Base(Digest),
}

impl Members {
    /// The default of [`Members::set_tcp_timeout`], which outlasts a short network outage.
    pub const TCP_TIMEOUT_SECONDS: u16 = 30;

    /// Sets how long a member may acknowledge nothing. It applies to the pools that are loaded afterwards.
    pub fn set_tcp_timeout(&self, timeout: Duration) {
        self.lock().tcp_timeout = Some(timeout);
    }

    pub(crate) fn tcp_timeout(&self) -> Duration {
        self.lock().tcp_timeout.unwrap_or(Duration::from_secs(Members::TCP_TIMEOUT_SECONDS.into()))
    }

    /// Sets where this proxy runs. It applies to the sets that are stored afterwards.
    pub fn set_locality(&self, locality: Locality) {
        self.lock().locality = locality;
    }

    /// Returns the targets of a set for a pool that is being loaded. They are empty until the set exists.
    pub fn targets(&self, name: &str) -> Arc<Targets> {
        let mut inner = self.lock();
        let set = inner.sets.entry(name.into()).or_default();
        set.targets.pools.fetch_add(1, Ordering::Relaxed);
        Arc::clone(&set.targets)
    }

    /// Replaces a set and returns its digest.
    ///
    /// # Errors
    /// Fails without changing anything if an address is invalid.
    pub fn put(&self, name: &str, members: Vec<Arc<str>>) -> Result<Digest, MembersError> {
        let set = MemberSet::new(name, members);
        self.insert(name.into(), set)
    }

    /// Like [`Members::put`], with a precomputed digest.
    ///
    /// # Errors
    /// Fails if an address is invalid.
    pub fn insert(&self, name: Arc<str>, set: MemberSet) -> Result<Digest, MembersError> {
        self.lock().store(name, &set, &self.known)
    }

    /// Replaces sets in order and returns their digests.
    ///
    /// # Errors
    /// Fails without changing anything if an address is invalid.
    pub fn put_all(&self, sets: Vec<proxy_api::admin::NamedMembers>) -> Result<Vec<Digest>, MembersError> {
        sets.iter().try_for_each(|(name, members)| parse_addresses(name, members).map(drop))?;
        sets.into_iter().map(|(name, members)| self.put(&name, members.to_vec())).collect()
    }

    /// Patches a set and returns its new digest.
    ///
    /// # Errors
    /// Fails if the current digest is not `base` or an address is invalid.
    pub fn patch(
        &self,
        name: &str,
        base: Digest,
        add: &[Arc<str>],
        remove: &[Arc<str>],
    ) -> Result<Digest, MembersError> {
        let mut inner = self.lock();
        let changed = match inner.get(name) {
            Some(stored) if stored.digest == base => stored.changed(name, add, remove),
            Some(stored) => return Err(MembersError::Base(stored.digest)),
            None => return Err(MembersError::Base(proxy_api::digest::members(name, []))),
        };
        inner.store(name.into(), &changed, &self.known)
    }

    /// Removes a set, emptying its loaded pools. Returns whether it existed.
    ///
    /// An unloaded pool keeps its members, because requests that were routed to it may not have selected one yet.
    pub fn remove(&self, name: &str) -> bool {
        let mut inner = self.lock();
        let Some(set) = inner.sets.get_mut(name) else { return false };
        self.known.replace(&name.into(), &set.targets.addresses(), &[]);
        let there = set.stored.take().is_some();
        set.targets.is_stored.store(false, Ordering::Relaxed);
        if set.targets.pools.load(Ordering::Relaxed) == 0 {
            inner.sets.remove(name);
        }
        inner.tree.remove(&Arc::from(name));
        inner.publish(name, Vec::new());
        there
    }

    /// Returns a set by name.
    pub fn get(&self, name: &str) -> Option<MemberSet> {
        self.lock().get(name)
    }

    /// Returns the member root.
    pub fn root(&self) -> Digest {
        self.lock().tree.root()
    }

    /// Returns the root and the digest of every set, sorted by name.
    pub fn digests(&self) -> (Digest, Vec<(String, Digest)>) {
        let mut inner = self.lock();
        let mut sets: Vec<_> = inner.tree.iter().map(|(name, digest)| (name.to_string(), *digest)).collect();
        sets.sort_unstable();
        (inner.tree.root(), sets)
    }

    /// Closes connections that were idle for too long, and forgets sets that never arrived and that no pool uses.
    pub fn sweep(&self) {
        self.lock().sets.retain(|_, set| set.stored.is_some() || set.targets.pools.load(Ordering::Relaxed) > 0);
        let all: Vec<Arc<Targets>> = self.lock().sets.values().map(|s| Arc::clone(&s.targets)).collect();
        for targets in all {
            targets.load().iter().for_each(|member| member.sweep());
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }
}

impl Inner {
    fn get(&self, name: &str) -> Option<MemberSet> {
        let (name, set) = self.sets.get_key_value(name)?;
        Some(MemberSet { members: set.members()?.into(), digest: self.tree.get(name)? })
    }

    /// Makes the addresses of a set live, and applies the topology hints that it has or is.
    fn publish(&self, name: &str, addresses: Vec<SocketAddr>) {
        let targets = |name: &str| self.sets.get(name).map(|set| &set.targets);
        let hinted = self.locality.hinted_sets(name);
        let hints = || -> Vec<_> {
            let local = hinted.iter().flat_map(|sets| &sets.local);
            local.filter_map(|name| Some(targets(name)?.addresses())).collect()
        };
        match hinted.as_ref().filter(|sets| sets.all != name) {
            None => {
                if let Some(all) = targets(name) {
                    all.set_with_hints(addresses, &hints());
                }
            }
            Some(sets) => {
                if let Some(subset) = targets(name) {
                    subset.set(addresses);
                }
                if let Some(all) = targets(&sets.all) {
                    all.set_with_hints(all.addresses(), &hints());
                }
            }
        }
    }

    fn store(&mut self, name: Arc<str>, stored: &MemberSet, known: &KnownAddresses) -> Result<Digest, MembersError> {
        let addresses = parse_addresses(&name, &stored.members)?;
        // Share the allocation of the name.
        let name = self.sets.get_key_value(&name).map_or(name, |(shared, _)| Arc::clone(shared));
        let set = self.sets.entry(Arc::clone(&name)).or_default();
        set.stored = Some(stored.members.join(" ").into());
        known.replace(&name, &set.targets.addresses(), &addresses);
        let targets = Arc::clone(&set.targets);
        self.publish(&name, addresses);
        targets.is_stored.store(true, Ordering::Relaxed);
        self.tree.insert(name, stored.digest);
        Ok(stored.digest)
    }
}

fn parse_addresses(set: &str, members: &[Arc<str>]) -> Result<Vec<SocketAddr>, MembersError> {
    let parse = |member: &Arc<str>| {
        member.parse::<SocketAddr>().ok().filter(|address| address.port() > 0).ok_or_else(|| MembersError::Address {
            set: set.chars().take(300).collect(),
            member: member.chars().take(100).collect(),
        })
    };
    members.iter().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::super::ring::points_of;
    use super::*;

    const SET: &str = "demo/web%3A80/tcp";

    fn texts(members: &[&str]) -> Vec<Arc<str>> {
        members.iter().map(|m| Arc::from(*m)).collect()
    }

    fn addresses(targets: &Targets) -> Vec<String> {
        targets.load().iter().map(|m| m.address.to_string()).collect()
    }

    #[test]
    fn a_set_is_kept_whether_a_pool_names_it_before_or_after() {
        let members = Members::default();
        let before = members.targets("early");
        members.put("early", texts(&["10.0.0.1:80"])).unwrap();
        members.put("late", texts(&["[2001:db8::1]:80"])).unwrap();
        assert_eq!(addresses(&before), ["10.0.0.1:80"]);
        assert_eq!(addresses(&members.targets("late")), ["[2001:db8::1]:80"]);
    }

    #[test]
    fn an_unchanged_member_keeps_its_state() {
        let members = Members::default();
        let targets = members.targets(SET);
        members.put(SET, texts(&["10.0.0.1:80", "10.0.0.2:80"])).unwrap();
        let idle = Arc::clone(&targets.load()[1]);
        members.put(SET, texts(&["10.0.0.2:80", "10.0.0.3:80"])).unwrap();
        assert!(Arc::ptr_eq(&idle, &targets.load()[0]));
        assert_eq!(addresses(&targets), ["10.0.0.2:80", "10.0.0.3:80"]);
    }

    #[test]
    fn a_patch_applies_only_to_the_state_it_names() {
        let members = Members::default();
        let base = members.put(SET, texts(&["10.0.0.1:80", "10.0.0.2:80"])).unwrap();
        let next = members.patch(SET, base, &texts(&["10.0.0.3:80"]), &texts(&["10.0.0.1:80"])).unwrap();
        assert_eq!(next, proxy_api::digest::members(SET, ["10.0.0.2:80", "10.0.0.3:80"]));
        assert_eq!(members.patch(SET, base, &[], &[]), Err(MembersError::Base(next)));
        assert!(matches!(members.patch("unknown", base, &[], &[]), Err(MembersError::Base(_))));
        assert_eq!(addresses(&members.targets(SET)), ["10.0.0.2:80", "10.0.0.3:80"]);
    }

    #[test]
    fn an_invalid_address_changes_nothing() {
        let members = Members::default();
        let digest = members.put(SET, texts(&["10.0.0.1:80"])).unwrap();
        for bad in ["", "10.0.0.1", "name:80", "10.0.0.1:0", "::1:80", "10.0.0.1:99999"] {
            assert!(members.put(SET, texts(&["10.0.0.2:80", bad])).is_err(), "{bad:?}");
        }
        assert_eq!(members.get(SET).unwrap().digest, digest);
        assert_eq!(addresses(&members.targets(SET)), ["10.0.0.1:80"]);
    }

    #[test]
    fn a_dropped_set_is_gone_from_the_root_and_its_pools_are_empty() {
        let members = Members::default();
        let empty = members.digests().0;
        let targets = members.targets(SET);
        members.put(SET, texts(&["10.0.0.1:80"])).unwrap();
        assert_ne!(members.digests().0, empty);
        assert!(members.remove(SET));
        assert_eq!(members.digests(), (empty, Vec::new()));
        assert_eq!(addresses(&targets), [] as [&str; 0]);
        members.put(SET, texts(&["10.0.0.9:80"])).unwrap();
        assert_eq!(addresses(&targets), ["10.0.0.9:80"]);
        assert!(!members.remove("unknown"));
    }

    #[test]
    fn only_a_member_that_joins_a_stored_set_gets_a_slow_start() {
        let members = Members::default();
        let targets = members.targets(SET);
        let put = |count: usize| {
            members.put(SET, texts(&["10.0.0.1:80", "10.0.0.2:80"][..count])).unwrap();
            Vec::from_iter(targets.load().iter().map(|member| member.weight(60, 0)))
        };
        assert_eq!(put(1), [100], "a new proxy");
        assert_eq!(put(2), [100, 10]);
        assert_eq!(put(2), [100, 10], "the same set again");
        put(0);
        assert_eq!(put(1), [10], "scaled from zero");
        members.remove(SET);
        assert_eq!(put(2), [100, 100], "a Service that is routed to again");
    }

    #[test]
    fn a_set_has_a_ring_before_any_request_only_while_a_route_hashes() {
        let members = Members::default();
        let targets = members.targets(SET);
        let ring = || targets.load().ring.get().cloned();
        members.put(SET, texts(&["10.0.0.2:80"])).unwrap();
        assert!(ring().is_none());

        let first = RingUser::new(&targets);
        assert!(ring().is_some(), "the first request would build the ring");
        let second = RingUser::new(&targets);
        drop(first);
        members.put(SET, texts(&["10.0.0.2:80", "10.0.0.1:80"])).unwrap();
        let updated = ring().unwrap();
        for (number, member) in targets.load().iter().enumerate() {
            assert!(points_of(member.address).all(|point| updated.find(point, |_| true) == Some(number)));
        }

        members.put(SET, texts(&["10.0.0.1:80", "10.0.0.2:80"])).unwrap();
        assert!(Arc::ptr_eq(&updated, &ring().unwrap()), "the addresses are the same");

        drop(second);
        members.put(SET, texts(&["10.0.0.1:80"])).unwrap();
        assert!(ring().is_none());
    }
}
