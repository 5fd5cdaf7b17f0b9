//! Issues and verifies stateless join tokens with a key derived from the CA key.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::ca::Ca;
use crate::identity::{AgentIdentity, FleetId};

/// The context for `blake3::derive_key`. Changing it invalidates all tokens.
const CONTEXT: &str = "scalws 2026-11-30 join tokens: key of the keyed hash over the claims";
/// Maximum token size in bytes, enough for names of maximum length.
const MAX_LEN: usize = 2_048;

/// The contents of a join token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    /// The agent, whose pod name must not be empty.
    pub agent: AgentIdentity,
    /// The last valid second, in Unix time.
    pub not_after: u64,
}

/// The reason for which a token is invalid. Messages never include any part of the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// The token is malformed.
    #[error("not a join token")]
    Form,
    /// The token was modified or issued with another CA.
    #[error("the join token was not issued by this CA")]
    Foreign,
    /// The token has expired.
    #[error("the join token has expired")]
    Expired,
    /// The token contains an invalid identity.
    #[error("the join token contains an invalid agent identity")]
    Name,
}

/// The JSON form of the claims.
#[derive(Serialize, Deserialize)]
struct WireClaims {
    namespace: String,
    fleet: String,
    pod: String,
    uid: String,
    not_after: u64,
}

/// The MAC key for join tokens. Its `Debug` output omits the key.
pub struct JoinKey(Zeroizing<[u8; 32]>);

impl std::fmt::Debug for JoinKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JoinKey")
    }
}

impl JoinKey {
    /// Derives the key from the CA's private key.
    pub fn of(ca: &Ca) -> JoinKey {
        JoinKey(ca.derive_key(CONTEXT))
    }

    /// Returns a token: the JSON claims and their MAC, each in base64url. Fails if the identity is invalid.
    pub fn issue(&self, claims: &Claims) -> Result<Zeroizing<String>, JoinError> {
        let Claims { agent, not_after } = claims;
        let wire = WireClaims {
            namespace: agent.fleet.namespace.clone(),
            fleet: agent.fleet.name.clone(),
            pod: agent.pod.clone(),
            uid: agent.uid.clone(),
            not_after: *not_after,
        };
        let json = serde_json::to_vec(&wire).map_err(|_| JoinError::Form)?;
        wire.agent()?;
        let mut token = Zeroizing::new(URL_SAFE_NO_PAD.encode(json));
        let mac = self.mac(&token);
        token.push('.');
        token.push_str(&URL_SAFE_NO_PAD.encode(mac.as_bytes()));
        Ok(token)
    }

    /// Returns the identity in a valid, unexpired token. The claims are parsed only after the MAC is verified.
    pub fn verify(&self, token: &str, now_unix_s: u64) -> Result<AgentIdentity, JoinError> {
        if token.len() > MAX_LEN {
            return Err(JoinError::Form);
        }
        let (claims, mac) = token.split_once('.').ok_or(JoinError::Form)?;
        let mac = URL_SAFE_NO_PAD.decode(mac).map_err(|_| JoinError::Form)?;
        let mac = blake3::Hash::from_bytes(mac.try_into().map_err(|_| JoinError::Form)?);
        // `blake3::Hash` compares in constant time.
        if self.mac(claims) != mac {
            return Err(JoinError::Foreign);
        }
        let json = URL_SAFE_NO_PAD.decode(claims).map_err(|_| JoinError::Form)?;
        let wire: WireClaims = serde_json::from_slice(&json).map_err(|_| JoinError::Form)?;
        if now_unix_s > wire.not_after {
            return Err(JoinError::Expired);
        }
        wire.agent()
    }

    fn mac(&self, claims: &str) -> blake3::Hash {
        blake3::keyed_hash(&self.0, claims.as_bytes())
    }
}

impl WireClaims {
    fn agent(&self) -> Result<AgentIdentity, JoinError> {
        if self.pod.is_empty() {
            return Err(JoinError::Name);
        }
        AgentIdentity::new(FleetId::new(&self.namespace, &self.fleet), &self.pod, &self.uid)
            .map_err(|_| JoinError::Name)
    }
}
