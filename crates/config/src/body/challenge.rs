//! Defines the response to an ACME HTTP-01 challenge (RFC 8555 section 8.3).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The path below which an ACME server requests the token of a challenge.
pub const ACME_CHALLENGE_PATH: &str = "/.well-known/acme-challenge";

/// The response to an ACME HTTP-01 challenge. Every `http` listener serves it before routing, redirects and policies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ChallengeBody {
    /// The token, a dot and the thumbprint of the account key (RFC 8555 section 8.1).
    pub key_authorization: String,
}

impl ChallengeBody {
    /// Checks that this is a key authorization for `token`, so that nothing but base64url text is ever served.
    ///
    /// # Errors
    /// The error names the rule.
    pub fn check(&self, token: &str) -> Result<(), String> {
        match self.key_authorization.split_once('.') {
            Some((own, thumbprint)) if own == token && is_base64url(token) && is_base64url(thumbprint) => Ok(()),
            _ => Err("keyAuthorization: must be the token and a thumbprint, each 1 to 256 base64url characters".into()),
        }
    }
}

/// Returns whether `path` is exactly that of one token.
pub fn is_challenge_path(path: &str) -> bool {
    path.strip_prefix(ACME_CHALLENGE_PATH).and_then(|rest| rest.strip_prefix('/')).is_some_and(is_base64url)
}

fn is_base64url(text: &str) -> bool {
    (1..=256).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
}
