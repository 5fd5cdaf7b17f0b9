//! Defines the reason codes of the responses that the proxy generates. The access log, the metrics and
//! `scalwsctl explain` share them, and docs/reference/reason-codes.md has the fix for each.

macro_rules! reasons {
    ($($(#[$meaning:meta])* $name:ident = $code:literal,)*) => {
        /// Why the proxy responds in place of a backend. The codes are stable.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $($(#[$meaning])* $name,)*
        }

        impl Reason {
            /// The variants.
            pub const ALL: [Reason; Reason::CODES.len()] = [$(Reason::$name),*];
            /// The codes, in variant order.
            pub const CODES: [&str; [$($code),*].len()] = [$($code),*];
        }
    };
}

reasons! {
    /// The request is malformed or ambiguous, or its rewrite is invalid.
    BadRequest = "bad_request",
    /// The connection cannot serve the host.
    Misdirected = "misdirected",
    /// The request body exceeds a limit.
    BodyTooLarge = "body_too_large",
    /// The client sent its body too slowly.
    ClientTimeout = "client_timeout",
    /// No object has the host.
    NoHost = "no_host",
    /// No route of the host matches.
    NoRoute = "no_route",
    /// The route requires TLS.
    TlsOnly = "tls_only",
    /// The client certificate is missing or not accepted.
    ClientCertificate = "client_certificate",
    /// An IP allow list or deny list.
    Address = "address",
    /// A rate limit.
    Rate = "rate",
    /// The concurrent request limit.
    Concurrent = "concurrent",
    /// Missing or invalid Basic credentials.
    Basic = "basic",
    /// The authentication service denied the request.
    External = "external",
    /// A missing or invalid bearer token.
    Jwt = "jwt",
    /// The request has no valid session, or is a step of an OpenID Connect login or logout.
    Oidc = "oidc",
    /// A rule of a policy responded, with any status.
    Rule = "rule",
    /// Matching regexes took too many steps.
    RegexBudget = "regex_budget",
    /// The route redirects.
    Redirect = "redirect",
    /// A CORS preflight.
    Preflight = "preflight",
    /// An ACME challenge.
    AcmeChallenge = "acme_challenge",
    /// The health check of a load balancer.
    HealthCheck = "health_check",
    /// The route has no usable backend.
    NoBackend = "no_backend",
    /// The backend has no ready endpoint.
    NoEndpoints = "no_endpoints",
    /// No connection to an endpoint could be opened.
    UpstreamConnect = "upstream_connect",
    /// The endpoint did not respond in time.
    UpstreamTimeout = "upstream_timeout",
    /// The endpoint closed the connection or sent an invalid response.
    UpstreamError = "upstream_error",
    /// An error page replaced the response of the backend.
    ErrorPage = "error_page",
    /// The authentication service failed or returned an unexpected status.
    ExternalError = "external_error",
    /// The keys for bearer tokens are unavailable.
    JwtError = "jwt_error",
    /// The OpenID provider is unavailable or returned an invalid response.
    OidcError = "oidc_error",
    /// Subrequests lead back to the proxy.
    Loop = "loop",
    /// A request for authentication or keys has reached a route that may not answer it.
    SharedHost = "shared_host",
    /// The host, the route or one of its policies is refused or could not be loaded.
    NotLive = "not_live",
    /// The password was not verified in time.
    BasicBusy = "basic_busy",
    /// The proxy lacks memory, file descriptors or buffer space.
    Overloaded = "overloaded",
}

impl Reason {
    /// Returns the code.
    pub fn code(self) -> &'static str {
        Reason::CODES[self as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_explains_every_code() {
        let page = include_str!("../../../../docs/reference/reason-codes.md");
        for code in Reason::CODES {
            assert!(page.contains(&format!("\n| `{code}` | ")), "{code} has no row");
        }
    }
}
