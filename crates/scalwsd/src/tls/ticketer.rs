//! Encrypts session tickets with the fleet's keys, or with keys of this process while the fleet has none (ADR 0029).
//!
//! A session resumes only for the SNI in its ticket, which rustls checks, and with the same certificates.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use proxy_api::ticket_keys::{ROTATION_MS, TicketKey, TicketKeys};
use rustls::server::ProducesTickets;

use super::certificate::Candidates;
use crate::clock;

/// Bounds the cost of a forged ticket, which is tried with every key. Ours have less than 500 bytes.
const TICKET_BYTES_MAX: usize = 1_024;
/// Takes the place of the fleet's key inside a ticket that the keys of this process encrypt.
const NO_FLEET_KEY: &[u8] = &[0; 32];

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
}

/// The ticketer for one handshake. Its keys also depend on the host's certificates and private keys, for two reasons:
///
/// - A client that resumes sees no certificate, and would take the next owner of a host for the previous one.
/// - Stolen keys of the fleet become useless as soon as the private keys are replaced.
#[derive(Debug)]
pub(super) struct HostTicketer {
    keys: Arc<Ticketer>,
    certificates: Arc<Candidates>,
}

impl HostTicketer {
    pub(super) fn new(keys: &Arc<Ticketer>, certificates: &Arc<Candidates>) -> HostTicketer {
        HostTicketer { keys: Arc::clone(keys), certificates: Arc::clone(certificates) }
    }

    /// A large fleet can issue more tickets with one key than AES-GCM allows with random nonces (RFC 8452 section 9).
    fn cipher(&self, secret: &[u8]) -> Option<LessSafeKey> {
        let key = self.certificates.derive_ticket_key(secret);
        UnboundKey::new(&AES_256_GCM_SIV, key.as_ref()).ok().map(LessSafeKey::new)
    }

    fn seal(&self, secret: &[u8], session: &[u8]) -> Option<Vec<u8>> {
        let nonce: [u8; NONCE_LEN] = rand::random();
        let mut sealed = session.to_vec();
        let unique = Nonce::assume_unique_for_key(nonce);
        let tag = self.cipher(secret)?.seal_in_place_separate_tag(unique, Aad::empty(), &mut sealed).ok()?;
        Some([&nonce, &sealed[..], tag.as_ref()].concat())
    }

    fn open(&self, secret: &[u8], ticket: &[u8]) -> Option<Vec<u8>> {
        let (nonce, sealed) = ticket.split_first_chunk::<NONCE_LEN>()?;
        let mut session = sealed.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let length = self.cipher(secret)?.open_in_place(nonce, Aad::empty(), &mut session).ok()?.len();
        session.truncate(length);
        Some(session)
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
        match self.keys.fleet.load().encrypting(clock::now_ms()) {
            Some(secret) => self.seal(secret, session),
            None => self.keys.own.encrypt(&self.seal(NO_FLEET_KEY, session)?),
        }
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        if ticket.len() > TICKET_BYTES_MAX {
            return None;
        }
        let of_fleet = self.keys.fleet.load().decrypting(clock::now_ms()).find_map(|secret| self.open(secret, ticket));
        of_fleet.or_else(|| self.open(NO_FLEET_KEY, &self.keys.own.decrypt(ticket)?))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;
    use crate::tls::certificate::{Certificate, self_signed};

    /// All ticketers have the same public certificate, whatever their `private_key`.
    fn ticketer(secret: u8, valid_ms: u64, private_key: &[u8]) -> HostTicketer {
        static PUBLIC: LazyLock<Certificate> =
            LazyLock::new(|| self_signed(&rustls::crypto::aws_lc_rs::default_provider()).unwrap());
        let mut certificates = Candidates::default();
        certificates.push("a", Certificate::new((*PUBLIC.certified).clone(), private_key));

        let keys = Ticketer::new().unwrap();
        keys.set_fleet_keys(&[TicketKey { secret: [secret; 32], valid_ms }]);
        HostTicketer::new(&Arc::new(keys), &Arc::new(certificates))
    }

    fn with_key(secret: u8, valid_ms: u64) -> HostTicketer {
        ticketer(secret, valid_ms, b"current")
    }

    #[test]
    fn stolen_ticket_keys_neither_read_nor_forge_a_ticket_without_the_private_key() {
        // With the shorter lifetime, the keys of the process are in use.
        for valid_ms in [2 * ROTATION_MS, ROTATION_MS] {
            let proxy = with_key(1, valid_ms);
            let attacker = HostTicketer { keys: Arc::clone(&proxy.keys), ..ticketer(1, valid_ms, b"replaced") };
            assert_eq!(attacker.decrypt(&proxy.encrypt(b"session").unwrap()), None);
            assert_eq!(proxy.decrypt(&attacker.encrypt(b"session").unwrap()), None);
        }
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
