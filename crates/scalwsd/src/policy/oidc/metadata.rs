//! Parses the metadata of an OpenID provider (OpenID Connect Discovery).

use config::text::sanitize;
use http::Uri;
use serde::Deserialize;

use crate::policy::remote::{Caches, Format};

const URL_BYTES_MAX: usize = 2048;

/// The caches of the metadata of all providers.
pub(in crate::policy) type MetadataCaches = Caches<Metadata>;

/// The fields of the provider's metadata that a login needs (OpenID Connect Discovery section 3).
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub(in crate::policy) struct Metadata {
    issuer: String,
    pub(super) authorization_endpoint: String,
    pub(super) token_endpoint: String,
    pub(super) jwks_uri: String,
    /// Checked only when it is needed, which it is not for most logins.
    pub(super) userinfo_endpoint: Option<String>,
    /// From OpenID Connect RP-Initiated Logout section 2.1.
    pub(super) end_session_endpoint: Option<String>,
    #[serde(default, rename = "token_endpoint_auth_methods_supported", deserialize_with = "client_authentication")]
    pub(super) client_authentication: ClientAuthentication,
}

/// How the client secret is sent (RFC 6749 section 2.3.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ClientAuthentication {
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
pub(super) struct MetadataFormat {
    pub(super) issuer: String,
}

impl Format for MetadataFormat {
    type Document = Metadata;
    const MEDIA_TYPES: &str = "application/json";

    fn parse(&self, bytes: &[u8]) -> Result<Metadata, String> {
        let metadata: Metadata = serde_json::from_slice(bytes)
            .map_err(|error| format!("the metadata is invalid: {:?}", sanitize(&error.to_string(), 100)))?;
        // OpenID Connect Discovery section 4.3.
        if metadata.issuer != self.issuer {
            let found = sanitize(&metadata.issuer, 200);
            // The issuers `common` and `organizations` of Microsoft Entra stand for many.
            let fix = if found.contains("{tenantid}") { "that, with the ID of one tenant" } else { "exactly that" };
            return Err(format!("the metadata has the issuer {found:?}; set oidc.issuer to {fix}"));
        }

        let required = [&metadata.authorization_endpoint, &metadata.token_endpoint, &metadata.jwks_uri];
        for url in required.into_iter().chain(&metadata.end_session_endpoint) {
            HttpsUrl::parse(url)?;
        }
        Ok(metadata)
    }
}

pub(super) struct HttpsUrl {
    /// In lower case.
    pub(super) host: String,
    pub(super) port: u16,
    /// The path and query.
    pub(super) target: String,
}

impl HttpsUrl {
    pub(super) fn parse(text: &str) -> Result<HttpsUrl, String> {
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

    pub(super) fn authority(&self) -> String {
        if self.port == 443 { self.host.clone() } else { format!("{}:{}", self.host, self.port) }
    }
}
