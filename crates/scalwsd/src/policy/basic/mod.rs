//! The Basic authentication scheme (RFC 7617).

mod hash;
mod users;
mod verifier;

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use http::StatusCode;
use http::header::{AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use proxy_api::admin::codes;
use zeroize::Zeroizing;

use self::verifier::{Outcome, Verifier};
use super::{Denial, Reason};
use crate::resource::{Fault, Keys};

pub(super) use self::verifier::Verifiers;

/// The longest name, and the longest password, in bytes; `htpasswd` writes no longer ones. The cost of a hash grows with the password.
const FIELD_MAX: usize = 256;

/// [`config::BasicAuth`], built.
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

    /// Whether a request with these headers is of a user.
    pub(super) async fn check(&self, headers: &HeaderMap) -> Result<(), Denial> {
        let credentials =
            Credentials::of(headers).ok_or_else(|| self.challenge("missing or malformed Basic credentials"))?;
        match self.verifier.check(credentials).await {
            Outcome::Valid => Ok(()),
            Outcome::Invalid(why) => Err(self.challenge(why)),
            // Not 401: a browser would forget a password that may be right.
            Outcome::Busy => Err(Denial::new(
                Reason::BasicBusy,
                StatusCode::SERVICE_UNAVAILABLE,
                "the password verification queue is full",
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
        let mut lines = headers.get_all(AUTHORIZATION).iter();
        let only = lines.next().filter(|_| lines.next().is_none())?;
        let (_, encoded) =
            only.to_str().ok()?.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))?;
        Credentials::new(STANDARD_NO_PAD.decode(encoded.trim().trim_end_matches('=')).ok()?)
    }

    fn new(text: Vec<u8>) -> Option<Credentials> {
        let text = Zeroizing::new(text);
        let credentials = Credentials { colon: text.iter().position(|b| *b == b':')?, text };
        // To bcrypt, a password is the same as itself repeated with NUL between.
        let fits = |field: &[u8]| field.len() <= FIELD_MAX && !field.contains(&0);
        (fits(credentials.name()) && fits(credentials.password())).then_some(credentials)
    }

    fn name(&self) -> &[u8] {
        &self.text[..self.colon]
    }

    fn password(&self) -> &[u8] {
        &self.text[self.colon + 1..]
    }
}
