//! Parses a JSON Web Key Set (RFC 7517) and selects the keys for a token.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use config::limits::JWKS_BYTES_MAX;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header};
use serde::Deserialize;
use serde_json::Value;

use crate::policy::remote::Format;

/// Limits the signature checks for one token.
const CANDIDATES_MAX: usize = 8;

/// The public signature keys of an issuer.
#[derive(Debug)]
pub(in crate::policy) struct KeySet(Box<[Key]>);

/// The format of a key set at a URL.
#[derive(Clone, Debug)]
pub(in crate::policy) struct KeySetFormat;

impl Format for KeySetFormat {
    type Document = KeySet;
    const MEDIA_TYPES: &str = "application/jwk-set+json, application/json";

    fn parse(&self, bytes: &[u8]) -> Result<KeySet, String> {
        Ok(KeySet::parse(bytes)?)
    }
}

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// The algorithms that the key's type, curve and `alg` permit.
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

impl KeySet {
    /// Parses a set, ignoring the keys that cannot be used (RFC 7517 section 5).
    pub(super) fn parse(bytes: &[u8]) -> Result<KeySet, &'static str> {
        #[derive(Deserialize)]
        struct Document {
            keys: Vec<Value>,
        }

        if bytes.len() > JWKS_BYTES_MAX {
            return Err("the key set is larger than 64 KiB");
        }
        let document: Document = serde_json::from_slice(bytes).map_err(|_| "not a JSON object with a `keys` array")?;
        Ok(KeySet(document.keys.iter().filter_map(Key::parse).collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the keys that may have signed a token. Keys and key URLs in the token itself are never used.
    pub(super) fn candidates(&self, header: &Header) -> impl Iterator<Item = &DecodingKey> {
        let has_id = |key: &Key| key.id.is_none() || header.kid.is_none() || key.id == header.kid;
        let fitting = self.0.iter().filter(move |key| key.algorithms.contains(&header.alg) && has_id(key));
        fitting.map(|key| &key.key).take(CANDIDATES_MAX)
    }
}

impl Key {
    fn parse(jwk: &Value) -> Option<Key> {
        let text = |name: &str| jwk.get(name)?.as_str();
        let bytes = |name: &str| URL_SAFE_NO_PAD.decode(text(name)?.trim_end_matches('=')).ok();

        // Anyone can sign with a key whose private part is published.
        if !may_verify(jwk) || jwk.get("d").is_some() {
            return None;
        }

        // The uncompressed form of SEC 1 section 2.3.3.
        let point = || Some(DecodingKey::from_ec_der(&[vec![4], bytes("x")?, bytes("y")?].concat()));
        let (mut algorithms, key) = match (text("kty")?, text("crv")) {
            ("RSA", _) => {
                // Some issuers add a leading zero, which the verifier rejects.
                let number = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
                let modulus = number("n")?;
                if !config::RSA_BITS.contains(&config::bit_length(&modulus)) {
                    return None;
                }
                let key = DecodingKey::from_rsa_raw_components(&modulus, &number("e")?);
                (AlgorithmFamily::Rsa.algorithms().to_vec(), key)
            }
            ("EC", Some("P-256")) => (vec![Algorithm::ES256], point()?),
            ("EC", Some("P-384")) => (vec![Algorithm::ES384], point()?),
            ("OKP", Some("Ed25519")) => (vec![Algorithm::EdDSA], DecodingKey::from_ed_der(&bytes("x")?)),
            _ => return None,
        };

        if jwk.get("alg").is_some() {
            let only: Algorithm = text("alg")?.parse().ok()?;
            algorithms.retain(|algorithm| *algorithm == only);
        }
        if algorithms.is_empty() {
            return None;
        }
        Some(Key { id: text("kid").map(str::to_owned), algorithms, key })
    }
}

/// Returns whether `use` and `key_ops`, if present, allow verifying signatures (RFC 7517 sections 4.2 and 4.3).
fn may_verify(jwk: &Value) -> bool {
    if jwk.get("use").is_some_and(|usage| usage != "sig") {
        return false;
    }
    let Some(operations) = jwk.get("key_ops") else { return true };
    operations.as_array().is_some_and(|all| all.iter().any(|operation| operation == "verify"))
}
