//! Restricts requests by the listener they arrive on; these listeners are unauthenticated.

use std::net::IpAddr;

use http::uri::Authority;
use http::{Method, header};

use super::restrict::traffic::Viewer;
use crate::traffic::Account;

/// What the clients of a listener may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Everything. Only its owner can open the Unix socket.
    Owner,
    /// Everything, for local and port-forwarded clients, but not for third-party web pages in their browser.
    Loopback,
    /// Read the status, for every user of the machine that runs `scalwsctl up`.
    SharedLoopback,
    /// Read the status.
    Network,
    /// Read health and metrics.
    Probes,
}

impl Access {
    /// Returns what the clients may see of the traffic views.
    pub(super) fn viewer(self) -> Viewer {
        match self {
            Access::Owner | Access::Loopback => Viewer { account: Account::Administrators, sees_private: true },
            Access::SharedLoopback | Access::Network | Access::Probes => {
                Viewer { account: Account::Anonymous, sees_private: false }
            }
        }
    }

    /// Returns why a request is denied. Not applied to health and metrics.
    pub(super) fn denial(self, head: &http::request::Parts) -> Option<&'static str> {
        let reads = head.method == Method::GET;
        // A host's configuration and history reveal its access rules, and listing the owners takes time from translation.
        let is_private = ["/debug/", "/v1/owners", "/v1/history", "/v1/failing-objects", super::HOSTS]
            .iter()
            .any(|below| head.uri.path().starts_with(below));
        match self {
            // Prevents DNS rebinding.
            Access::Loopback | Access::SharedLoopback if !is_for_loopback(head) => {
                Some("the Host header must be localhost or a loopback address")
            }
            // Browsers send `Origin` with every method except GET and HEAD (Fetch Standard, "Origin header").
            Access::Loopback if !reads && head.headers.contains_key(header::ORIGIN) => {
                Some("requests with an Origin header must use GET")
            }
            Access::Network | Access::SharedLoopback if !reads || is_private => {
                Some("this listener only serves read-only status; use the Unix socket, or loopback in a pod")
            }
            Access::Probes => Some("this listener only serves GET /healthz, /readyz and /metrics"),
            Access::Owner | Access::Loopback | Access::SharedLoopback | Access::Network => None,
        }
    }
}

fn is_for_loopback(head: &http::request::Parts) -> bool {
    let authority = head.headers.get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    authority.is_some_and(|authority| {
        let host = authority.host().trim_matches(['[', ']']);
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_listener_allows_only_its_own_requests() {
        for (access, method, path, host, origin, allowed) in [
            (Access::Loopback, "POST", "/v1/confirm", "localhost:9446", false, true),
            (Access::Loopback, "GET", "/v1/status", "[::1]:1", true, true),
            (Access::Loopback, "POST", "/v1/confirm", "127.0.0.1:9446", true, false),
            (Access::Loopback, "GET", "/v1/status", "localhost.example.com", false, false),
            (Access::Network, "GET", "/v1/status", "status.example.com", false, true),
            (Access::Network, "POST", "/v1/confirm", "localhost", false, false),
            (Access::Network, "GET", "/debug/objects", "localhost", false, false),
            (Access::SharedLoopback, "GET", "/v1/overview", "localhost", false, true),
            (Access::SharedLoopback, "GET", "/v1/overview", "example.com", false, false),
            (Access::SharedLoopback, "POST", "/v1/confirm", "localhost", false, false),
            (Access::Loopback, "GET", "/v1/hosts/a.example", "localhost", false, true),
            (Access::SharedLoopback, "GET", "/v1/hosts/a.example", "localhost", false, false),
            (Access::Network, "GET", "/v1/hosts/a.example", "localhost", false, false),
            (Access::Network, "GET", "/v1/owners", "localhost", false, false),
            (Access::Network, "GET", "/v1/history", "localhost", false, false),
            (Access::Probes, "GET", "/v1/status", "localhost", false, false),
            (Access::Network, "GET", "/v1/failures", "localhost", false, true),
            (Access::Network, "GET", "/v1/failing-objects", "localhost", false, false),
            (Access::Network, "POST", "/v1/watch", "localhost", false, false),
            (Access::SharedLoopback, "POST", "/v1/watch", "localhost", false, false),
            (Access::Loopback, "POST", "/v1/watch", "localhost", true, false),
            (Access::Probes, "GET", "/v1/failures", "localhost", false, false),
        ] {
            let mut request = http::Request::builder().method(method).uri(path).header("host", host);
            if origin {
                request = request.header("origin", "https://example.com");
            }
            let (head, ()) = request.body(()).unwrap().into_parts();
            assert_eq!(access.denial(&head).is_none(), allowed, "{access:?}: {head:?}");
        }
    }
}
