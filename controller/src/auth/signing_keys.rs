//! Verifies the signatures of ServiceAccount tokens locally, with the API server's public keys.
//!
//! The result only selects a TokenReview budget. It never authenticates or rejects a token, so missing or outdated keys
//! are safe.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ECDSA_P521_SHA512_FIXED, RSA_PKCS1_2048_8192_SHA256,
    RsaPublicKeyComponents, UnparsedPublicKey,
};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use kube::Client;
use serde_json::Value;
use tokio::sync::Notify;

/// The JWK Set of service account issuer discovery (KEP-1393). By default every service account may read it.
const JWKS: &str = "/openid/v1/jwks";
const TIMEOUT: Duration = Duration::from_secs(5);
/// The minimum interval between requests, which forged tokens can trigger.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// A key for RS256, ES256, ES384 or ES512 (RFC 7518, section 3.1).
enum Key {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    Ecdsa(UnparsedPublicKey<Vec<u8>>),
}

impl Key {
    /// Parses a JWK (RFC 7518, section 6).
    fn parse(jwk: &Value) -> Option<Key> {
        let bytes = |name: &str| BASE64_URL_SAFE_NO_PAD.decode(jwk[name].as_str()?).ok();
        let algorithm = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            ("RSA", _) => return Some(Key::Rsa(RsaPublicKeyComponents { n: bytes("n")?, e: bytes("e")? })),
            ("EC", Some("P-256")) => &ECDSA_P256_SHA256_FIXED,
            ("EC", Some("P-384")) => &ECDSA_P384_SHA384_FIXED,
            ("EC", Some("P-521")) => &ECDSA_P521_SHA512_FIXED,
            _ => return None,
        };
        // An uncompressed point (SEC 1, section 2.3.3).
        Some(Key::Ecdsa(UnparsedPublicKey::new(algorithm, [vec![4], bytes("x")?, bytes("y")?].concat())))
    }

    /// The key determines the algorithm, so the token's header is not needed.
    fn signed(&self, token: &str) -> bool {
        let Some((message, signature)) = token.rsplit_once('.') else { return false };
        let Ok(signature) = BASE64_URL_SAFE_NO_PAD.decode(signature) else { return false };
        match self {
            Key::Rsa(key) => key.verify(&RSA_PKCS1_2048_8192_SHA256, message.as_bytes(), &signature).is_ok(),
            Key::Ecdsa(key) => key.verify(message.as_bytes(), &signature).is_ok(),
        }
    }
}

/// The cached keys.
#[derive(Default)]
pub(super) struct SigningKeys {
    keys: ArcSwap<Vec<Key>>,
    refresh: Notify,
}

impl SigningKeys {
    /// Returns whether a cached key signed the token. If none did, requests a refresh, because the keys may have
    /// rotated.
    pub(super) fn signed(&self, token: &str) -> bool {
        let signed = self.keys.load().iter().any(|key| key.signed(token));
        if !signed {
            self.refresh.notify_one();
        }
        signed
    }

    /// Fetches the keys now and whenever a refresh is requested. No enrollment waits for this or can cancel it.
    pub(super) async fn run(self: Arc<Self>, client: Client) {
        loop {
            match fetch(&client).await {
                Ok(keys) => self.keys.store(Arc::new(keys)),
                Err(error) => tracing::warn!(
                    %error,
                    repeats = true,
                    "failed to fetch the service account signing keys; forged tokens may delay enrollment"
                ),
            }
            tokio::time::sleep(REFRESH_INTERVAL).await;
            self.refresh.notified().await;
        }
    }
}

async fn fetch(client: &Client) -> anyhow::Result<Vec<Key>> {
    let request = http::Request::get(JWKS).body(Vec::new())?;
    let set: Value = tokio::time::timeout(TIMEOUT, client.request(request)).await??;
    let keys: Vec<Key> = set["keys"].as_array().into_iter().flatten().filter_map(Key::parse).collect();
    anyhow::ensure!(!keys.is_empty(), "{JWKS} has no RS256, ES256, ES384 or ES512 key");
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A JWK and a token that its key signed, made with OpenSSL for each algorithm.
    const SAMPLES: &str = include_str!("signing_keys.json");

    #[test]
    fn a_key_verifies_only_its_own_unmodified_token() {
        let samples: Vec<(Value, String)> = serde_json::from_str(SAMPLES).unwrap();
        assert_eq!(samples.len(), 4);
        for (jwk, own) in &samples {
            let key = Key::parse(jwk).unwrap();
            for (_, token) in &samples {
                assert_eq!(key.signed(token), token == own, "{jwk}: {token}");
            }
            let (message, signature) = own.rsplit_once('.').unwrap();
            for forged in [format!("{message}A.{signature}"), format!("{message}."), format!("{own}="), String::new()] {
                assert!(!key.signed(&forged), "{jwk}: {forged}");
            }
        }
    }

    #[test]
    fn unsupported_and_incomplete_keys_are_skipped() {
        for jwk in [json!(7), json!({"kty": "RSA"}), json!({"kty": "EC", "crv": "secp256k1", "x": "", "y": ""})] {
            assert!(Key::parse(&jwk).is_none(), "{jwk}");
        }
    }
}
