//! What a route does with the requests that it gets.

use config::{Action, HeaderChanges, RouteAction, ToHttps};

use super::Work;
use crate::annotations::Rewrite;
use crate::claims::PathKind;
use crate::host::HostState;
use crate::parse::Route;
use crate::policy;

impl Work<'_> {
    pub(super) fn route(&mut self, route: &Route, host: &HostState) -> RouteAction {
        let routing = &self.parsed.annotations.routing;
        // As in ingress-nginx, a default backend gets requests as they are.
        let is_path = route.kind != PathKind::Default;
        let rewrite = routing.rewrite(route.written()).filter(|_| is_path);
        let action = match (routing.redirect.as_ref().filter(|_| is_path), rewrite) {
            (Some((status, url)), _) => Action::RedirectTo { status: *status, url: url.clone() },
            (None, Some(Rewrite::Redirect(url))) => Action::RedirectTo { status: 302, url: url.clone() },
            // What cannot be forwarded keeps its claim: a request must never fall through to a wider path.
            (None, _) => self.forward(route, rewrite).map_or(Action::Respond(503), Action::Forward),
        };
        RouteAction { action, ..self.guard(route, host) }
    }

    /// What holds for a route whatever it does. The action is 503.
    pub(super) fn guard(&mut self, route: &Route, host: &HostState) -> RouteAction {
        let mut guard = RouteAction::of(Action::Respond(503));
        let Some(rules) = self.rules else { return guard };
        let routing = &self.parsed.annotations.routing;
        let below = |paths: &[String]| paths.iter().any(|path| lies_below(route, path));
        let redirect = routing.force_ssl_redirect || (routing.ssl_redirect && host.tls.is_some());
        guard.to_https = (redirect && !below(&rules.settings.no_redirect_paths)).then_some(ToHttps {
            status: rules.settings.redirect_code,
            port: rules.https_port,
            trim_slash: !routing.preserve_trailing_slash,
        });
        let exempt = below(&rules.settings.no_auth_paths);
        for policy in policy::of_route(rules, &self.parsed.annotations.access, self.referents, exempt) {
            self.held.extend(&policy.held);
            guard.policies.push(policy.name.clone());
        }
        guard.response_headers = changes(&self.referents.response_headers);
        guard.recording = routing.recording.clone();
        guard
    }
}

/// Whether all that a route matches, and forwards, is at or below a path. An expression may match or be rewritten to anything.
fn lies_below(route: &Route, path: &str) -> bool {
    if path == "/" {
        return true;
    }
    let (own, above) = (config::compared(&route.path), config::compared(path.trim_end_matches('/')));
    let rest = own.strip_prefix(&*above).filter(|_| route.expression.is_none() && !above.is_empty());
    rest.is_some_and(|rest| rest.starts_with('/') || rest.is_empty())
}

/// An empty value removes the header, as in nginx.
fn changes(headers: &[(String, String)]) -> HeaderChanges {
    let (empty, set): (Vec<_>, _) = headers.iter().cloned().partition(|(_, value)| value.is_empty());
    HeaderChanges { remove: empty.into_iter().map(|(name, _)| name).collect(), set, add: Vec::new() }
}
