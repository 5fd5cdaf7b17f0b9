//! Implements HTTP Basic authentication (RFC 7617).

mod hash;
mod users;
mod verifier;

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use http::StatusCode;
use http::header::{HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use proxy_api::admin::codes;
use router::Reason;
use zeroize::Zeroizing;

use self::verifier::{Outcome, Verifier};
use super::Denial;
use crate::protocol::headers::credentials;
use crate::resource::{Fault, Keys};

pub(super) use self::verifier::Verifiers;

/// The maximum user name or password length in bytes, as in `htpasswd`. Hashing cost grows with the length.
const FIELD_MAX: usize = 256;

/// The runtime form of [`config::BasicAuth`].
#[derive(Debug)]
pub(super) struct Basic {
    challenge: HeaderValue,
    verifier: Arc<Verifier>,
}

impl Basic {
    pub(super) fn build(
        namespace: &str,
        basic: &config::BasicAuth,
        keys: &Keys,
        verifiers: &mut Verifiers,
    ) -> Result<Basic, Fault> {
        // A quoted string (RFC 9110 section 5.6.4).
        let realm = basic.realm.replace('\\', "\\\\").replace('"', "\\\"");
        let challenge = HeaderValue::try_from(format!("Basic realm=\"{realm}\""))
            .map_err(|_| Fault::invalid("basic.realm: invalid header value"))?;

        let verifier = verifiers.of(namespace, &basic.users, keys).map_err(|why| Fault {
            code: codes::KEY_MISSING,
            message: format!("failed to load htpasswd file {}: {why}", basic.users),
        })?;
        Ok(Basic { challenge, verifier })
    }

    /// Verifies the request's credentials.
    pub(super) async fn check(&self, headers: &HeaderMap, client: IpAddr) -> Result<(), Denial> {
        let credentials =
            Credentials::of(headers).ok_or_else(|| self.challenge("missing or malformed Basic credentials"))?;
        match self.verifier.check(credentials, client).await {
            Outcome::Valid => Ok(()),
            Outcome::Invalid(why) => Err(self.challenge(why)),
            // A 401 would make browsers discard a password that may be correct.
            Outcome::Busy => Err(Denial::new(
                Reason::BasicBusy,
                StatusCode::SERVICE_UNAVAILABLE,
                "timed out waiting for password verification",
            )),
        }
    }

    fn challenge(&self, why: &'static str) -> Denial {
        Denial::new(Reason::Basic, StatusCode::UNAUTHORIZED, why).with(WWW_AUTHENTICATE, [&self.challenge])
    }
}

/// `name:password`
struct Credentials {
    text: Zeroizing<Vec<u8>>,
    colon: usize,
}

impl Credentials {
    fn of(headers: &HeaderMap) -> Option<Credentials> {
        let encoded = credentials(headers, "basic")?;
        Credentials::new(STANDARD_NO_PAD.decode(encoded.trim().trim_end_matches('=')).ok()?)
    }

    fn new(text: Vec<u8>) -> Option<Credentials> {
        let text = Zeroizing::new(text);
        let credentials = Credentials { colon: text.iter().position(|b| *b == b':')?, text };

        // bcrypt cannot distinguish a password from NUL-separated repetitions of it.
        let fits = |field: &[u8]| field.len() <= FIELD_MAX && !field.contains(&0);
        if !fits(credentials.name()) || !fits(credentials.password()) {
            return None;
        }
        Some(credentials)
    }

    fn name(&self) -> &[u8] {
        &self.text[..self.colon]
    }

    fn password(&self) -> &[u8] {
        &self.text[self.colon + 1..]
    }
}
