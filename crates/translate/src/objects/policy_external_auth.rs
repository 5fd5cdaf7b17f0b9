//! Defines the `externalAuth` field of a RoutePolicy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// An external service that admits or denies requests. Set exactly one of url and backendRef.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PolicyExternalAuth {
    /// The HTTP or HTTPS URL of a service that is called as for the annotation auth-url. Its path and query may have
    /// variables.
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(length(min = 1, max = 4096))]
    pub url: String,
    /// With url, the method of the authentication request. Defaults to GET.
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(extend("enum" = ["GET", "HEAD", "POST"]))]
    pub method: String,
    /// With url, where clients are redirected when the service returns 401.
    #[serde(rename = "signinURL", skip_serializing_if = "is_default")]
    pub signin_url: String,
    /// The query parameter of signinURL that gets the original URL. Defaults to rd.
    #[serde(skip_serializing_if = "is_default")]
    pub signin_redirect_param: String,
    /// With url, passes the service's Set-Cookie to the client for every status, not only below 400.
    #[serde(skip_serializing_if = "is_default")]
    pub always_set_cookie: bool,
    /// A Service that is called as for the ExternalAuth filter of the Gateway API. It requires satisfy: All.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "PolicyAuthService")]
    pub backend_ref: Option<PolicyAuthService>,
    /// With backendRef, HTTP (the default) or GRPC, which is Envoy's ext_authz protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "PolicyAuthProtocol")]
    pub protocol: Option<PolicyAuthProtocol>,
    /// With backendRef and HTTP, a prefix for the path of the request.
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(length(max = 1024))]
    pub path: String,
    /// With backendRef, the client's headers that the service gets. HTTP always adds Authorization, and GRPC sends all
    /// headers if the list is empty.
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(length(max = 64))]
    pub allowed_headers: Vec<String>,
    /// With backendRef, sends the request body to the service.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "PolicyForwardBody")]
    pub forward_body: Option<PolicyForwardBody>,
    /// The headers that are copied from the service's response to the backend request. Clients cannot set them.
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(length(max = 64))]
    pub response_headers: Vec<String>,
    /// How long the proxy waits for the service before it returns 500. Defaults to 30000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32", range(min = 1, max = 60_000))]
    pub timeout_milliseconds: Option<u32>,
}

/// A port of a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyAuthService {
    /// The name of the Service.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// Defaults to the namespace of the policy. Another namespace needs a ReferenceGrant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", length(min = 1, max = 63))]
    pub namespace: Option<String>,
    /// The port of the Service.
    #[schemars(range(min = 1))]
    pub port: u16,
}

/// The protocol of an authorization service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
#[allow(missing_docs, reason = "described in `PolicyExternalAuth::protocol`")]
pub enum PolicyAuthProtocol {
    Http,
    Grpc,
}

/// How much of the request body an authorization service gets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyForwardBody {
    /// A larger body gets 413, unless allowPartial is set.
    #[schemars(range(min = 1, max = 1_048_576))]
    pub max_bytes: u32,
    /// Sends only the first maxBytes of a larger body, and no body of a gRPC call. The rest is not inspected, so a
    /// client can hide an attack behind padding.
    #[serde(default, skip_serializing_if = "is_default")]
    pub allow_partial: bool,
}
