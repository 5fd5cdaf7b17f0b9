//! Defines the `oidc` field of a RoutePolicy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::policy_jwt::{PolicyClaimHeader, PolicyRequiredClaim};

/// An OpenID Connect login.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyOidc {
    /// The HTTPS URL of the provider, exactly as in the issuer field of its /.well-known/openid-configuration.
    #[schemars(length(min = 1, max = 1024))]
    pub issuer: String,
    /// The ID under which the application is registered with the provider.
    #[serde(rename = "clientID")]
    #[schemars(length(min = 1, max = 512))]
    pub client_id: String,
    /// A Secret in the namespace of the policy, with the keys client-secret and cookie-key (at least 32 random bytes).
    /// If it has ca.crt, the provider is verified with that instead of the system CAs.
    #[schemars(length(min = 1, max = 253))]
    pub client_secret_name: String,
    /// The scopes to request besides openid, such as email and groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub scopes: Vec<String>,
    /// How long a session lasts after the login, in seconds. Defaults to 28800, which is 8 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32", range(min = 1, max = 2_592_000))]
    pub session_lifetime_seconds: Option<u32>,
    /// The claims of the ID token that are passed to the backend as headers. Clients cannot set these headers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub claims_to_headers: Vec<PolicyClaimHeader>,
    /// A user gets 403 unless the ID token had all of these claims.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub required_claims: Vec<PolicyRequiredClaim>,
}
