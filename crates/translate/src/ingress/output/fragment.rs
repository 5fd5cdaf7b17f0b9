//! A fragment holds the matches of one Ingress on one host and, unless it is disabled, their actions.

use std::collections::BTreeSet;

use config::{
    ACME_CHALLENGE_PATH, Action, Body, Claims, ClientVerify, Disabled, Envelope, FragmentBody, Kind, Match, PathMatch,
    Piece, Resource, ResourceId, RouteAction, State, Template, UrlTemplate,
};

use super::Builder;
use super::conflicts::PlacedRoute;
use super::host::ServedHost;
use super::order::{self, RankContext, claimable};
use super::solver;
use crate::ingress::hosts::SIZE_MAX;
use crate::ingress::parse::Route;
use crate::ingress::path_claims::PathKind;
use crate::ingress::{object_ref, regex};
use crate::model::{Claimant, Finding, Reason, shorten};

/// Fragments of these sizes are test-loaded; smaller ones always load.
const LARGE_BYTES: usize = 256 << 10;
const LARGE_ROUTES: usize = 1_000;

/// The maximum number of canaries in the origin of a fragment.
const CANARIES_NAMED: usize = 16;

impl Builder<'_> {
    pub(super) fn fragment(&mut self, site: ServedHost<'_>, placed: &[PlacedRoute<'_>], disabled: Option<&Disabled>) {
        let claimant = self.parsed.claimant(site.claim);
        let modes = site.host.modes();
        let mut whole = true;
        if modes.passthrough.as_ref() == Some(&self.parsed.key) {
            let tls = if self.missing_required_policy(site.name).is_none() { self.passthrough(site) } else { None };
            // Otherwise the proxy terminates TLS, which the backends do not expect.
            whole = tls.is_some();
            self.passthrough_hosts.extend(tls.map(|tls| (site.name.clone(), tls)));
        }
        let mut matches = Vec::new();
        let mut actions = Vec::new();
        let reserved = reserved_paths_if_oversized(site);
        for &PlacedRoute { route, shadowed, mut yields_to } in placed {
            let at = RankContext { shadowed, ..rank_context(site, &claimant) };
            let (mut own, valid) = self.matches(site, route, at);
            let valid_matches = own.len();
            own.extend(self.report_regex_lookalike(route, at));
            if let Some(prefix) = reserved.as_ref().and_then(|reserved| unreserved_prefix(route, reserved)) {
                own = vec![order::merged_for_non_owner(&prefix, at)];
                yields_to = yields_to.filter(|length| *length < prefix.len());
            }
            for length in yields_to.iter() {
                order::rank_below(&mut own, *length);
            }
            if disabled.is_none() && !(shadowed && site.non_owner) {
                let mut action = self.route(site, route, valid && whole && !shadowed);
                action.tls_only = needs_certificate(site) && !route.solves_acme();
                if !valid || !whole {
                    self.partial = true;
                    action.action = Action::Respond(503);
                }
                actions.extend(std::iter::repeat_n(action, valid_matches));
            }
            matches.extend(own);
            if disabled.is_none() {
                actions.resize_with(matches.len(), || RouteAction::of(Action::Respond(503)));
            }
        }
        if reserved.is_some() {
            let mut seen = BTreeSet::new();
            matches.retain(|one| seen.insert(serde_json::to_vec(&(&one.path, &one.key.rank)).unwrap_or_default()));
        }
        if let Some((_, url)) = modes.app_root.as_ref().filter(|(source, _)| *source == self.parsed.key) {
            if disabled.is_none() {
                let action = Action::RedirectTo { status: 302, url: url.clone() };
                let base = self.base_action(&Route::root(), site.host);
                actions.push(RouteAction { action, tls_only: needs_certificate(site), ..base });
            }
            matches.push(order::exact_root(&claimant));
        }
        if !matches.is_empty() {
            self.put(site, matches, actions, disabled);
        }
    }

    /// Builds the `from-to-www-redirect` fragment. It reveals only the host name, so it has no access control.
    pub(super) fn www_redirect(&mut self, site: ServedHost<'_>, disabled: Option<&Disabled>) {
        let Some(rules) = self.rules else { return };
        let origin = Template(vec![Piece::Scheme, Piece::Text(format!("://{}", site.key.domain)), Piece::Port]);
        let url = UrlTemplate { origin, target: Template(vec![Piece::Target]) };
        let action = RouteAction::of(Action::RedirectTo { status: rules.settings.ingress.redirect_status_code, url });
        self.put(site, vec![order::whole_host(&self.parsed.claimant(site.claim))], vec![action], disabled);
    }

    /// Builds the fragment of an alias that gets no copy of the routes.
    pub(super) fn unavailable_alias(&mut self, site: ServedHost<'_>) {
        let message = "the routes of the host are too large to copy to this alias".to_owned();
        let disabled = Disabled { code: Reason::TooLarge.to_string(), message };
        self.put(site, vec![order::whole_host(&self.parsed.claimant(site.claim))], Vec::new(), Some(&disabled));
    }

    /// Returns the matches of a route, and `false` if they are placeholders for a path that cannot be served.
    fn matches(&mut self, site: ServedHost<'_>, route: &Route, at: RankContext<'_>) -> (Vec<Match>, bool) {
        let mut matches = order::matches(route, at);
        let mut fault = route.fault().map(|why| {
            format!(
                "no request can match this path: {}; unmatched paths below {:?} return 503",
                shorten(why),
                shorten(&route.path)
            )
        });
        for one in &mut matches {
            if let Err(why) = config::check_match(one) {
                fault = Some(format!("{}; paths below it return 503", shorten(&why)));
                // Claim the nearest valid parent path, with the same order key.
                one.path = PathMatch::Prefix(claimable(&route.path));
            }
        }
        let (reason, message) = match fault {
            // A placeholder is wider than the path, so that of a non-owner must not outrank an equal path.
            Some(_) if site.non_owner => {
                let prefix = if route.fault().is_some() { route.path.to_string() } else { claimable(&route.path) };
                order::rank_below(&mut matches, order::length(&prefix, at.regex_mode));
                (
                    Reason::PathInvalid,
                    format!("{:?} is too long, or no request can match it; use another path", shorten(route.written())),
                )
            }
            Some(message) => (Reason::PathInvalid, message),
            None if route.expression.is_some() && !at.regex_mode && !route.merged => {
                let host = &site.key.domain;
                let owner = &site.host.owner.source.namespace;
                let message = format!(
                    "the path returns 503: only namespace {owner} can enable regex mode on host {host}; remove \
                     use-regex and rewrite-target"
                );
                (Reason::PathConflict, message)
            }
            None => return (matches, true),
        };
        self.report(Finding::warning(reason, format!("{}.path", route.field), message));
        (matches, false)
    }

    /// Reports a literal path that looks like a regex. In regex mode ingress-nginx treats it as one, so this
    /// returns a match for a 503 that keeps its requests from reaching a wider path. Even a path without access control
    /// may exist to keep requests away from another backend.
    fn report_regex_lookalike(&mut self, route: &Route, at: RankContext<'_>) -> Option<Match> {
        if route.expression.is_some() || route.merged || !regex::looks_like_regex(route.written()) {
            return None;
        }
        let protected = self.parsed.annotations.access.restricts_clients() || self.rejections().next().is_some();
        // The unprotected paths of a non-owner reserve nothing on the host.
        let blocked = at.regex_mode && (protected || !at.non_owner);
        let message = format!(
            "{:?} is matched literally{}; set the annotation use-regex to \"true\" if it is a regular expression, or \
             use a plain prefix",
            shorten(route.written()),
            if blocked { ", and other paths with the same literal prefix return 503" } else { "" }
        );
        self.report(Finding::warning(Reason::PathLiteral, format!("{}.path", route.field), message));
        blocked.then(|| order::lookalike_placeholder(route, at))
    }

    pub(super) fn put(
        &mut self,
        site: ServedHost<'_>,
        matches: Vec<Match>,
        actions: Vec<RouteAction>,
        disabled: Option<&Disabled>,
    ) {
        let source = object_ref(&self.parsed.key);
        let name = site.fragment_name(source.clone());
        let id = ResourceId { kind: Kind::Fragment, name: name.to_name() };
        let many = matches.len() >= LARGE_ROUTES;
        // A missing token opens nothing, so a solver need not close the routes beside it.
        let closes_namespace = self.parsed.closes_namespace && site.solver_site.is_none();
        let claims = Some(Claims { closes_namespace, ..claims(site, matches) });
        let mut origin: Vec<_> =
            std::mem::take(&mut self.canaries).into_iter().take(CANARIES_NAMED).chain([source]).collect();
        origin.sort();
        let mut resource = match disabled {
            Some(reason) => Envelope::without_body(id.clone(), origin, claims, reason.clone()),
            None => Envelope::with_body(id.clone(), origin, claims, &Body::Fragment(FragmentBody { actions })),
        };
        if many || resource.bytes.len() >= LARGE_BYTES {
            resource = self.within_bounds(resource, site);
        }
        self.resources.insert(id.clone());
        self.fragments.insert(id, resource);
    }

    /// Disables a fragment that is too large to load, so that the rest of the configuration still loads.
    fn within_bounds(&mut self, resource: Resource, site: ServedHost<'_>) -> Resource {
        let (why, loadable) = match config::load(resource.id.clone(), &resource.bytes) {
            Ok(loaded) => match loaded.state {
                State::NotLive { message, .. } => (message, loaded.claims),
                State::Live(_) | State::Disabled(_) => return resource,
            },
            Err(error) => (error.to_string(), None),
        };
        self.partial = true;
        self.decisions.iter_mut().for_each(|(_, decisions)| decisions.retain(|(_, name), _| name != site.name));
        let message = format!(
            "the paths of this host exceed the size limit ({}), so all of them return 503; split the Ingress",
            shorten(&why)
        );
        self.report(Finding::warning(Reason::TooLarge, site.claim.field.to_string(), message.clone()));
        let claimant = self.parsed.claimant(site.claim);
        let claims = loadable.unwrap_or_else(|| claims(site, vec![order::merged("/", rank_context(site, &claimant))]));
        let reason = Disabled { code: "TooLarge".to_owned(), message };
        Envelope::without_body(resource.id, vec![object_ref(&self.parsed.key)], Some(claims), reason)
    }
}

/// Returns the paths that must keep their requests when the paths of an oversized non-owner are merged.
fn reserved_paths_if_oversized(site: ServedHost<'_>) -> Option<BTreeSet<&str>> {
    let reservations = site.host.modes().reservations.as_ref()?;
    (site.non_owner && site.claim.size() > SIZE_MAX)
        .then(|| reservations.served_paths().chain([ACME_CHALLENGE_PATH]).collect())
}

/// Returns the shortest prefix of a route's path that is not also the start of a reserved path.
fn unreserved_prefix(route: &Route, reserved: &BTreeSet<&str>) -> Option<String> {
    if route.kind == PathKind::Default {
        return None;
    }
    let path = route.literal_prefix();
    let is_free = |prefix: &&str| reserved.range(*prefix..).next().is_none_or(|next| !next.starts_with(prefix));
    (1..=path.len()).filter_map(|end| path.get(..end)).find(is_free).map(str::to_owned)
}

fn rank_context<'a>(site: ServedHost<'_>, claimant: &'a Claimant) -> RankContext<'a> {
    RankContext { claimant, regex_mode: site.host.modes().regex.is_some(), non_owner: site.non_owner, shadowed: false }
}

fn claims(site: ServedHost<'_>, matches: Vec<Match>) -> Claims {
    if let Some(solver_site) = site.solver_site {
        return solver::claims(site, solver_site, matches);
    }

    Claims {
        listeners: site.host.ports.listeners(),
        host: site.name.clone(),
        hostname: None,
        exclusive: false,
        trusted: Vec::new(),
        closes_namespace: false,
        grpc: false,
        matches,
    }
}

/// Returns whether the host requires a client certificate.
fn needs_certificate(site: ServedHost<'_>) -> bool {
    site.host
        .modes()
        .client_auth
        .iter()
        .any(|(_, auth, _)| auth.verify == ClientVerify::Required || auth.subject.is_some())
}
