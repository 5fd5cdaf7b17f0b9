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
const LONGEST: usize = 2_048;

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
    #[error("the join token is not of this authority")]
    Foreign,
    /// The token has expired.
    #[error("the join token has expired")]
    Expired,
    /// The token contains an invalid identity.
    #[error("the join token names no valid agent")]
    Name,
}

/// The JSON form of the claims.
#[derive(Serialize, Deserialize)]
struct Written {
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
    pub fn of(authority: &Ca) -> JoinKey {
        JoinKey(Zeroizing::new(blake3::derive_key(CONTEXT, &authority.key_bytes())))
    }

    /// Returns a token: the JSON claims and their MAC, each in base64url. Fails if the identity is invalid.
    pub fn issue(&self, claims: &Claims) -> Result<Zeroizing<String>, JoinError> {
        let Claims { agent, not_after } = claims;
        let written = Written {
            namespace: agent.fleet.namespace.clone(),
            fleet: agent.fleet.name.clone(),
            pod: agent.pod.clone(),
            uid: agent.uid.clone(),
            not_after: *not_after,
        };
        let json = serde_json::to_vec(&written).map_err(|_| JoinError::Form)?;
        written.agent()?;
        let mut token = Zeroizing::new(URL_SAFE_NO_PAD.encode(json));
        let code = self.code(&token);
        token.push('.');
        token.push_str(&URL_SAFE_NO_PAD.encode(code.as_bytes()));
        Ok(token)
    }

    /// Returns the identity in a valid, unexpired token. The claims are parsed only after the MAC is verified.
    pub fn verify(&self, token: &str, now_unix_s: u64) -> Result<AgentIdentity, JoinError> {
        if token.len() > LONGEST {
            return Err(JoinError::Form);
        }
        let (claims, code) = token.split_once('.').ok_or(JoinError::Form)?;
        let code = URL_SAFE_NO_PAD.decode(code).map_err(|_| JoinError::Form)?;
        let code = blake3::Hash::from_bytes(code.try_into().map_err(|_| JoinError::Form)?);
        // `blake3::Hash` compares in constant time.
        if self.code(claims) != code {
            return Err(JoinError::Foreign);
        }
        let json = URL_SAFE_NO_PAD.decode(claims).map_err(|_| JoinError::Form)?;
        let written: Written = serde_json::from_slice(&json).map_err(|_| JoinError::Form)?;
        if now_unix_s > written.not_after {
            return Err(JoinError::Expired);
        }
        written.agent()
    }

    fn code(&self, claims: &str) -> blake3::Hash {
        blake3::keyed_hash(&self.0, claims.as_bytes())
    }
}

impl Written {
    fn agent(&self) -> Result<AgentIdentity, JoinError> {
        if self.pod.is_empty() {
            return Err(JoinError::Name);
        }
        AgentIdentity::new(FleetId::new(&self.namespace, &self.fleet), &self.pod, &self.uid)
            .map_err(|_| JoinError::Name)
    }
}
