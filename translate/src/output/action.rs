//! What a route does with the requests that it gets.

use config::{Action, ForwardAction, Kind, ResourceId, RouteAction, Share, ToHttps};

use super::Work;
use crate::host::HostState;
use crate::parse::Route;
use crate::world::FleetSettings;

/// Ingress paths below this are never redirected: who checks an ACME challenge need not trust the old certificate.
const ACME: &str = "/.well-known/acme-challenge";

impl Work<'_> {
    pub(super) fn route(&mut self, route: &Route, host: &HostState, settings: &FleetSettings) -> RouteAction {
        let policy = &self.parsed.annotations.routing;
        let redirect = policy.force_ssl_redirect || (policy.ssl_redirect && host.tls.is_some());
        let to_https = (redirect && !config::compared(&route.path).starts_with(ACME)).then_some(ToHttps {
            status: 308,
            port: settings.https_port,
            trim_slash: false,
        });
        let action = match self.backend(route) {
            Ok(pool) => {
                self.resources.insert(ResourceId { kind: Kind::Pool, name: pool.to_name() });
                self.pools.insert(pool.clone());
                Action::Forward(ForwardAction::to(vec![Share::Pool { name: pool, weight: 1 }]))
            }
            Err(finding) => {
                self.lost = true;
                self.say(finding);
                // What cannot be forwarded keeps its claim: a request must never fall through to a wider path.
                Action::Respond(503)
            }
        };
        RouteAction { to_https, ..RouteAction::of(action) }
    }
}
