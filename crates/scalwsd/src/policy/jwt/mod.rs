//! Validates bearer tokens (RFC 6750) that are JSON Web Tokens (RFC 7519).

mod key_set;
mod provider;
mod remote;

use std::sync::Arc;

use config::Jwks;
use http::StatusCode;
use http::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue, WWW_AUTHENTICATE};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{AlgorithmFamily, Header, Validation};
use proxy_api::admin::codes;
use router::Reason;
use serde_json::{Map, Value};

use self::key_set::KeySet;
pub(super) use self::remote::KeyCaches;
use self::remote::RemoteKeys;
use super::Denial;
use super::header_changes::changeable_name;
use crate::resource::{Fault, Keys};
use crate::upstream::Pools;

const TOKEN_BYTES_MAX: usize = 16 << 10;
/// The tolerance for clock skew in `exp` and `nbf`.
const LEEWAY_SECONDS: u64 = 60;

type Claims = Map<String, Value>;

/// The runtime form of [`config::Jwt`].
#[derive(Debug)]
pub(super) struct Jwt {
    /// One for each family of asymmetric algorithms. HMAC is excluded, because the keys are public.
    validations: [Validation; 3],
    keys: KeySource,
    claim_headers: Box<[(String, HeaderName)]>,
}

#[derive(Debug)]
enum KeySource {
    File(KeySet),
    Remote(RemoteKeys),
}

impl Jwt {
    pub(super) fn build(jwt: &config::Jwt, pools: &Pools, keys: &Keys, caches: &mut KeyCaches) -> Result<Jwt, Fault> {
        provider::install();
        let validations = [AlgorithmFamily::Rsa, AlgorithmFamily::Ec, AlgorithmFamily::Ed].map(|family| {
            let mut validation = Validation::new_for_family(family);
            validation.set_required_spec_claims(&["exp", "iss", "aud"]);
            validation.set_issuer(&[&jwt.issuer]);
            validation.set_audience(&jwt.audiences);
            validation.validate_nbf = true;
            validation.leeway = LEEWAY_SECONDS;
            validation
        });
        let keys = match &jwt.keys {
            Jwks::Remote { pool, host, target } => {
                KeySource::Remote(RemoteKeys::new(pool, host, target, pools, caches))
            }
            Jwks::File(digest) => {
                let fault = |code, why: &str| Fault { code, message: format!("failed to load jwt.keys: {why}") };
                let bytes = keys.read(digest).map_err(|why| fault(codes::KEY_MISSING, &why))?;
                let set = KeySet::parse(&bytes).map_err(|why| fault(codes::INVALID, why))?;
                if set.is_empty() {
                    let why = "no public signature key of type RSA (2048 to 8192 bits), P-256, P-384 or Ed25519";
                    return Err(fault(codes::INVALID, why));
                }
                KeySource::File(set)
            }
        };
        let claim_headers = jwt.claim_headers.iter().map(|(claim, name)| Ok((claim.clone(), changeable_name(name)?)));
        Ok(Jwt { validations, keys, claim_headers: claim_headers.collect::<Result<_, Fault>>()? })
    }

    /// Returns the headers that carry claims.
    pub(super) fn header_names(&self) -> impl Iterator<Item = &HeaderName> {
        self.claim_headers.iter().map(|(_, name)| name)
    }

    /// Validates the request's token and returns the headers for its claims.
    pub(super) async fn check(&self, headers: &HeaderMap) -> Result<Vec<(HeaderName, HeaderValue)>, Denial> {
        // Without a token, the challenge has no error code (RFC 6750 section 3.1).
        let token = bearer_token(headers).ok_or_else(|| challenge("Bearer", "missing or malformed bearer token"))?;
        if token.len() > TOKEN_BYTES_MAX {
            return Err(invalid("the token is larger than 16 KiB"));
        }
        let header = jsonwebtoken::decode_header(token).map_err(|_| invalid("the token's header is invalid"))?;
        if header.crit.is_some() {
            return Err(invalid("the token has critical extensions"));
        }
        let validation = self.validations.iter().find(|validation| validation.algorithms.contains(&header.alg));
        let validation = validation.ok_or_else(|| invalid("the token's algorithm is not allowed"))?;
        let verify = |keys: &KeySet| verify(token, &header, keys, validation);
        let claims = match &self.keys {
            KeySource::File(keys) => verify(keys)?,
            KeySource::Remote(remote) => {
                let keys = remote.current().await.ok_or_else(unavailable)?;
                match verify(&keys)? {
                    Some(claims) => Some(claims),
                    // The issuer may have rotated its keys.
                    None => match remote.refetched().await {
                        Some(newer) if !Arc::ptr_eq(&newer, &keys) => verify(&newer)?,
                        _ => None,
                    },
                }
            }
        };
        let claims = claims.ok_or_else(|| invalid("no key verifies the token's signature"))?;
        let header = |(claim, name): &(String, HeaderName)| Some((name.clone(), claim_value(claims.get(claim)?)?));
        Ok(self.claim_headers.iter().filter_map(header).collect())
    }
}

/// Returns the claims of a valid token, or `None` if no key verifies its signature.
fn verify(token: &str, header: &Header, keys: &KeySet, validation: &Validation) -> Result<Option<Claims>, Denial> {
    for key in keys.candidates(header) {
        let error = match jsonwebtoken::decode::<Claims>(token, key, validation) {
            // The library also accepts a list of issuers, which RFC 7519 section 4.1.1 does not.
            Ok(data) if data.claims.get("iss").is_some_and(Value::is_string) => return Ok(Some(data.claims)),
            Ok(_) => ErrorKind::InvalidIssuer,
            Err(error) => error.into_kind(),
        };
        // The library's own messages can quote the token.
        return Err(invalid(match error {
            ErrorKind::InvalidSignature => continue,
            ErrorKind::ExpiredSignature => "the token has expired",
            ErrorKind::ImmatureSignature => "the token is not valid yet",
            ErrorKind::InvalidIssuer => "the token has another issuer",
            ErrorKind::InvalidAudience => "the token has another audience",
            ErrorKind::MissingRequiredClaim(_) => "the token lacks a valid exp, iss or aud claim",
            _ => "the token is malformed",
        }));
    }
    Ok(None)
}

/// Returns `None` for a repeated header, of which the backend could use a value that was not validated.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let mut lines = headers.get_all(AUTHORIZATION).iter();
    let only = lines.next()?;
    if lines.next().is_some() {
        return None; // Repeated Authorization headers are ambiguous.
    }
    let (scheme, token) = only.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim_start_matches(' '))
}

/// Converts a claim to a header value, omitting what a backend would parse as another value.
fn claim_value(claim: &Value) -> Option<HeaderValue> {
    let is_exact = |text: &&str| !text.is_empty() && config::text::header_value(text).is_ok();
    let text = match claim {
        Value::String(text) => Some(text.as_str()).filter(is_exact)?.to_owned(),
        Value::Number(_) | Value::Bool(_) => claim.to_string(),
        Value::Array(items) => {
            let items: Vec<&str> = items.iter().map(Value::as_str).collect::<Option<_>>()?;
            items.into_iter().filter(is_exact).filter(|item| !item.contains(',')).collect::<Vec<_>>().join(",")
        }
        Value::Null | Value::Object(_) => return None,
    };
    HeaderValue::from_bytes(text.as_bytes()).ok().filter(|value| !value.is_empty())
}

fn challenge(value: &'static str, why: &'static str) -> Denial {
    Denial::new(Reason::Jwt, StatusCode::UNAUTHORIZED, why).with(WWW_AUTHENTICATE, [&HeaderValue::from_static(value)])
}

fn invalid(why: &'static str) -> Denial {
    challenge("Bearer error=\"invalid_token\"", why)
}

/// A 401 would make clients discard a token that may be valid.
fn unavailable() -> Denial {
    Denial::new(Reason::JwtError, StatusCode::SERVICE_UNAVAILABLE, "failed to fetch the JSON Web Key Set")
}
