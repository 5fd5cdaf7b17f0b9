//! Defines the rules of a policy, which respond to a request instead of its route.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::is_default;
use crate::{Network, UrlTemplate};

/// A fixed response or redirect for the requests that meet all conditions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Rule {
    /// The conditions. An empty list matches every request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub when: Vec<RuleCondition>,
    /// The status, 200 to 599.
    pub status: u16,
    /// The `Location` of a redirect. The status must then be 301, 302, 303, 307 or 308.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<UrlTemplate>,
    /// The body. Defaults to the reason phrase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
    /// The `Content-Type` of `body`. Defaults to `text/plain`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
}

/// One condition of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RuleCondition {
    /// What is compared.
    pub test: RuleTest,
    /// Inverts the result.
    #[serde(default, skip_serializing_if = "is_default")]
    pub not: bool,
}

/// A part of the request, and the values of which one must match it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum RuleTest {
    /// The normalized path, before any rewrite.
    Path(Vec<TextMatch>),
    /// The method.
    Method(Vec<String>),
    /// The host, in lower case and without port.
    Host(Vec<TextMatch>),
    /// Each value of the header with this lowercase name. An absent header is empty.
    Header(String, Vec<TextMatch>),
    /// The client address.
    Client(Vec<Network>),
    /// The client used HTTPS, possibly to a trusted proxy.
    Https,
}

/// How a rule compares text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum TextMatch {
    /// Equal, byte for byte.
    Exact(String),
    /// Starts with these bytes.
    Prefix(String),
    /// Contains a match of this regex.
    Regex(String),
}
