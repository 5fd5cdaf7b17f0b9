//! Loads private keys, and refuses those whose cost is out of proportion to their size (ADR 0029).

use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};

use rustls::sign::{Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer};
use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::prelude::X509Certificate;
use x509_parser::public_key::PublicKey;
use zeroize::Zeroizing;

/// The sizes of RSA keys that can sign and verify. RFC 7518 section 3.3 and the CA/Browser Forum set the minimum.
pub const RSA_BITS: RangeInclusive<usize> = 2048..=8192;
/// An RSA key of 8192 bits has about 4,700 bytes. Loading takes longer with every further byte.
const DER_BYTES_MAX: usize = 5 << 10;

const UNSUPPORTED: &str = "invalid or unsupported; use RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519";

/// Returns the number of significant bits of a big-endian integer.
pub fn bit_length(number: &[u8]) -> usize {
    let Some(first) = number.iter().position(|byte| *byte != 0) else { return 0 };
    (number.len() - first) * 8 - number[first].leading_zeros() as usize
}

/// Loads and checks a private key.
///
/// # Errors
/// Fails with a phrase that names the supported keys.
pub fn load_private_key(der: &PrivateKeyDer<'_>) -> Result<Arc<dyn SigningKey>, &'static str> {
    if der.secret_der().len() > DER_BYTES_MAX {
        return Err(UNSUPPORTED);
    }
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(der).map_err(|_| UNSUPPORTED)?;
    match key.algorithm() {
        SignatureAlgorithm::ECDSA | SignatureAlgorithm::ED25519 => Ok(key),
        SignatureAlgorithm::RSA if rsa_public_numbers(der).is_some() => Ok(key),
        _ => Err(UNSUPPORTED),
    }
}

/// Returns the modulus and the public exponent of an RSA key of a supported size whose primes each have half that
/// size. With other primes, a signature takes up to four times as long.
fn rsa_public_numbers<'a>(der: &'a PrivateKeyDer<'_>) -> Option<[&'a [u8]; 2]> {
    let pkcs1 = match der {
        PrivateKeyDer::Pkcs1(_) => der.secret_der(),
        // The field `privateKey` (RFC 5208 section 5).
        PrivateKeyDer::Pkcs8(_) => *sequence(der.secret_der())?.get(2)?,
        _ => return None,
    };
    // RFC 8017 appendix A.1.2.
    let [_, modulus, exponent, _, p, q, ..] = sequence(pkcs1)?[..] else { return None };
    let bits = bit_length(modulus);
    let is_balanced = [p, q].iter().all(|prime| bit_length(prime).abs_diff(bits / 2) <= 64);
    (RSA_BITS.contains(&bits) && is_balanced).then_some([modulus, exponent])
}

/// Returns the contents of the first elements of a DER sequence.
fn sequence(der: &[u8]) -> Option<Vec<&[u8]>> {
    let mut rest = Any::from_der(der).ok()?.1.data;
    let mut elements = Vec::new();
    while !rest.is_empty() && elements.len() < 8 {
        let (after, element) = Any::from_der(rest).ok()?;
        elements.push(element.data);
        rest = after;
    }
    Some(elements)
}

/// An RSA key that is loaded at its first handshake. Loading checks the key, which takes 0.5 ms or more and would
/// dominate the start of a proxy with many certificates. Translation has already made that check.
pub(super) struct LazyRsaKey {
    der: Zeroizing<PrivateKeyDer<'static>>,
    public: Box<[u8]>,
    loaded: OnceLock<Option<Arc<dyn SigningKey>>>,
}

impl LazyRsaKey {
    /// Returns `None` unless `der` is an RSA key with the public key of `leaf`.
    pub(super) fn new(der: &PrivateKeyDer<'_>, leaf: &[u8]) -> Option<LazyRsaKey> {
        let numbers = rsa_public_numbers(der)?;
        let (_, leaf) = X509Certificate::from_der(leaf).ok()?;
        let Ok(PublicKey::RSA(public)) = leaf.public_key().parsed() else { return None };
        (numbers == [public.modulus, public.exponent]).then(|| LazyRsaKey {
            der: Zeroizing::new(der.clone_key()),
            public: leaf.public_key().raw.into(),
            loaded: OnceLock::new(),
        })
    }
}

impl SigningKey for LazyRsaKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        self.loaded.get_or_init(|| load_private_key(&self.der).ok()).as_ref()?.choose_scheme(offered)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public[..].into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

impl std::fmt::Debug for LazyRsaKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LazyRsaKey").finish_non_exhaustive()
    }
}
