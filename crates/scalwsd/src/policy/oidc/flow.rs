//! Responds to the steps of a login and a logout (OpenID Connect Core section 3.1).
//!
//! What a login must remember travels encrypted in its `state` parameter, so any proxy can finish it. One cookie ties the
//! state to the browser. All tabs share that cookie, so they neither overwrite each other's state nor pile up cookies.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use config::text::sanitize;
use http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, SET_COOKIE};
use http::{HeaderValue, StatusCode};
use router::{Reason, RequestInfo, redirect};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::cipher::Purpose;
use super::cookies::{CookieNames, LoginCookies, SESSION_BYTES_MAX};
use super::provider::failed;
use super::{Oidc, Session, unix_seconds};
use crate::budget::Charge;
use crate::policy::Denial;
use crate::policy::jwt::Claims;

/// How long a user may take at the provider before the login starts again.
const LOGIN_SECONDS: u64 = 15 * 60;
/// The lifetime of a session that lacks a required claim. The user soon logs in again, and may then have the claim.
const DENIED_SESSION_SECONDS: u64 = 60;
/// Providers limit the size of `state`, so a longer target loses its query.
const TARGET_BYTES_MAX: usize = 1024;
/// The length of 32 random bytes in base64url.
const BROWSER_ID_LENGTH: usize = 43;

/// The content of the `state` parameter.
#[derive(Serialize, Deserialize)]
struct LoginState {
    browser_id: String,
    /// The path and query that the user asked for.
    target: String,
    /// Seconds since the Unix epoch.
    expires: u64,
}

/// A request to the callback whose state is authentic and belongs to its browser.
pub(in crate::policy) struct Callback {
    code: String,
    /// The parameter as it was sent.
    state: String,
    target: String,
}

impl Oidc {
    /// Returns the response to a request without a session.
    pub(super) async fn start_login(&self, info: &RequestInfo<'_>, cookies: Option<&LoginCookies>) -> Denial {
        if !is_page_navigation(info) {
            return Denial::new(Reason::Oidc, StatusCode::UNAUTHORIZED, "no valid session, and not a page navigation");
        }
        if !info.https {
            let trim_slash = false;
            return redirect_to(&redirect::to_https(info, 443, trim_slash), "a login requires HTTPS");
        }
        let metadata = match self.provider.metadata_if_available().await {
            Ok(metadata) => metadata,
            Err(denial) => return denial,
        };

        let browser_id = match cookies.and_then(|cookies| self.cookie_names.browser_id(cookies)) {
            Some(id) if id.len() == BROWSER_ID_LENGTH => id.to_owned(),
            _ => URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>()),
        };
        let cookie = self.cookie_names.set_browser_id(&browser_id);
        let state = LoginState { browser_id, target: return_target(info), expires: unix_seconds() + LOGIN_SECONDS };
        let state = self.cipher.encrypt(Purpose::State, info.host, &state);

        // RFC 7636 section 4.2.
        let challenge = URL_SAFE_NO_PAD.encode(digest(&SHA256, self.code_verifier(&state).as_bytes()));
        let parameters = [
            ("response_type", "code"),
            ("client_id", &self.provider.client_id),
            ("redirect_uri", &own_url(info, &self.callback_path)),
            ("scope", &self.scope),
            ("state", &state),
            ("nonce", &self.nonce(&state)),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ];
        let location = with_query(&metadata.authorization_endpoint, &parameters);
        redirect_to(&location, "no valid session; starting a login").with(SET_COOKIE, &cookie)
    }

    /// Checks a request to the callback, without calling the provider. The error is the response.
    pub(in crate::policy) fn check_callback(
        &self,
        info: &RequestInfo<'_>,
        cookies: Option<&LoginCookies>,
    ) -> Result<Callback, Denial> {
        let parameter = |name: &str| {
            let mut all = form_urlencoded::parse(info.query().unwrap_or_default().as_bytes());
            all.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
        };
        let state = parameter("state").unwrap_or_default();
        let decrypted = self.cipher.decrypt(Purpose::State, info.host, state.as_bytes());
        let LoginState { browser_id, target, expires } = decrypted.ok_or_else(invalid_state)?;

        if self.session(info.host, cookies).is_some() {
            // Another tab has finished its login, or the user went back to this page.
            return Err(redirect_to(&own_url(info, &target), "the browser already has a session"));
        }
        let Some(own_id) = cookies.and_then(|cookies| self.cookie_names.browser_id(cookies)) else {
            // Starting again would loop if the browser blocks cookies.
            let text = "The login cookie is missing. Allow cookies for this site, and open the page again.\n";
            return Err(page(StatusCode::BAD_REQUEST, text, "the callback lacks the login cookie"));
        };
        if own_id != browser_id || unix_seconds() >= expires {
            // Tabs that open at once each get a new ID, of which the browser keeps the last. The code is not used, in
            // case an attacker made this browser request the callback (RFC 6749 section 10.12).
            return Err(redirect_to(&own_url(info, &target), "the login has expired or has another browser ID"));
        }

        // RFC 9207 section 2.4.
        if parameter("iss").is_some_and(|issuer| issuer != self.provider.issuer()) {
            return Err(Denial::new(Reason::Oidc, StatusCode::BAD_REQUEST, "the callback names another issuer"));
        }
        let Some(code) = parameter("code") else {
            let error = sanitize(&parameter("error").unwrap_or_default(), 64);
            let why = format!("the provider denied the login: error={error:?}");
            return Err(Denial::new(Reason::Oidc, StatusCode::FORBIDDEN, why));
        };
        Ok(Callback { code, state, target })
    }

    /// Exchanges the code, and returns the redirect that sets the session cookie.
    pub(in crate::policy) async fn finish_login(
        &self,
        info: &RequestInfo<'_>,
        Callback { code, state, target }: Callback,
        charge: &Charge,
    ) -> Result<Denial, Denial> {
        let redirect_uri = own_url(info, &self.callback_path);
        let claims = self.provider.exchange_code(&code, &redirect_uri, &self.code_verifier(&state), charge).await?;
        self.check_id_token(&claims, &state)?;

        let issued = unix_seconds();
        let claims = claims.select(&self.needed_claims);
        let is_admitted = self.claim_rules.unsatisfied(&claims).is_none();
        let seconds = if is_admitted { self.session_seconds } else { self.session_seconds.min(DENIED_SESSION_SECONDS) };
        let session = Session { issued, expires: issued + seconds, claims };
        let session = self.cipher.encrypt(Purpose::Session, info.host, &session);
        if session.len() > SESSION_BYTES_MAX {
            return Err(failed("the user's claims exceed 15,000 bytes; use fewer claims, or filter the groups"));
        }

        let cookies = self.cookie_names.set_session(&session, seconds);
        Ok(redirect_to(&own_url(info, &target), "the user has logged in").with(SET_COOKIE, &cookies))
    }

    /// Applies the checks of OpenID Connect Core section 3.1.3.7 that a bearer token does not get.
    fn check_id_token(&self, claims: &Claims, state: &str) -> Result<(), Denial> {
        if claims.get("nonce").and_then(Value::as_str) != Some(&self.nonce(state)) {
            return Err(Denial::new(Reason::Oidc, StatusCode::UNAUTHORIZED, "the ID token is for another login"));
        }

        let has_other_audiences = claims.get("aud").and_then(Value::as_array).is_some_and(|all| all.len() > 1);
        let party = claims.get("azp");
        if (has_other_audiences || party.is_some()) && party.and_then(Value::as_str) != Some(&self.provider.client_id) {
            return Err(failed("the claim azp of the ID token is not the client ID"));
        }

        if !claims.get("sub").is_some_and(Value::is_string) {
            return Err(failed("the ID token has no subject"));
        }
        Ok(())
    }

    /// Each state is unique, because its encryption is randomized.
    fn code_verifier(&self, state: &str) -> String {
        self.cipher.derive("code_verifier", state)
    }

    fn nonce(&self, state: &str) -> String {
        self.cipher.derive("nonce", state)
    }

    /// Returns the provider's logout page for a user with a session, if it has one.
    pub(in crate::policy) async fn end_session_url(
        &self,
        host: &str,
        cookies: Option<&LoginCookies>,
    ) -> Option<String> {
        self.session(host, cookies)?;
        let metadata = self.provider.metadata_if_available().await.ok()?;
        Some(with_query(metadata.end_session_endpoint.as_ref()?, &[("client_id", &self.provider.client_id)]))
    }
}

/// Returns the response that deletes the session of the policy `namespace/name`.
///
/// It does not redirect to the application, because the provider's own session would log the user in again.
pub(in crate::policy) fn log_out(namespace: &str, name: &str, end_session_url: Option<&str>) -> Denial {
    const WHY: &str = "the user has logged out";
    let response = match end_session_url {
        Some(url) => redirect_to(url, WHY),
        None => {
            page(StatusCode::OK, "You are logged out of this site, but maybe not of your identity provider.\n", WHY)
        }
    };
    response.with(SET_COOKIE, &CookieNames::new(namespace, name).set_session("", 0))
}

/// Returns the response to a callback that no login of this host has started.
pub(in crate::policy) fn invalid_state() -> Denial {
    let text = "This login is not valid any more. Open the page again.\n";
    page(StatusCode::BAD_REQUEST, text, "the callback has no valid state for a live OIDC policy on this host")
}

/// A script or an image cannot follow a redirect to a login page.
fn is_page_navigation(info: &RequestInfo<'_>) -> bool {
    if info.method != "GET" {
        return false;
    }
    match info.headers.get("sec-fetch-mode") {
        Some(mode) => mode == "navigate",
        // Browsers send `Sec-Fetch-Mode` only over HTTPS, and old ones never.
        None => {
            info.headers.get_all(ACCEPT).iter().any(|types| types.to_str().is_ok_and(|it| it.contains("text/html")))
        }
    }
}

/// Returns where the user goes after the login.
fn return_target(info: &RequestInfo<'_>) -> String {
    let without_query = info.target.split('?').next().unwrap_or_default();
    let fits = |target: &&str| target.starts_with('/') && target.len() <= TARGET_BYTES_MAX;
    [info.target, without_query].into_iter().find(fits).unwrap_or("/").to_owned()
}

/// Returns an absolute URL, so that a target such as `//other.example` stays on the host.
fn own_url(info: &RequestInfo<'_>, target: &str) -> String {
    format!("{}{target}", info.text(&config::Template::own_origin()))
}

/// An endpoint may already have a query (RFC 6749 section 3.1).
fn with_query(endpoint: &str, parameters: &[(&str, &str)]) -> String {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish();
    let separator = if endpoint.contains('?') { '&' } else { '?' };
    format!("{endpoint}{separator}{query}")
}

fn redirect_to(location: &str, why: &'static str) -> Denial {
    let redirect = Denial { reason: Reason::Oidc, why: why.into(), ..Denial::redirect(StatusCode::FOUND, location) };
    redirect.with(CACHE_CONTROL, [&HeaderValue::from_static("no-store")])
}

fn page(status: StatusCode, text: &'static str, why: &'static str) -> Denial {
    let page = Denial { body: Some(text.into()), ..Denial::new(Reason::Oidc, status, why) };
    page.with(CONTENT_TYPE, [&HeaderValue::from_static("text/plain; charset=utf-8")])
        .with(CACHE_CONTROL, [&HeaderValue::from_static("no-store")])
}
