//! Finds the differences between two responses to one request, and decides which of them expose something.

use http::StatusCode;
use serde::Serialize;

use super::client::{Outcome, Response};
use super::request::Request;
use crate::cli::Scheme;

const HSTS: &str = "strict-transport-security";
/// The response headers that are compared as text.
const SECURITY_HEADERS: [&str; 13] = [
    "access-control-allow-credentials",
    "access-control-allow-origin",
    "content-security-policy",
    "cross-origin-embedder-policy",
    "cross-origin-opener-policy",
    "cross-origin-resource-policy",
    "permissions-policy",
    "referrer-policy",
    HSTS,
    "www-authenticate",
    "x-content-type-options",
    "x-frame-options",
    "x-powered-by",
];

/// Words in the URL of a sign-in page.
const SIGN_IN_WORDS: [&str; 7] = ["auth", "login", "oidc", "saml", "sign_in", "signin", "sso"];

/// The most severe comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Severity {
    /// Only the old installation denies the request, or removes its forged header.
    Exposed,
    /// The status, redirect or certificate differs.
    Changed,
    /// Only a header differs.
    Header,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Difference {
    pub(super) severity: Severity,
    pub(super) host: String,
    /// `status`, `redirect`, `certificate`, `forged header`, or the name of a response header.
    pub(super) aspect: &'static str,
    pub(super) old: String,
    pub(super) new: String,
}

/// Returns the differences. Headers are compared only if the statuses are equal.
pub(super) fn differences(request: &Request, old: &Outcome, new: &Outcome) -> Vec<Difference> {
    let mut all = Vec::new();
    let mut compare = |severity, aspect, old: String, new: String| {
        if old != new {
            let [old, new] = [old, new].map(|text| if text.is_empty() { "none".to_owned() } else { text });
            all.push(Difference { severity, host: request.host.clone(), aspect, old, new });
        }
    };
    let severity = if is_exposed(request, old, new) { Severity::Exposed } else { Severity::Changed };
    let (Ok(before), Ok(after)) = (old, new) else {
        compare(severity, "status", status(old), status(new));
        return all;
    };
    compare(Severity::Changed, "certificate", before.certificate.clone(), after.certificate.clone());
    if before.status != after.status {
        if !(request.is_ambiguous && after.status == StatusCode::BAD_REQUEST) {
            compare(severity, "status", status(old), status(new));
        }
        return all;
    }
    compare(severity, "redirect", redirect(request, before), redirect(request, after));
    let forged = |it: &Response| if it.has_forged_value { "reaches the backend" } else { "not seen" }.to_owned();
    let severity = if after.has_forged_value { Severity::Exposed } else { Severity::Changed };
    compare(severity, "forged header", forged(before), forged(after));
    if before.status.is_success() {
        // Another media type is often the only sign of another backend. Error pages differ by design.
        compare(Severity::Changed, "content-type", media_type(before), media_type(after));
    }
    for name in SECURITY_HEADERS {
        // ingress-nginx omits HSTS from some of its own responses, such as the redirect to a sign-in page.
        if name == HSTS && !before.status.is_success() && !before.headers.contains_key(HSTS) {
            continue;
        }
        compare(Severity::Header, name, without_nonces(&header(before, name)), without_nonces(&header(after, name)));
    }
    let server = header(after, "server");
    if !server.is_empty() && !server.eq_ignore_ascii_case("scalws") {
        compare(Severity::Header, "server", header(before, "server"), server);
    }
    all
}

fn is_exposed(request: &Request, old: &Outcome, new: &Outcome) -> bool {
    let Ok(after) = new else { return false };
    let Ok(before) = old else { return !is_denial(request, after) && !after.status.is_server_error() };
    if after.status.is_success() {
        // A 404 or a redirect hides a path too, and ingress-nginx returns 503 for invalid access control.
        return !before.status.is_success()
            && redirect(request, before) != format!("{}/", url(request, request.scheme));
    }
    // Most derived paths do not exist, so a 404 of the backend is the usual sign of lost access control.
    let is_upgrade =
        redirect(request, after).trim_end_matches('/') == url(request, Scheme::Https).trim_end_matches('/');
    is_denial(request, before) && !is_denial(request, after) && !after.status.is_server_error() && !is_upgrade
}

/// nginx returns 400 for a missing client certificate, and ScalWS 421 if the handshake requested none.
fn is_denial(request: &Request, response: &Response) -> bool {
    // The request's own host and path do not make a redirect one to a sign-in page.
    let location = redirect(request, response).to_ascii_lowercase();
    let location = location.split('?').next().unwrap_or_default().replacen(&format!("//{}/", request.host), "/", 1);
    let path = request.target.split('?').next().unwrap_or_default().trim_end_matches('/').to_ascii_lowercase();
    let is_same_path = location.trim_end_matches('/').split_once(':').is_some_and(|(_, rest)| rest == path);
    matches!(response.status.as_u16(), 400 | 401 | 403 | 407 | 421 | 429)
        || (!is_same_path && SIGN_IN_WORDS.iter().any(|word| location.contains(word)))
}

fn status(outcome: &Outcome) -> String {
    outcome.as_ref().map_or_else(Clone::clone, |response| response.status.to_string())
}

fn header(response: &Response, name: &str) -> String {
    let values = response.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
    Vec::from_iter(values).join(", ")
}

fn media_type(response: &Response) -> String {
    header(response, "content-type").split(';').next().unwrap_or_default().to_ascii_lowercase()
}

fn url(request: &Request, scheme: Scheme) -> String {
    format!("{}://{}{}", if scheme == Scheme::Https { "https" } else { "http" }, request.host, request.target)
}

/// Returns the absolute `Location`. Of its parameters, only return URLs keep their decoded value: the others may be
/// tokens, or differ in every response.
fn redirect(request: &Request, response: &Response) -> String {
    let mut location = header(response, "location");
    if location.starts_with('/') && !location.starts_with("//") {
        location = url(&Request { target: location, ..request.clone() }, request.scheme);
    }
    let location = location.split('#').next().unwrap_or_default();
    let (base, query) = location.split_once('?').unwrap_or((location, ""));
    let base = base.split_once(";jsessionid=").map_or(base, |(base, _)| base);
    // An empty path is equivalent to `/` (RFC 9110, section 4.2.3).
    let slash = if base.contains("://") && base.matches('/').count() == 2 { "/" } else { "" };
    let parameters = form_urlencoded::parse(query.as_bytes()).map(|(name, value)| {
        let is_url = ["/", "http://", "https://"].iter().any(|start| value.starts_with(start));
        format!("{name}={}", if is_url { value.split('?').next().unwrap_or_default() } else { "*" })
    });
    let query = Vec::from_iter(parameters).join("&");
    if query.is_empty() { format!("{base}{slash}") } else { format!("{base}{slash}?{query}") }
}

/// Removes the nonces of a content security policy or a Digest challenge, which differ in every response.
fn without_nonces(value: &str) -> String {
    let is_random = |word: &str| ["'nonce-", "nonce=", "opaque="].iter().any(|start| word.starts_with(start));
    let words = value.split_inclusive([' ', ';', ',']).map(|word| if is_random(word) { "NONCE " } else { word });
    String::from_iter(words)
}
