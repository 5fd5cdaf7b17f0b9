//! Defines the `jwt` field of a RoutePolicy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// JSON Web Token validation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyJwt {
    /// The required value of the iss claim.
    #[schemars(length(min = 1))]
    pub issuer: String,
    /// The aud claim must contain one of these. Required unless skipAudienceCheck is set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 16))]
    pub audiences: Vec<String>,
    /// Accepts every token of this issuer, even one that was issued for another service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_audience_check: bool,
    /// The public keys, as a JSON Web Key Set (RFC 7517). Set exactly one field.
    pub jwks: PolicyJwks,
    /// The claims that are passed to the backend as headers. Clients cannot set these headers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub claims_to_headers: Vec<PolicyClaimHeader>,
    /// Further issuers whose tokens are accepted. The iss claim of a token selects one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 7))]
    pub additional_issuers: Vec<PolicyJwtIssuer>,
    /// A valid token gets 403 unless it has all of these claims.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub required_claims: Vec<PolicyRequiredClaim>,
    /// A cookie that may carry the token instead of the header. If a request has both, both must be valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", length(min = 1, max = 256))]
    pub cookie_name: Option<String>,
}

impl PolicyJwt {
    /// Returns all issuers, each with the path of its field.
    pub(crate) fn issuers(&self) -> impl Iterator<Item = (String, PolicyJwtIssuer)> {
        let first = PolicyJwtIssuer {
            issuer: self.issuer.clone(),
            audiences: self.audiences.clone(),
            skip_audience_check: self.skip_audience_check,
            jwks: self.jwks.clone(),
        };
        let others = self.additional_issuers.iter().cloned().enumerate();
        let others = others.map(|(at, issuer)| (format!("spec.jwt.additionalIssuers[{at}]"), issuer));
        std::iter::once(("spec.jwt".to_owned(), first)).chain(others)
    }
}

/// An issuer of tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyJwtIssuer {
    /// The value of the iss claim.
    #[schemars(length(min = 1))]
    pub issuer: String,
    /// The aud claim must contain one of these. Required unless skipAudienceCheck is set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 16))]
    pub audiences: Vec<String>,
    /// Accepts every token of this issuer, even one that was issued for another service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_audience_check: bool,
    /// The public keys, as a JSON Web Key Set (RFC 7517). Set exactly one field.
    pub jwks: PolicyJwks,
}

/// A claim that a token must have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyRequiredClaim {
    /// The name of the claim. Dots separate the names of nested objects, as in realm_access.roles.
    pub claim: String,
    /// The claim must be one of these, or be a list that contains one. The claims scope and scp are split at spaces.
    #[schemars(length(min = 1, max = 64))]
    pub values: Vec<String>,
}

/// The source of a JSON Web Key Set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PolicyJwks {
    /// The URL from which each proxy fetches the keys, without variables.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub url: String,
    /// A ConfigMap in the namespace of the policy, with the key jwks.json.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub config_map_name: String,
    /// A Secret in the namespace of the policy, with the key jwks.json.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub secret_name: String,
}

/// A claim and the header that carries it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyClaimHeader {
    /// The name of the claim. Dots separate the names of nested objects, as in realm_access.roles.
    pub claim: String,
    /// The name of the header.
    pub header: String,
}
