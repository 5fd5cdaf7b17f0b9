//! The action of a route forwards, redirects or returns 503, after applying its policies.

use config::{Action, HeaderChanges, RouteAction, ToHttps};

use super::Builder;
use super::host::ServedHost;
use crate::grammar::variables::Rewrite;
use crate::ingress::hosts::HostState;
use crate::ingress::parse::Route;
use crate::ingress::path_claims::PathKind;
use crate::ingress::resolve::ResolvedAnnotations;
use crate::model::{Finding, Reason};
use crate::objects::json_len;
use crate::references::policy_chain::auth_exemption;

/// The size limit of all actions of an Ingress. Annotations are copied into every route, so a small object could
/// otherwise produce a huge configuration.
const ACTION_BYTES_MAX: usize = 8 << 20;

/// The number of routes that are not counted, which saves serializing typical Ingresses twice.
const UNMEASURED: usize = 64;

/// The routes and action bytes of an Ingress so far.
#[derive(Default)]
pub(super) struct Totals {
    routes: usize,
    bytes: usize,
}

impl Builder<'_> {
    /// Builds the action of a route. Only a route that `wins` its path can have a canary.
    pub(super) fn route(&mut self, site: ServedHost<'_>, route: &Route, wins: bool) -> RouteAction {
        if self.totals.bytes > ACTION_BYTES_MAX {
            self.partial = true;
            let message = "the generated route configuration exceeds 8 MiB, so the last paths return 503; split the \
                           Ingress";
            self.report(Finding::warning(Reason::TooLarge, "spec.rules", message));
            return RouteAction::of(Action::Respond(503));
        }
        let mut action = RouteAction { action: self.action(site, route, wins), ..self.base_action(route, site.host) };
        let is_shared = self.rules.is_some_and(|rules| rules.shares_host(&site.key.domain));
        action.shared_host = is_shared || route.kind == PathKind::Default;
        self.parsed.annotations.upstream.own_settings.apply(self.resolved.forwarding(), &mut action);
        self.totals.routes += 1;
        if self.totals.routes > UNMEASURED {
            self.totals.bytes += json_len(&action);
        }
        action
    }

    fn action(&mut self, site: ServedHost<'_>, route: &Route, wins: bool) -> Action {
        let routing = &self.parsed.annotations.routing;
        // A default backend is never rewritten, and does not redirect on the catch-all host.
        let is_path = route.kind != PathKind::Default;
        let rewrite = if is_path { routing.rewrite(route.written()) } else { None };
        let redirect = if is_path || !site.name.is_any() { routing.redirect.as_ref() } else { None };
        match (redirect, rewrite) {
            (Some((status, url)), _) => Action::RedirectTo { status: *status, url: url.clone() },
            (None, Some(Rewrite::Redirect(url))) => Action::RedirectTo { status: 302, url: url.clone() },
            // A route without a backend keeps its claim, so that requests never fall through to a wider path.
            (None, _) => {
                self.forward(route, rewrite, wins.then_some(site)).map_or(Action::Respond(503), Action::Forward)
            }
        }
    }

    /// Returns a 503 action with the HTTPS redirect, policies and response headers of a route.
    pub(super) fn base_action(&mut self, route: &Route, host: &HostState) -> RouteAction {
        let mut base = RouteAction::of(Action::Respond(503));
        let Some(rules) = self.rules else { return base };
        let routing = &self.parsed.annotations.routing;
        let below = |paths: &[String]| paths.iter().any(|path| lies_below(route, host, path));
        let redirect = routing.force_ssl_redirect || (routing.ssl_redirect && host.tls.is_some());
        base.to_https = (redirect && !below(&rules.settings.ingress.no_redirect_paths)).then_some(ToHttps {
            status: rules.settings.ingress.redirect_status_code,
            port: rules.https_port,
            trim_slash: !routing.preserve_trailing_slash,
        });
        self.set_policies(&mut base, self.resolved, route, host);
        base.response_headers = changes(&self.resolved.response_headers);
        base.recording = routing.recording.clone();
        base
    }

    /// Gives `action` the policies of the fleet and of `resolved`, in place of any that it has.
    pub(super) fn set_policies(
        &mut self,
        action: &mut RouteAction,
        resolved: &ResolvedAnnotations,
        route: &Route,
        host: &HostState,
    ) {
        let Some(rules) = self.rules else { return };
        let exemption = auth_exemption(&rules.settings.no_auth_paths, |path| lies_below(route, host, path));
        let of_fleet = self.parsed.annotations.access.fleet_chain(&rules.policies);
        resolved.chain(of_fleet, exemption).apply(action, &mut self.shared);
    }
}

/// Returns whether a route stays at or below `path`. A regular expression may match or be rewritten to anything.
fn lies_below(route: &Route, host: &HostState, path: &str) -> bool {
    if path == "/" {
        return true;
    }
    let own = config::compared(&route.path);
    let above = config::compared(path.trim_end_matches('/'));
    let rest = if route.expression.is_none() && !above.is_empty() { own.strip_prefix(&*above) } else { None };
    // In regex mode `/open` matches `/opener` too; `/open/` does not.
    let ends_there = host.modes().regex.is_none() || route.written().ends_with('/');
    rest.is_some_and(|rest| rest.starts_with('/') || (rest.is_empty() && ends_there))
}

/// An empty value removes the header, as in nginx.
fn changes(headers: &[(String, String)]) -> HeaderChanges {
    let (empty, set): (Vec<_>, _) = headers.iter().cloned().partition(|(_, value)| value.is_empty());
    HeaderChanges { remove: empty.into_iter().map(|(name, _)| name).collect(), set, add: Vec::new() }
}
