//! Policies: who may use a route, how often, and from which origins.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::is_default;
use crate::{Network, PoolName, SecretDigest, Template, UrlTemplate};

/// What a request must pass. Routes that name one policy share its counters.
///
/// The order is: `deny`, `limits`, the preflight of `cors`, then `allow`, `basic` and `external` as `satisfy` says.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PolicyBody {
    /// Clients that get 403, whatever else they show.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deny: Vec<Network>,
    /// Clients that are let in; all others get 403. An empty list lets nobody in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow: Option<Vec<Network>>,
    /// Users with passwords.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub basic: Option<BasicAuth>,
    /// A service that decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<ExternalAuth>,
    /// How many of `allow`, `basic` and `external` must agree.
    #[serde(default, skip_serializing_if = "is_default")]
    pub satisfy: Satisfy,
    /// Limits for each client address, counted by each proxy for itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<Limits>,
    /// Cross-origin requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cors: Option<Cors>,
}

/// How the access controls of a policy are combined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Satisfy {
    /// Each that is given.
    #[default]
    All,
    /// One of those that are given.
    Any,
}

/// The Basic scheme (RFC 7617). `Authorization` does not reach the backend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BasicAuth {
    /// The realm of the challenge.
    #[serde(default, skip_serializing_if = "is_default")]
    pub realm: String,
    /// The digest of an htpasswd file. A user whose hash is not bcrypt, apr1, md5-crypt, SHA or sha-crypt never passes.
    pub users: SecretDigest,
}

/// A request without body to a service, with the client's headers. 2xx lets the client in, 401 and 403 are passed on, and any other
/// status or any error is 500.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ExternalAuth {
    /// The service. Not given: whatever the request's own host routes `target` to, asked without leaving the proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<PoolName>,
    /// The Host that it is asked with; the request's own when not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The path and query that it is asked with.
    pub target: Template,
    /// The method that it is asked with.
    #[serde(default, skip_serializing_if = "is_default")]
    pub method: AuthMethod,
    /// More headers for it; they replace those of the client and of the proxy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub request_headers: Vec<(String, Template)>,
    /// Headers of its answer that go to the backend. What the client sent under these names never does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub response_headers: Vec<String>,
    /// Where a 401 leads instead, with 302.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signin: Option<UrlTemplate>,
    /// Its `Set-Cookie` reaches the client with every status, not only below 400.
    #[serde(default, skip_serializing_if = "is_default")]
    pub always_set_cookie: bool,
}

/// The method of a request to an authentication service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
#[allow(missing_docs, reason = "their names are those of the methods")]
pub enum AuthMethod {
    #[default]
    Get,
    Head,
    Post,
}

/// Limits for each client address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Limits {
    /// Rates that must all hold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rates: Vec<Rate>,
    /// The most requests under way, each until its answer is over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrent: Option<u32>,
    /// Clients without limits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exempt: Vec<Network>,
    /// The status for a request above a limit, 400 to 599.
    pub status: u16,
}

/// A rate of requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Rate {
    /// So many, at least 1.
    pub requests: u32,
    /// In so many seconds, at least 1.
    pub seconds: u32,
    /// How many pass at once beyond the first.
    pub burst: u32,
}

/// Cross-origin resource sharing (WHATWG Fetch, "CORS protocol"). The headers are on every answer, the proxy's own too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Cors {
    /// `*` alone, or origins in lower case: `null` and `scheme://host[:port]`, where a first label `*` is any one label.
    pub origins: Vec<String>,
    /// The value of `Access-Control-Allow-Methods`.
    pub methods: String,
    /// The value of `Access-Control-Allow-Headers`.
    pub headers: String,
    /// The value of `Access-Control-Expose-Headers`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expose: Option<String>,
    /// Whether `Access-Control-Allow-Credentials` is sent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub credentials: bool,
    /// The value of `Access-Control-Max-Age`, in seconds.
    pub max_age: u32,
}
