//! Shares a number of bytes between users without evicting any of them.
//!
//! A user may hold as much of a quota as it leaves free for the others, so busy users converge on equal shares. A
//! quarter of each quota is set aside for small amounts, so that they cannot starve the remaining ones.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;

/// The number of users that can draw on the reserved quarter of a quota at once.
const RESERVED_SHARES: u64 = 64;

/// In a quota that lends, a user may hold this multiple of what it leaves free.
const LENDING_FACTOR: u64 = 3;

/// A number of bytes that users share. By default, a user is a namespace.
#[derive(Debug)]
pub(crate) struct Quota<K = Arc<str>> {
    capacity: u64,
    /// How much a user may hold for each byte that it leaves free.
    factor: u64,
    usage: Mutex<Usage<K>>,
}

#[derive(Debug)]
struct Usage<K> {
    total: u64,
    by_user: HashMap<K, u64>,
}

/// A user's share of a quota, released on drop.
#[derive(Debug)]
pub(crate) struct QuotaShare<K: Eq + Hash = Arc<str>> {
    quota: Arc<Quota<K>>,
    user: K,
    bytes: u64,
}

impl<K: Clone + Eq + Hash> Quota<K> {
    pub(crate) fn new(capacity: u64) -> Arc<Quota<K>> {
        Quota::with_factor(capacity, 1)
    }

    /// Creates a quota of which one user can take 9/16 instead of 3/8, for work that fails without it.
    pub(crate) fn lending(capacity: u64) -> Arc<Quota<K>> {
        Quota::with_factor(capacity, LENDING_FACTOR)
    }

    fn with_factor(capacity: u64, factor: u64) -> Arc<Quota<K>> {
        Arc::new(Quota { capacity, factor, usage: Mutex::new(Usage { total: 0, by_user: HashMap::new() }) })
    }

    /// Returns an empty share.
    pub(crate) fn share(self: &Arc<Self>, user: &K) -> QuotaShare<K> {
        QuotaShare { quota: Arc::clone(self), user: user.clone(), bytes: 0 }
    }

    /// Returns whether `user` could reserve `bytes` now.
    pub(crate) fn has_room(&self, user: &K, bytes: u64) -> bool {
        self.allows(&self.usage.lock(), user, bytes)
    }

    fn allows(&self, usage: &Usage<K>, user: &K, bytes: u64) -> bool {
        let Some(free) = (self.capacity - usage.total).checked_sub(bytes) else { return false };
        let used = usage.by_user.get(user).unwrap_or(&0) + bytes;
        let reserved = self.capacity / 4;
        used <= reserved / RESERVED_SHARES || used <= self.factor * free.saturating_sub(reserved)
    }
}

impl<K: Clone + Eq + Hash> QuotaShare<K> {
    /// Grows the share to at least `bytes`. Returns `false` if the user has used up its share.
    pub(crate) fn grow_to(&mut self, bytes: u64) -> bool {
        let more @ 1.. = bytes.saturating_sub(self.bytes) else { return true };
        let mut usage = self.quota.usage.lock();
        if !self.quota.allows(&usage, &self.user, more) {
            return false;
        }
        usage.total += more;
        *usage.by_user.entry(self.user.clone()).or_default() += more;
        self.bytes = bytes;
        true
    }
}

impl<K: Eq + Hash> Drop for QuotaShare<K> {
    fn drop(&mut self) {
        if self.bytes == 0 {
            return;
        }
        let mut usage = self.quota.usage.lock();
        usage.total -= self.bytes;
        match usage.by_user.get_mut(&self.user) {
            Some(used) if *used > self.bytes => *used -= self.bytes,
            _ => drop(usage.by_user.remove(&self.user)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAPACITY: u64 = 256 * 100;

    /// Reserves all that the quota gives to a user.
    fn fill(quota: &Arc<Quota>, user: impl ToString) -> QuotaShare {
        let mut share = quota.share(&user.to_string().into());
        while share.grow_to(share.bytes + 10) {}
        share
    }

    #[test]
    fn greedy_users_neither_starve_another_nor_exceed_the_capacity() {
        let quota = Quota::new(CAPACITY);
        let mut shares: Vec<_> = (0..RESERVED_SHARES).map(|user| fill(&quota, user)).collect();
        assert_eq!(shares[0].bytes, CAPACITY * 3 / 8);
        assert!(shares.iter().all(|share| share.bytes >= CAPACITY / 256));
        shares.extend((100..200).map(|user| fill(&quota, user)));
        assert_eq!(shares.iter().map(|share| share.bytes).sum::<u64>(), CAPACITY);
        drop(shares);
        let usage = quota.usage.lock();
        assert_eq!((usage.total, usage.by_user.len()), (0, 0));
    }

    #[test]
    fn a_quota_that_lends_still_has_room_for_every_further_user() {
        let quota = Quota::lending(CAPACITY);
        let shares: Vec<_> = (0..RESERVED_SHARES).map(|user| fill(&quota, user)).collect();
        assert_eq!([shares[0].bytes, shares[1].bytes], [CAPACITY * 9 / 16, CAPACITY * 9 / 64]);
        assert!(shares.iter().all(|share| share.bytes >= CAPACITY / 256));
    }

    #[test]
    fn busy_users_converge_on_equal_shares() {
        let quota = Quota::new(CAPACITY);
        let mut shares = [fill(&quota, 0), fill(&quota, 1)];
        for user in [0, 1].repeat(5) {
            shares[user] = quota.share(&"idle".into());
            shares[user] = fill(&quota, user);
        }
        assert!(shares.iter().all(|share| share.bytes.abs_diff(CAPACITY / 4) <= 20));
    }
}
