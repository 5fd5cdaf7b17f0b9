//! Selects the route of a request, after the checks that concern its host and its connection.

use std::net::Ipv4Addr;

use config::{HostBody, HostOptions, HostTls, MatchBudget, OIDC_PATH_PREFIX};
use http::HeaderMap;

use super::EarlyResponse;
use crate::{Access, Found, Fragment, MatchError, MatchedHost, cors};

/// What [`find_route`] needs to know about the payload of a host.
pub trait HostSettings {
    /// Returns the options, or `None` if the host is not live.
    fn options(&self) -> Option<HostOptions>;
    /// Returns whether the host terminates TLS and serves HTTP.
    fn serves_https(&self) -> bool;
}

/// `None` is a host that is not live.
impl HostSettings for Option<HostBody> {
    fn options(&self) -> Option<HostOptions> {
        self.as_ref().map(|body| body.options)
    }

    fn serves_https(&self) -> bool {
        matches!(self, Some(HostBody { tls: Some(HostTls::Terminate { .. }), .. }))
    }
}

impl<F, H: HostSettings> MatchedHost<'_, F, H> {
    /// Returns the options of the host, or the defaults if it is not live.
    pub fn options(&self) -> HostOptions {
        self.host().and_then(|host| host.options()).unwrap_or_default()
    }
}

/// The steps of [`find_route`] that need state.
pub trait Environment<F, H> {
    /// A response instead of a route.
    type Response: From<EarlyResponse>;

    /// Responds if the request is for the token of an open ACME challenge. Called only without TLS.
    ///
    /// # Errors
    /// The error is the response.
    fn acme_challenge(&mut self) -> Result<(), Self::Response>;

    /// Checks the client certificate of the connection. Called only for a host that serves HTTPS.
    ///
    /// # Errors
    /// The error is the response.
    fn client_certificate(&mut self, host: &MatchedHost<'_, F, H>) -> Result<(), Self::Response>;

    /// Returns [`super::RouteChecks::access`] for a match of a fragment, or `None` if the fragment is not live.
    fn access(&self, fragment: &Fragment<F>, claim: usize) -> Option<Access>;
}

/// A request with a valid head, and the hosts that it names.
pub struct IncomingRequest<'a, 't, F, H> {
    /// The method.
    pub method: &'a str,
    /// The host name in lower case, without port. A request without `Host` has the name `_`.
    pub name: &'a str,
    /// The path as it was sent.
    pub path: &'a str,
    /// The query, without its `?`.
    pub query: Option<&'a str>,
    /// The headers.
    pub headers: &'a HeaderMap,
    /// Whether the connection has TLS.
    pub tls: bool,
    /// Whether the handshake had a server name.
    pub has_sni: bool,
    /// The host that serves `name`.
    pub host: Option<&'t MatchedHost<'t, F, H>>,
    /// The host that serves the server name of a TLS connection.
    pub sni_host: Option<&'t MatchedHost<'t, F, H>>,
    /// What the request has left for regexes.
    pub budget: &'a MatchBudget,
}

/// The result of [`find_route`].
pub struct MatchedRoute<'t, F, H> {
    /// The host of the route.
    pub host: &'t MatchedHost<'t, F, H>,
    /// The match. If its route is not live, the request gets [`EarlyResponse::RouteNotLive`].
    pub found: Found<'t, F>,
    /// The normalized path.
    pub path: String,
}

/// Returns the route of a request.
///
/// # Errors
/// The error is the response.
pub fn find_route<'t, F, H: HostSettings, E: Environment<F, H>>(
    request: &IncomingRequest<'_, 't, F, H>,
    environment: &mut E,
) -> Result<MatchedRoute<'t, F, H>, E::Response> {
    // Django and Flask convert the method to upper case, so `delete` would evade a match, a rule or an authorization
    // service for `DELETE`. nginx rejects such methods too.
    if request.method.bytes().any(|byte| byte.is_ascii_lowercase()) {
        return Err(EarlyResponse::LowercaseMethod.into());
    }

    // The proxy answers these itself, so they need neither a live host nor a route.
    if request.is_health_check() {
        return Err(EarlyResponse::HealthCheck.into());
    }
    if !request.tls {
        environment.acme_challenge()?;
    }

    if request.is_misdirected() {
        return Err(EarlyResponse::OtherListener.into());
    }
    let path = crate::normalize(request.path).map_err(EarlyResponse::from)?.into_owned();
    let host = request.host.ok_or(EarlyResponse::NoHost)?;
    check_host(request, host, environment)?;
    if path.starts_with(OIDC_PATH_PREFIX) {
        return Err(EarlyResponse::LoginPath.into());
    }

    match match_route(request, host, &path, environment) {
        Ok(Some(found)) => Ok(MatchedRoute { host, found, path }),
        Ok(None) => Err(EarlyResponse::NoRoute.into()),
        Err(MatchError::Ambiguous) => Err(EarlyResponse::AmbiguousRoute.into()),
        Err(MatchError::OverBudget(error)) => Err(EarlyResponse::OverBudget(error).into()),
    }
}

/// Fails unless the host is live and may be used on this connection.
fn check_host<F, H: HostSettings, E: Environment<F, H>>(
    request: &IncomingRequest<'_, '_, F, H>,
    host: &MatchedHost<'_, F, H>,
    environment: &mut E,
) -> Result<(), E::Response> {
    let settings = host.host();
    if settings.is_some_and(|settings| settings.serves_https()) {
        return environment.client_certificate(host);
    }
    if request.tls {
        // This host rejects handshakes or forwards streams, so the connection used another server name.
        return Err(EarlyResponse::NoHttps.into());
    }
    if settings.and_then(|settings| settings.options()).is_none() {
        return Err(EarlyResponse::HostNotLive.into());
    }
    Ok(())
}

/// Returns the match for a request with this normalized `path`.
fn match_route<'t, F, H: HostSettings>(
    request: &IncomingRequest<'_, 't, F, H>,
    host: &'t MatchedHost<'t, F, H>,
    path: &str,
    environment: &impl Environment<F, H>,
) -> Result<Option<Found<'t, F>>, MatchError> {
    let access = |fragment: &Fragment<F>, claim| environment.access(fragment, claim);
    let route = |method| host.route_by_access(method, path, request.headers, request.query, request.budget, access);
    let found = route(request.method)?;

    // A preflight belongs to the route of the request that it announces, unless a route matches OPTIONS explicitly.
    if let Some(announced) = cors::requested_method(request.method, request.headers)
        && let Ok(announced) = announced.to_str()
        && !found.as_ref().is_some_and(Found::matches_on_method)
        && let Ok(Some(other)) = route(announced)
        && other.built
        && access(other.fragment, other.claim).is_some_and(|access| access.answers_preflights)
    {
        return Ok(Some(other));
    }
    Ok(found)
}

impl<F, H: HostSettings> IncomingRequest<'_, '_, F, H> {
    /// Returns whether the request is for `/healthz` on an unclaimed host, as in ingress-nginx.
    ///
    /// The catch-all host does not count as claimed, so that no Ingress can fail the health checks of a whole fleet.
    fn is_health_check(&self) -> bool {
        if self.path != "/healthz" {
            return false;
        }
        let Some(host) = self.host else { return true };
        if !host.is_catch_all() {
            return false;
        }

        // Load balancers probe by IP address.
        let is_address = self.name == "_" || self.name.starts_with('[') || self.name.parse::<Ipv4Addr>().is_ok();
        if is_address || !host.options().routes_health_checks {
            return true;
        }
        matches!(host.route(self.method, self.path, self.headers, self.query, self.budget), Ok(None))
    }

    /// Returns whether `Host` and the server name select different hosts although one of them forbids that.
    fn is_misdirected(&self) -> bool {
        let Some(host) = self.host else { return false };
        if !self.tls || self.sni_host.is_some_and(|sni_host| sni_host.name() == host.name()) {
            return false;
        }
        // A client without a server name has not chosen the catch-all host.
        let is_sni_strict = self.has_sni && self.sni_host.is_some_and(|sni_host| sni_host.options().strict_sni);
        host.options().strict_sni || is_sni_strict
    }
}
