//! Recognizes the health checks of load balancers, which the proxy responds to itself.

use config::HostName;

/// Returns whether a request is for `/healthz` on an unclaimed host, as in ingress-nginx.
///
/// `matched_host` returns the host that the request matches. The catch-all host does not count, so that no tenant can
/// fail the health checks of a whole fleet.
pub fn is_health_check<'a>(path: &str, matched_host: impl FnOnce() -> Option<&'a HostName>) -> bool {
    path == "/healthz" && matched_host().is_none_or(|host| host.domain.is_any())
}
