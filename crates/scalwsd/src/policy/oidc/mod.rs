//! Implements the OpenID Connect login, with the authorization code flow and without state in the proxy (ADR 0031).
//!
//! A request with a valid session cookie is admitted here. [`flow`] redirects any other page navigation to the provider
//! and handles its return.

mod cipher;
mod cookies;
mod flow;
mod provider;

use std::time::SystemTime;

use config::{LimitKey, PolicyName};
use http::{HeaderName, HeaderValue, StatusCode};
use proxy_api::admin::codes;
use router::{Reason, RequestInfo};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::cipher::{Cipher, Purpose};
use self::cookies::CookieNames;
pub use self::cookies::LoginCookies;
pub(super) use self::flow::{invalid_state, log_out};
pub(super) use self::provider::MetadataCaches;
use self::provider::Provider;
use super::Denial;
use super::jwt::{ClaimRules, Claims};
use crate::resource::{Fault, Keys};
use crate::upstream::Pools;

/// The runtime form of [`config::Oidc`].
#[derive(Debug)]
pub(super) struct Oidc {
    provider: Provider,
    scope: String,
    callback_path: String,
    cipher: Cipher,
    cookie_names: CookieNames,
    session_seconds: u64,
    /// The claims that a session keeps.
    needed_claims: Box<[String]>,
    pub(super) claim_rules: ClaimRules,
}

/// The content of the session cookie. Times are seconds since the Unix epoch.
#[derive(Serialize, Deserialize)]
struct Session {
    issued: u64,
    expires: u64,
    claims: Claims,
}

impl Oidc {
    /// `limit_key` is what the limits of the policy count by.
    pub(super) fn build(
        policy: &PolicyName,
        oidc: &config::Oidc,
        limit_key: Option<&LimitKey>,
        pools: &Pools,
        keys: &Keys,
        caches: &mut MetadataCaches,
    ) -> Result<Oidc, Fault> {
        let missing = |why| Fault { code: codes::KEY_MISSING, message: format!("oidc.cookieKey: {why}") };
        let cookie_key = keys.read(&oidc.cookie_key).map_err(missing)?;
        if cookie_key.len() < config::Oidc::COOKIE_KEY_BYTES_MIN {
            return Err(Fault::invalid("oidc.cookieKey: must have at least 32 bytes"));
        }

        let claim_rules = ClaimRules::build(&oidc.required_claims, &oidc.claim_headers)?;
        let mut needed_claims: Vec<_> = claim_rules.names().cloned().collect();
        if let Some(LimitKey::Claim(name)) = limit_key {
            needed_claims.extend(["iss".to_owned(), name.clone()]);
        }

        let PolicyName { namespace, name, .. } = policy;
        Ok(Oidc {
            provider: Provider::build(oidc, pools, keys, caches)?,
            scope: oidc.scope.clone(),
            callback_path: config::Oidc::callback_path(namespace, name),
            cipher: Cipher::new(&cookie_key, [namespace, name, &oidc.issuer, &oidc.client_id]),
            cookie_names: CookieNames::new(namespace, name),
            session_seconds: oidc.session_seconds.into(),
            needed_claims: needed_claims.into(),
            claim_rules,
        })
    }

    /// Returns the claims of the request's session. Without one, the error starts a login or is a 401.
    pub(super) async fn check(&self, info: &RequestInfo<'_>, cookies: Option<&LoginCookies>) -> Result<Claims, Denial> {
        let Some(claims) = self.session(info.host, cookies) else {
            return Err(Box::pin(self.start_login(info, cookies)).await);
        };
        if let Some(name) = self.claim_rules.unsatisfied(&claims) {
            let is_absent = claims.get(name).is_none_or(Value::is_null);
            let problem = if is_absent { "is not in the ID token" } else { "has no allowed value" };
            let why = format!("the required claim {name:?} {problem}");
            return Err(Denial::new(Reason::Oidc, StatusCode::FORBIDDEN, why));
        }
        Ok(claims)
    }

    /// Returns the headers for the claims of a session.
    pub(super) fn headers(&self, claims: &Claims) -> Result<Vec<(HeaderName, HeaderValue)>, Denial> {
        let too_large = || provider::failed("the headers for the user's claims are larger than 16 KiB");
        self.claim_rules.headers(claims).ok_or_else(too_large)
    }

    /// Returns the claims of a valid session.
    fn session(&self, host: &str, cookies: Option<&LoginCookies>) -> Option<Claims> {
        let encrypted = self.cookie_names.session(cookies?);
        let Session { issued, expires, claims } = self.cipher.decrypt(Purpose::Session, host, &encrypted)?;

        // A shorter lifetime applies to existing sessions, but a longer one does not revive them.
        if unix_seconds() >= expires.min(issued + self.session_seconds) {
            return None;
        }
        // If the policy now reads another claim, only a new login can supply it.
        if !claims.has_selected(&self.needed_claims) {
            return None;
        }
        Some(claims)
    }
}

fn unix_seconds() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
