//! Encrypts session tickets with the fleet's keys, or with keys of this process while the fleet has none (ADR 0029).
//!
//! A session resumes only for the SNI in its ticket, which rustls checks, and with the same certificates.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use proxy_api::Digest;
use proxy_api::ticket_keys::{ROTATION_MS, TicketKey, TicketKeys};
use rustls::server::ProducesTickets;

use super::certificate::Candidates;
use crate::clock;

/// Bounds the cost of a forged ticket, which is tried with every key. Ours have less than 500 bytes.
const TICKET_BYTES_MAX: usize = 1_024;

/// The ticket keys of all listeners. A ticket of the fleet is a random nonce, followed by the encrypted session.
#[derive(Debug)]
pub struct Ticketer {
    fleet: ArcSwap<TicketKeys>,
    own: Arc<dyn ProducesTickets>,
}

impl Ticketer {
    pub(super) fn new() -> Result<Ticketer, rustls::Error> {
        Ok(Ticketer { fleet: ArcSwap::default(), own: rustls::crypto::aws_lc_rs::Ticketer::new()? })
    }

    /// Replaces the fleet's keys.
    pub fn set_fleet_keys(&self, keys: &[TicketKey]) {
        self.fleet.store(Arc::new(TicketKeys::new(keys, clock::now_ms())));
    }

    /// Destroys the fleet's keys after they have expired, even without an agent. Never returns.
    pub async fn expire_keys(self: Arc<Self>) {
        loop {
            tokio::time::sleep(Duration::from_secs(60)).await;
            let now = clock::now_ms();
            self.fleet.rcu(|keys| TicketKeys::new(&keys.export(now), now));
        }
    }

    fn encrypt(&self, session: &[u8]) -> Option<Vec<u8>> {
        let keys = self.fleet.load();
        let Some(secret) = keys.encrypting(clock::now_ms()) else { return self.own.encrypt(session) };
        let nonce: [u8; NONCE_LEN] = rand::random();
        let mut sealed = session.to_vec();
        let unique = Nonce::assume_unique_for_key(nonce);
        let tag = cipher(secret)?.seal_in_place_separate_tag(unique, Aad::empty(), &mut sealed).ok()?;
        Some([&nonce, &sealed[..], tag.as_ref()].concat())
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        if ticket.len() > TICKET_BYTES_MAX {
            return None;
        }
        let of_fleet = self.fleet.load().decrypting(clock::now_ms()).find_map(|secret| open(secret, ticket));
        of_fleet.or_else(|| self.own.decrypt(ticket))
    }
}

/// A large fleet can issue more tickets with one key than AES-GCM allows with random nonces (RFC 8452 section 9).
fn cipher(secret: &[u8; 32]) -> Option<LessSafeKey> {
    UnboundKey::new(&AES_256_GCM_SIV, secret).ok().map(LessSafeKey::new)
}

fn open(secret: &[u8; 32], ticket: &[u8]) -> Option<Vec<u8>> {
    let (nonce, sealed) = ticket.split_first_chunk::<NONCE_LEN>()?;
    let mut session = sealed.to_vec();
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let length = cipher(secret)?.open_in_place(nonce, Aad::empty(), &mut session).ok()?.len();
    session.truncate(length);
    Some(session)
}

/// The ticketer for one handshake. A client that resumes sees no certificate, so without this check it would take the
/// next owner of a host for the previous one.
#[derive(Debug)]
pub(super) struct HostTicketer {
    keys: Arc<Ticketer>,
    certificates: Digest,
}

impl HostTicketer {
    /// `own` are the host's certificates. The default certificate does not count, because each proxy may have its own.
    pub(super) fn new(keys: &Arc<Ticketer>, own: Option<&Arc<Candidates>>) -> HostTicketer {
        let leaves = own.iter().flat_map(|own| &own.keys).filter_map(|certified| certified.cert.first());
        let digests: Vec<u8> = leaves.flat_map(|leaf| Digest::of(leaf).0).collect();
        HostTicketer { keys: Arc::clone(keys), certificates: Digest::of(&digests) }
    }
}

impl ProducesTickets for HostTicketer {
    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        (ROTATION_MS / 1_000) as u32
    }

    fn encrypt(&self, session: &[u8]) -> Option<Vec<u8>> {
        self.keys.encrypt(&[&self.certificates.0, session].concat())
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        Some(self.keys.decrypt(ticket)?.strip_prefix(&self.certificates.0)?.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_key(secret: u8, valid_ms: u64) -> Ticketer {
        let ticketer = Ticketer::new().unwrap();
        ticketer.set_fleet_keys(&[TicketKey { secret: [secret; 32], valid_ms }]);
        ticketer
    }

    #[test]
    fn a_ticket_is_read_only_unmodified_and_with_a_live_key_of_its_fleet() {
        let ticket = with_key(1, 2 * ROTATION_MS).encrypt(b"session").unwrap();
        let same_fleet = with_key(1, ROTATION_MS);
        assert_eq!(same_fleet.decrypt(&ticket).unwrap(), b"session");
        assert_eq!([with_key(2, ROTATION_MS).decrypt(&ticket), with_key(1, 0).decrypt(&ticket)], [None, None]);
        for at in 0..ticket.len() {
            let mut forged = ticket.clone();
            forged[at] ^= 1;
            assert_eq!([same_fleet.decrypt(&forged), same_fleet.decrypt(&ticket[..at])], [None, None]);
        }
    }

    #[test]
    fn a_proxy_whose_fleet_keys_run_out_uses_its_own() {
        let [one, other] = [(); 2].map(|()| with_key(1, ROTATION_MS));
        let ticket = one.encrypt(b"session").unwrap();
        assert_eq!([one.decrypt(&ticket), other.decrypt(&ticket)], [Some(b"session".to_vec()), None]);
    }
}
