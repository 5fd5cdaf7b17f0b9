//! Recognizes the health checks of load balancers, which the proxy responds to itself.

use std::net::Ipv4Addr;

use crate::MatchedHost;

/// Returns whether a request is for `/healthz` on an unclaimed host, as in ingress-nginx.
///
/// The catch-all host of Ingresses does not count, so that no Ingress can fail the health checks of a whole fleet.
/// `has_gateway_route` says whether the catch-all host is a Gateway listener with a route for the request. Such a route
/// applies only if `name`, the request's host, is a DNS name, because load balancers probe by IP address. A request
/// without `Host` has the name `_`.
pub fn is_health_check<'t, F, H>(
    name: &str,
    path: &str,
    host: Option<&MatchedHost<'t, F, H>>,
    has_gateway_route: impl FnOnce(&MatchedHost<'t, F, H>) -> bool,
) -> bool {
    let is_address = || name == "_" || name.starts_with('[') || name.parse::<Ipv4Addr>().is_ok();
    path == "/healthz" && host.is_none_or(|host| host.is_catch_all() && (is_address() || !has_gateway_route(host)))
}
