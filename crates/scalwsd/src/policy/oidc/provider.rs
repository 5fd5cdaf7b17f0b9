//! Discovers the endpoints of an OpenID provider (OpenID Connect Discovery), and exchanges authorization codes.

use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::text::sanitize;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{Request, StatusCode, Uri};
use parking_lot::Mutex;
use proxy_api::admin::codes;
use router::Reason;
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::budget::Charge;
use crate::policy::Denial;
use crate::policy::jwt::{Claims, Issuer};
use crate::policy::remote::{Caches, Endpoint, FetchError, Format, Remote};
use crate::resource::{Fault, Keys};
use crate::upstream::Pools;

const URL_BYTES_MAX: usize = 2048;

/// The caches of the metadata of all providers.
pub(in crate::policy) type MetadataCaches = Caches<Metadata>;

/// The fields of the provider's metadata that a login needs (OpenID Connect Discovery section 3).
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub(in crate::policy) struct Metadata {
    issuer: String,
    pub(super) authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    /// From OpenID Connect RP-Initiated Logout section 2.1.
    pub(super) end_session_endpoint: Option<String>,
    #[serde(default, rename = "token_endpoint_auth_methods_supported", deserialize_with = "client_authentication")]
    client_authentication: ClientAuthentication,
}

/// How the client secret is sent (RFC 6749 section 2.3.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ClientAuthentication {
    #[default]
    Basic,
    RequestBody,
}

fn client_authentication<'de, D: serde::Deserializer<'de>>(list: D) -> Result<ClientAuthentication, D::Error> {
    let methods = Option::<Vec<String>>::deserialize(list)?.unwrap_or_default();
    let supports = |method: &str| methods.iter().any(|one| one == method);
    if supports("client_secret_post") && !supports("client_secret_basic") {
        return Ok(ClientAuthentication::RequestBody);
    }
    Ok(ClientAuthentication::Basic)
}

/// The format of the metadata of one issuer.
#[derive(Clone, Debug)]
struct MetadataFormat {
    issuer: String,
}

impl Format for MetadataFormat {
    type Document = Metadata;
    const MEDIA_TYPES: &str = "application/json";

    fn parse(&self, bytes: &[u8]) -> Result<Metadata, String> {
        let metadata: Metadata = serde_json::from_slice(bytes)
            .map_err(|error| format!("the metadata is invalid: {}", sanitize(&error.to_string(), 100)))?;
        // OpenID Connect Discovery section 4.3.
        if metadata.issuer != self.issuer {
            let found = sanitize(&metadata.issuer, 200);
            return Err(format!("the metadata has the issuer {found:?}; set oidc.issuer to exactly that"));
        }

        let required = [&metadata.authorization_endpoint, &metadata.token_endpoint, &metadata.jwks_uri];
        for url in required.into_iter().chain(&metadata.end_session_endpoint) {
            HttpsUrl::parse(url)?;
        }
        Ok(metadata)
    }
}

struct HttpsUrl {
    /// In lower case.
    host: String,
    port: u16,
    /// The path and query.
    target: String,
}

impl HttpsUrl {
    fn parse(text: &str) -> Result<HttpsUrl, String> {
        let invalid = || format!("{:?} is not an HTTPS URL without a fragment", sanitize(text, 200));
        let uri: Uri = text.parse().map_err(|_| invalid())?;
        if uri.scheme_str() != Some("https") || text.len() > URL_BYTES_MAX || text.contains('#') {
            return Err(invalid());
        }
        Ok(HttpsUrl {
            host: uri.host().ok_or_else(invalid)?.to_ascii_lowercase(),
            port: uri.port_u16().unwrap_or(443),
            target: uri.path_and_query().map_or("/", |target| target.as_str()).to_owned(),
        })
    }

    fn authority(&self) -> String {
        if self.port == 443 { self.host.clone() } else { format!("{}:{}", self.host, self.port) }
    }
}

/// The endpoints that the proxy calls, for one version of the metadata.
struct BackChannel {
    metadata: Arc<Metadata>,
    token_endpoint: Endpoint,
    id_tokens: Issuer,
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
        let endpoint = Endpoint { pool, host: url.authority(), target: url.target };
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

    /// Exchanges a code for an ID token (RFC 6749 section 4.1.3), and returns the claims of that if it is valid.
    ///
    /// The provider's response counts for `charge`, and so for the client. It does not count for the policy's
    /// namespace: with a required policy, a client of any tenant could then use up the platform's share.
    pub(super) async fn exchange_code(
        &self,
        code: &str,
        redirect_uri: &str,
        verifier: &str,
        charge: &Charge,
    ) -> Result<Claims, Denial> {
        #[derive(Default, Deserialize)]
        struct TokenResponse {
            id_token: Option<String>,
            error: Option<String>,
        }

        let back_channel = self.back_channel(self.metadata().await?).map_err(failed)?;
        let parameters = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri),
            ("code_verifier", verifier),
        ];
        let request = self.token_request(&parameters, back_channel.metadata.client_authentication).map_err(failed)?;
        let response = back_channel.token_endpoint.send(request, charge).await;
        let (status, body) = response.map_err(|why| failed(format_args!("the token request failed: {why}")))?;

        let TokenResponse { id_token, error } = serde_json::from_slice(&body).unwrap_or_default();
        if error.as_deref() == Some("invalid_grant") {
            let why = "the provider rejected the authorization code, which may be used or expired";
            return Err(Denial::new(Reason::Oidc, StatusCode::UNAUTHORIZED, why));
        }
        let (StatusCode::OK, Some(id_token)) = (status, id_token) else {
            if error.as_deref() == Some("invalid_client") {
                return Err(failed("the provider returned invalid_client; check clientID and the key client-secret"));
            }
            let error = sanitize(&error.unwrap_or_default(), 64);
            return Err(failed(format_args!("the token endpoint returned {status} and no ID token: error={error:?}")));
        };
        let claims = back_channel.id_tokens.validate(&id_token).await;
        claims.map_err(|denial| failed(format_args!("failed to verify the ID token: {}", denial.why)))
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
        Ok(Endpoint { pool, host: url.authority(), target: url.target })
    }
}

/// Returns the response for a problem that the user cannot fix by logging in again.
pub(super) fn failed(why: impl fmt::Display) -> Denial {
    Denial::new(Reason::OidcError, StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}
