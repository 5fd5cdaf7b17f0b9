//! Calls the endpoints of an OpenID provider, for its metadata, tokens and claims.

use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::text::sanitize;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{Request, StatusCode};
use parking_lot::Mutex;
use proxy_api::admin::codes;
use router::Reason;
use serde::Deserialize;
use serde_json::Value;
use zeroize::Zeroizing;

use super::metadata::{ClientAuthentication, HttpsUrl, Metadata, MetadataCaches, MetadataFormat};
use crate::budget::Charge;
use crate::policy::Denial;
use crate::policy::jwt::{Claims, Issuer};
use crate::policy::remote::{Endpoint, FetchError, Remote};
use crate::resource::{Fault, Keys};
use crate::upstream::Pools;

/// The endpoints that the proxy calls, for one version of the metadata.
struct BackChannel {
    metadata: Arc<Metadata>,
    token_endpoint: Endpoint,
    id_tokens: Issuer,
}

/// A successful response of the token endpoint (RFC 6749 section 5.1).
pub(super) struct IssuedTokens {
    /// With its verified claims.
    pub(super) id_token: Option<(String, Claims)>,
    pub(super) access_token: Option<String>,
    /// The lifetime of the access token, in seconds.
    pub(super) expires_in: Option<u64>,
    pub(super) refresh_token: Option<String>,
}

/// Any response of the token endpoint.
#[derive(Default, Deserialize)]
struct TokenResponse {
    id_token: Option<String>,
    access_token: Option<String>,
    /// Some providers send a string.
    #[serde(default)]
    expires_in: Value,
    refresh_token: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

/// An OpenID provider, and this client's registration with it.
pub(super) struct Provider {
    metadata: Remote<MetadataFormat>,
    pub(super) client_id: String,
    client_secret: Zeroizing<Vec<u8>>,
    /// Unlike the metadata, this is rebuilt with the policy, so that it has the current CAs and permissions.
    back_channel: Mutex<Option<Arc<BackChannel>>>,
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Provider").field("issuer", &self.issuer()).finish_non_exhaustive()
    }
}

impl Provider {
    pub(super) fn build(
        oidc: &config::Oidc,
        pools: &Pools,
        keys: &Keys,
        caches: &mut MetadataCaches,
    ) -> Result<Provider, Fault> {
        let url = format!("{}/.well-known/openid-configuration", oidc.issuer.trim_end_matches('/'));
        let url = HttpsUrl::parse(&url).map_err(|why| Fault::invalid(format!("oidc.issuer: {why}")))?;
        let pool = pools.get(&oidc.pool.to_name()).cloned();
        let endpoint = Endpoint { pool, host: url.authority(), target: url.target, is_provider: true };
        let format = MetadataFormat { issuer: oidc.issuer.clone() };

        let missing = |why| Fault { code: codes::KEY_MISSING, message: format!("oidc.clientSecret: {why}") };
        Ok(Provider {
            metadata: Remote { cache: caches.get(&oidc.issuer, &oidc.pool, &endpoint), endpoint, format },
            client_id: oidc.client_id.clone(),
            client_secret: keys.read(&oidc.client_secret).map_err(missing)?,
            back_channel: Mutex::default(),
        })
    }

    pub(super) fn issuer(&self) -> &str {
        &self.metadata.format.issuer
    }

    /// Returns the last valid metadata.
    pub(super) async fn metadata(&self) -> Result<Arc<Metadata>, Denial> {
        self.metadata.current().await.ok_or_else(|| self.discovery_failed())
    }

    /// Returns the last valid metadata if the provider is responding, so that no browser is sent to one that is down.
    pub(super) async fn metadata_if_available(&self) -> Result<Arc<Metadata>, Denial> {
        let metadata = self.metadata.refetched().await;
        if let Some(FetchError::Unavailable(_)) = self.metadata.error() {
            return Err(self.discovery_failed());
        }
        metadata.ok_or_else(|| self.discovery_failed())
    }

    fn discovery_failed(&self) -> Denial {
        let why = self.metadata.error().map(|error| error.to_string()).unwrap_or_default();
        failed(format_args!("failed to fetch the provider's metadata: {why}"))
    }

    /// Exchanges a code or a refresh token (RFC 6749 sections 4.1.3 and 6), and verifies the ID token if there is one.
    pub(super) async fn request_tokens(
        &self,
        parameters: &[(&str, &str)],
        charge: &Charge,
    ) -> Result<IssuedTokens, Denial> {
        let back_channel = self.back_channel(self.metadata().await?).map_err(failed)?;
        let request = self.token_request(parameters, back_channel.metadata.client_authentication).map_err(failed)?;
        let response = back_channel.token_endpoint.send(request, charge).await;
        let (status, body) = response.map_err(|why| failed(format_args!("the token request failed: {why}")))?;

        let response: TokenResponse = serde_json::from_slice(&body).unwrap_or_default();
        if status != StatusCode::OK || response.error.is_some() {
            return Err(token_error(status, response));
        }

        let TokenResponse { id_token, access_token, expires_in, refresh_token, .. } = response;
        let expires_in = expires_in.as_u64().or_else(|| expires_in.as_str()?.parse().ok());
        let mut issued = IssuedTokens { id_token: None, access_token, expires_in, refresh_token };
        if let Some(token) = id_token {
            let claims = back_channel.id_tokens.validate(&token).await;
            let claims =
                claims.map_err(|denial| failed(format_args!("failed to verify the ID token: {}", denial.why)))?;
            issued.id_token = Some((token, claims));
        }
        Ok(issued)
    }

    /// Returns the claims of the UserInfo endpoint (OpenID Connect Core section 5.3), or why the provider gives none.
    ///
    /// # Errors
    /// Fails if another attempt may get the claims, because a session without them would last for hours.
    pub(super) async fn user_info(
        &self,
        issued: &IssuedTokens,
        subject: &str,
        charge: &Charge,
    ) -> Result<Result<Claims, String>, Denial> {
        let metadata = self.metadata().await?;
        let Some((url, token)) = metadata.userinfo_endpoint.as_ref().zip(issued.access_token.as_ref()) else {
            return Ok(Err("the provider offers no UserInfo".to_owned()));
        };
        let endpoint = match self.endpoint(url) {
            Ok(endpoint) => endpoint,
            Err(why) => return Ok(Err(format!("the UserInfo endpoint cannot be used: {why}"))),
        };

        let request = Request::get("/").header(AUTHORIZATION, format!("Bearer {token}"));
        let request = request.header(ACCEPT, "application/json").body(bytes::Bytes::new()).map_err(failed)?;
        let response = endpoint.send(request, charge).await;
        let (status, body) = response.map_err(|why| failed(format_args!("the UserInfo request failed: {why}")))?;
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            return Err(failed(format_args!("the UserInfo endpoint returned {status}")));
        }

        // An access token for another API is refused there.
        let (StatusCode::OK, Ok(claims)) = (status, serde_json::from_slice::<Claims>(&body)) else {
            return Ok(Err(format!("the UserInfo endpoint returned {status} and no claims as JSON")));
        };
        if claims.get("sub").and_then(Value::as_str) != Some(subject) {
            return Err(failed("the UserInfo endpoint returned the claims of another user"));
        }
        Ok(Ok(claims))
    }

    fn token_request(
        &self,
        parameters: &[(&str, &str)],
        authentication: ClientAuthentication,
    ) -> http::Result<Request<bytes::Bytes>> {
        let encode = |bytes| form_urlencoded::byte_serialize(bytes).collect::<String>();
        let id = encode(self.client_id.as_bytes());
        let secret = Zeroizing::new(encode(&self.client_secret));

        let mut form = form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish();
        let mut request = Request::post("/")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(ACCEPT, "application/json");
        match authentication {
            ClientAuthentication::Basic => {
                let credentials = STANDARD.encode(format!("{id}:{}", *secret));
                request = request.header(AUTHORIZATION, format!("Basic {credentials}"));
            }
            ClientAuthentication::RequestBody => form += &format!("&client_id={id}&client_secret={}", *secret),
        }
        request.body(form.into())
    }

    fn back_channel(&self, metadata: Arc<Metadata>) -> Result<Arc<BackChannel>, String> {
        let mut current = self.back_channel.lock();
        if let Some(current) = &*current
            && current.metadata == metadata
        {
            return Ok(Arc::clone(current));
        }

        let token_endpoint = self.endpoint(&metadata.token_endpoint)?;
        let id_tokens = Issuer::of_id_tokens(self.issuer(), &self.client_id, self.endpoint(&metadata.jwks_uri)?);
        Ok(Arc::clone(current.insert(Arc::new(BackChannel { metadata, token_endpoint, id_tokens }))))
    }

    /// A tenant may control the metadata, so a server other than the issuer's needs its own permission.
    fn endpoint(&self, url: &str) -> Result<Endpoint, String> {
        let url = HttpsUrl::parse(url)?;
        let issuer = &self.metadata.endpoint;
        let pool = match &issuer.pool {
            Some(pool) if url.authority() != issuer.host => Some(Arc::new(pool.for_server(&url.host, url.port)?)),
            same => same.clone(),
        };
        Ok(Endpoint { pool, host: url.authority(), target: url.target, is_provider: true })
    }
}

fn token_error(status: StatusCode, response: TokenResponse) -> Denial {
    let code = response.error.clone().unwrap_or_default();
    let error = describe_error(response.error, response.error_description);
    match code.as_str() {
        "invalid_grant" => {
            let why = format!("the provider rejected the code or refresh token, which may be used or expired: {error}");
            Denial::new(Reason::Oidc, StatusCode::UNAUTHORIZED, why)
        }
        "invalid_client" | "unauthorized_client" => {
            failed(format_args!("the provider returned {error}; check clientID and the key client-secret"))
        }
        _ => failed(format_args!("the token endpoint returned {status}: {error}")),
    }
}

/// The error codes of RFC 6749 sections 4.1.2.1 and 5.2, and of OpenID Connect Core section 3.1.2.6.
const STANDARD_ERRORS: [&str; 19] = [
    "access_denied",
    "account_selection_required",
    "consent_required",
    "interaction_required",
    "invalid_client",
    "invalid_grant",
    "invalid_request",
    "invalid_request_object",
    "invalid_request_uri",
    "invalid_scope",
    "login_required",
    "registration_not_supported",
    "request_not_supported",
    "request_uri_not_supported",
    "server_error",
    "temporarily_unavailable",
    "unauthorized_client",
    "unsupported_grant_type",
    "unsupported_response_type",
];

/// Formats the fields of an error response. All but a standard code is quoted, which keeps it out of the traffic views.
pub(super) fn describe_error(code: Option<String>, description: Option<String>) -> String {
    let code = match code {
        Some(code) if STANDARD_ERRORS.contains(&code.as_str()) => code,
        Some(code) => format!("{:?}", sanitize(&code, 64)),
        None => "no error code".to_owned(),
    };
    match description {
        Some(description) => format!("{code} ({:?})", sanitize(&description, 400)),
        None => code,
    }
}

/// Returns the response for a problem that the user cannot fix by logging in again.
pub(super) fn failed(why: impl fmt::Display) -> Denial {
    Denial::new(Reason::OidcError, StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}
