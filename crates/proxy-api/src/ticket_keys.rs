//! Keeps the keys with which the proxies of a fleet encrypt TLS session tickets (ADR 0029).
//!
//! A key lives for three hours: it is distributed in the first, encrypts in the second and only decrypts in the third.
//! Leader, agents and proxies apply the same rules, each on its own monotonic clock in milliseconds. Keys exist only
//! in memory.

use std::fmt;

use serde::{Deserialize, Serialize};
use zeroize::{ZeroizeOnDrop, Zeroizing};

/// The interval between new keys, and the least time for which a new ticket can be decrypted.
pub const ROTATION_MS: u64 = 3_600_000;
const LIFETIME_MS: u64 = 3 * ROTATION_MS;
/// A fleet has three keys, and a few more after a leader has started before it learned them.
const KEYS_MAX: usize = 16;

/// A key in transit. A list of these is the body of `PUT /v1/ticket-keys`, which replaces the proxy's keys.
#[derive(Serialize, Deserialize, ZeroizeOnDrop)]
pub struct TicketKey {
    /// The AES-256 key.
    pub secret: [u8; 32],
    /// The remaining lifetime.
    pub valid_ms: u64,
}

/// The keys of a fleet.
#[derive(Default)]
pub struct TicketKeys {
    /// Sorted by the time at which they expire. Boxed, so that moving an entry leaves no copy of its secret.
    keys: Vec<(u64, Box<Zeroizing<[u8; 32]>>)>,
}

impl TicketKeys {
    /// Returns a set with exactly these keys.
    pub fn new(keys: &[TicketKey], now: u64) -> TicketKeys {
        let mut new = TicketKeys::default();
        new.extend(keys, now);
        new
    }

    /// Adds the unknown keys, as far as there is room, and returns whether there were any.
    pub fn extend(&mut self, keys: &[TicketKey], now: u64) -> bool {
        let before = self.keys.len();
        for key in keys.iter().take(KEYS_MAX) {
            if self.keys.len() < KEYS_MAX && self.keys.iter().all(|(_, known)| ***known != key.secret) {
                self.keys.push((now + key.valid_ms.min(LIFETIME_MS), Box::new(Zeroizing::new(key.secret))));
            }
        }
        self.keys.sort_by_key(|(expires, _)| *expires);
        self.keys.len() > before
    }

    /// Destroys the expired keys, and returns whether there were any.
    pub fn expire(&mut self, now: u64) -> bool {
        let before = self.keys.len();
        self.keys.retain(|(expires, _)| *expires > now);
        self.keys.len() < before
    }

    /// Adds a key if the newest is an hour old, and returns whether it did. `generate` may fail with `None`.
    pub fn rotate(&mut self, now: u64, generate: impl FnOnce() -> Option<[u8; 32]>) -> bool {
        if self.keys.last().is_some_and(|(expires, _)| *expires > now + LIFETIME_MS - ROTATION_MS) {
            return false;
        }
        let Some(secret) = generate() else { return false };
        if self.keys.len() == KEYS_MAX {
            self.keys.remove(0);
        }
        self.extend(&[TicketKey { secret, valid_ms: LIFETIME_MS }], now)
    }

    /// Returns the key for new tickets: the oldest that lives for another hour.
    pub fn encrypting(&self, now: u64) -> Option<&[u8; 32]> {
        self.keys.iter().find(|(expires, _)| *expires > now + ROTATION_MS).map(|(_, secret)| &***secret)
    }

    /// Returns the keys that have not expired.
    pub fn decrypting(&self, now: u64) -> impl Iterator<Item = &[u8; 32]> {
        self.keys.iter().filter(move |(expires, _)| *expires > now).map(|(_, secret)| &***secret)
    }

    /// Returns the keys that have not expired, for another process.
    pub fn export(&self, now: u64) -> Vec<TicketKey> {
        let mut exported = Vec::with_capacity(self.keys.len());
        for (expires, secret) in self.keys.iter().filter(|(expires, _)| *expires > now) {
            exported.push(TicketKey { secret: ***secret, valid_ms: expires - now });
        }
        exported
    }

    /// Returns whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

impl fmt::Debug for TicketKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TicketKeys({} keys)", self.keys.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;

    fn rotate(keys: &mut TicketKeys, minute: u64) -> bool {
        keys.expire(minute * MINUTE);
        keys.rotate(minute * MINUTE, || Some([(minute / 60) as u8; 32]))
    }

    #[test]
    fn a_key_is_known_an_hour_before_it_encrypts_and_for_an_hour_after() {
        let mut keys = TicketKeys::default();
        for minute in 0..600 {
            assert_eq!(rotate(&mut keys, minute), minute % 60 == 0);
            let hour = (minute / 60) as u8;
            assert_eq!(keys.encrypting(minute * MINUTE).unwrap()[0], hour.saturating_sub(1));
            let known: Vec<u8> = keys.keys.iter().map(|(_, secret)| secret[0]).collect();
            assert_eq!(known, Vec::from_iter(hour.saturating_sub(2)..=hour));
        }
    }

    #[test]
    fn without_a_leader_keys_stop_encrypting_and_then_expire() {
        let mut leader = TicketKeys::default();
        rotate(&mut leader, 0);
        // The clocks have different origins.
        let mut proxy = TicketKeys::new(&leader.export(30 * MINUTE), 1_000 * MINUTE);
        assert_eq!([1_089, 1_090].map(|minute| proxy.encrypting(minute * MINUTE).is_some()), [true, false]);
        assert_eq!([1_149, 1_150].map(|minute| proxy.decrypting(minute * MINUTE).count()), [1, 0]);
        assert!(proxy.expire(1_150 * MINUTE) && proxy.is_empty());
    }

    #[test]
    fn a_leader_that_learns_the_keys_late_continues_with_them() {
        let mut leader = TicketKeys::default();
        rotate(&mut leader, 0);
        let reported = [TicketKey { secret: [7; 32], valid_ms: 90 * MINUTE }];
        assert_eq!([(); 2].map(|()| leader.extend(&reported, 0)), [true, false]);
        assert_eq!(leader.encrypting(0), Some(&[7; 32]));
    }

    #[test]
    fn reported_keys_neither_outlive_the_lifetime_nor_prevent_a_rotation() {
        let reported: Vec<_> = (100..200).map(|n| TicketKey { secret: [n; 32], valid_ms: u64::MAX }).collect();
        let mut keys = TicketKeys::new(&reported, 0);
        assert!(rotate(&mut keys, 60));
        assert_eq!([60, 180].map(|minute| keys.decrypting(minute * MINUTE).count()), [KEYS_MAX, 1]);
    }
}
