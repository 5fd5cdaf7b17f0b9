//! Compiles the `oidc` field of a RoutePolicy.

use config::{Oidc, text};

use super::claim_rules;
use super::fields::{Parsed, each, field, invalid, non_empty};
use crate::ingress::annotations::policy_values;
use crate::ingress::resolve::reachable;
use crate::model::{SecretFile, SharedResources};
use crate::objects::{NamespacedName, PolicyOidc};
use crate::references::files::OidcCredentials;
use crate::references::pool::{ProviderPool, Server};

pub(super) const ISSUER_FIELD: &str = "spec.oidc.issuer";

const SESSION_SECONDS_DEFAULT: u32 = 8 * 3600;
/// These limits are also in the CRD schema.
const SESSION_SECONDS_MAX: u32 = 30 * 24 * 3600;
const ISSUER_BYTES_MAX: usize = 1024;
const CLIENT_ID_BYTES_MAX: usize = 512;
const SCOPES_MAX: usize = 16;
const SCOPE_BYTES_MAX: usize = 256;

/// The contents of the Secret that `clientSecretName` names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OidcFiles {
    pub(super) credentials: OidcCredentials,
    pub(super) ca_bundle: Option<SecretFile>,
}

/// Returns the login and its provider, and adds its files to `shared`. Absent files count as empty.
pub(super) fn compile(
    policy: &NamespacedName,
    spec: &PolicyOidc,
    files: Option<&OidcFiles>,
    shared: &mut SharedResources,
) -> Parsed<(Oidc, (Server, ProviderPool))> {
    let server = issuer(&spec.issuer)?;
    let pool = ProviderPool::new(policy, &server, files.and_then(|files| files.ca_bundle.clone()));

    if spec.client_id.len() > CLIENT_ID_BYTES_MAX {
        return invalid("spec.oidc.clientID", format!("must have at most {CLIENT_ID_BYTES_MAX} bytes"));
    }
    non_empty("spec.oidc.clientSecretName", &spec.client_secret_name)?;
    let session_seconds = spec.session_lifetime_seconds.unwrap_or(SESSION_SECONDS_DEFAULT);
    if !(1..=SESSION_SECONDS_MAX).contains(&session_seconds) {
        let why = format!("{session_seconds} is not from 1 to {SESSION_SECONDS_MAX} (30 days)");
        return invalid("spec.oidc.sessionLifetimeSeconds", why);
    }

    let mut add_file = |file: Option<&SecretFile>| {
        let file = file.cloned().unwrap_or_else(|| SecretFile::new(Vec::new()));
        shared.file(&file);
        file.digest
    };
    let oidc = Oidc {
        issuer: spec.issuer.clone(),
        pool: pool.name.clone(),
        client_id: non_empty("spec.oidc.clientID", &spec.client_id)?,
        client_secret: add_file(files.map(|files| &files.credentials.client_secret)),
        cookie_key: add_file(files.map(|files| &files.credentials.cookie_key)),
        scope: scope(&spec.scopes)?,
        session_seconds,
        claim_headers: claim_rules::headers("spec.oidc.claimsToHeaders", &spec.claims_to_headers)?,
        required_claims: claim_rules::required("spec.oidc.requiredClaims", &spec.required_claims)?,
    };
    Ok((oidc, (server, pool)))
}

/// Checks an issuer identifier (OpenID Connect Core section 1.2) and returns its server.
fn issuer(url: &str) -> Parsed<Server> {
    let quoted = text::sanitize(url, 100);
    if !url.starts_with("https://") {
        return invalid(
            ISSUER_FIELD,
            format!("{quoted:?} must start with https://; a private CA can be given as ca.crt"),
        );
    }
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!&'()*+,;=:/%".contains(&byte);
    if url.len() > ISSUER_BYTES_MAX || !url.bytes().all(is_legal) {
        return invalid(
            ISSUER_FIELD,
            format!("{quoted:?} must have only a host, port and path, in {ISSUER_BYTES_MAX} bytes"),
        );
    }
    if url.contains("/.well-known/") {
        return invalid(
            ISSUER_FIELD,
            format!("{quoted:?} is the URL of the metadata; remove /.well-known/ and what follows"),
        );
    }

    let (server, _) = field(ISSUER_FIELD, policy_values::server_url(url))?;
    field(ISSUER_FIELD, reachable(&server))?;
    Ok(server)
}

/// Returns the `scope` parameter (RFC 6749 section 3.3).
fn scope(scopes: &[String]) -> Parsed<String> {
    let mut all = vec!["openid"];
    each("spec.oidc.scopes", scopes, SCOPES_MAX, |at, scope| {
        let is_legal = |byte: u8| byte.is_ascii_graphic() && byte != b'"' && byte != b'\\';
        if !(1..=SCOPE_BYTES_MAX).contains(&scope.len()) || !scope.bytes().all(is_legal) {
            return invalid(at, format!("{:?} is not a scope; list each one separately", text::sanitize(scope, 64)));
        }
        Ok(())
    })?;
    all.extend(scopes.iter().map(String::as_str).filter(|scope| *scope != "openid"));
    Ok(all.join(" "))
}
