//! Explains which route matches a request and which routes it outranks.

use std::cmp::Reverse;

use config::{
    Action, Body, Claims, Domain, HostName, Kind, Loaded, Match, PathMatch, RouteAction, TypedName, ValueMatch,
};
use router::{Access, AccessRules, Change, Found, Fragment, MatchBudget, MatchError, MatchedHost, Router};
use status::display_name;

use super::{Explainer, Outcome, Stage, StepResult};

/// How many of a host's paths are listed when none matches.
const MAX_LISTED: usize = 5;

impl<'a> Explainer<'a> {
    /// `name` is the request's lowercase host name, and `path` must be normalized.
    pub(super) fn route<'t>(
        &mut self,
        table: &MatchedHost<'t, &'a Claims, ()>,
        name: &str,
        path: &str,
        budget: &MatchBudget,
    ) -> StepResult<(Found<'t, &'a Claims>, &'a RouteAction)> {
        let host = table.name();
        let matches = self.matches(host, name);
        let found = self.find(table, path, budget).map_err(|why| Outcome::response(400, why))?;
        let found = found.ok_or_else(|| Outcome::response(404, no_match_message(host, path, &matches)))?;
        let winner = found.fragment.payload().matches.get(found.claim);
        for (fragment, one) in matches {
            let TypedName::Fragment(name) = &fragment.name else { continue };
            let hostname = hostname(fragment);
            let source = std::slice::from_ref(&name.source);
            if winner.is_some_and(|winner| std::ptr::eq(winner, one)) {
                let detail =
                    hostname.map(|hostname| format!("for the hostname {}", display_name(hostname))).unwrap_or_default();
                self.record(Stage::Route, describe(one), source, detail);
                self.canaries = fragment.origin.iter().filter(|object| **object != name.source).cloned().collect();
            } else if self.matches_alone(host, fragment, one, path) {
                let is_equal = winner.is_some_and(|winner| winner.key.rank == one.key.rank);
                let why = match is_equal {
                    _ if hostname != found.fragment.payload().hostname.as_ref() => "a less specific hostname",
                    _ if fragment.claims.as_ref().is_some_and(|own| own.grpc != found.fragment.payload().grpc) => {
                        "a gRPC call tries GRPCRoutes first, and any other request HTTPRoutes"
                    }
                    true => "newer, or later by name",
                    false => "less specific",
                };
                self.record(Stage::Outranked, describe(one), source, why);
            }
        }
        let (_, body) = self.resources.get(Kind::Fragment, found.fragment.name().clone());
        match body {
            Ok(Body::Fragment(body)) if found.built && found.claim < body.actions.len() => {
                let route = &body.actions[found.claim];
                Ok((found, route))
            }
            Ok(_) => Err(Outcome::response(503, "the route's matcher failed to compile")),
            Err(why) => Err(Outcome::response(503, format!("the route is refused but still claims its path: {why}"))),
        }
    }

    pub(super) fn find<'t, F>(
        &self,
        table: &MatchedHost<'t, F, ()>,
        path: &str,
        budget: &MatchBudget,
    ) -> Result<Option<Found<'t, F>>, MatchError> {
        let query = self.request.target.split_once('?').map(|(_, query)| query);
        let access = |fragment: &Fragment<F>, claim| self.access_of(fragment, claim);
        table.route_by_access(&self.request.method, path, &self.request.headers, query, budget, access)
    }

    /// Returns what the route of a match requires of a request, or `None` if it serves none.
    fn access_of<F>(&self, fragment: &Fragment<F>, claim: usize) -> Option<Access> {
        let (_, Ok(Body::Fragment(body))) = self.resources.get(Kind::Fragment, fragment.name().clone()) else {
            return None;
        };
        let route = body.actions.get(claim).filter(|route| !matches!(route.action, Action::Respond(_)))?;
        let mut rules = Vec::new();
        for name in &route.policies {
            let (_, Ok(Body::Policy(policy))) = self.resources.get(Kind::Policy, name) else { return None };
            rules.extend(AccessRules::of(name, policy));
        }
        Some(Access { to_https: route.to_https.is_some(), tls_only: route.tls_only, rules })
    }

    /// Returns a host's matches for a name, and their fragments, in precedence order.
    fn matches(&self, host: &HostName, name: &str) -> Vec<(&'a Loaded, &'a Match)> {
        let mut matches = Vec::new();
        for fragment in self.resources.all().filter(|it| hostname(it).is_none_or(|hostname| hostname.covers(name))) {
            let claims =
                fragment.claims.iter().filter(|it| it.host == host.domain && it.listeners.contains(&host.listener));
            matches.extend(claims.flat_map(|claims| &claims.matches).map(|one| (fragment, one)));
        }
        // An exact hostname is first, then the longest wildcard, then none.
        let width = |it: Option<&Domain>| Reverse(it.map(|it| (!it.as_str().starts_with('*'), it.as_str().len())));
        matches.sort_by_key(|(fragment, one)| (width(hostname(fragment)), &one.key));
        matches
    }

    /// Returns whether `one` matches the request when considered alone.
    fn matches_alone(&self, host: &HostName, fragment: &Loaded, one: &Match, path: &str) -> bool {
        let claims = Claims {
            listeners: vec![host.listener],
            host: host.domain.clone(),
            hostname: None,
            exclusive: false,
            trusted: Vec::new(),
            grpc: false,
            matches: vec![one.clone()],
        };
        let alone = Router::default().update([Change::Fragment(Fragment::new(fragment.id.name.clone(), claims, ()))]);
        alone
            .find_host(host.listener, host.domain.as_str())
            .is_some_and(|table| matches!(self.find(&table, path, &MatchBudget::default()), Ok(Some(_))))
    }
}

fn hostname(fragment: &Loaded) -> Option<&Domain> {
    fragment.claims.as_ref()?.hostname.as_ref()
}

fn no_match_message(host: &HostName, path: &str, matches: &[(&Loaded, &Match)]) -> String {
    let named = matches.iter().take(MAX_LISTED).map(|(_, one)| describe(one)).collect::<Vec<_>>().join(", ");
    let has = match matches.len() {
        0 => "none".to_owned(),
        1..=MAX_LISTED => named,
        all => format!("{named} and {} more", all - MAX_LISTED),
    };
    format!("no route of {} matches {path}; it has {has}", display_name(&host.domain))
}

fn describe(one: &Match) -> String {
    let path = match &one.path {
        PathMatch::Exact(path) => format!("exact {path}"),
        PathMatch::Prefix(path) => format!("prefix {path}"),
        PathMatch::Regex(path) => format!("regex {path}"),
    };
    let condition = |what: &str, name: &str, value: &ValueMatch| match value {
        ValueMatch::Exact(value) => format!("{what} {name}={value}"),
        ValueMatch::Regex(pattern) => format!("{what} {name}~{pattern}"),
        ValueMatch::Present => format!("{what} {name}"),
    };
    let mut conditions: Vec<_> = one.method.iter().map(|method| method.0.to_string()).collect();
    conditions.extend(one.headers.iter().map(|it| condition("header", &it.name, &it.value)));
    conditions.extend(one.query.iter().map(|it| condition("parameter", &it.name, &it.value)));
    if conditions.is_empty() { path } else { format!("{path} [{}]", conditions.join(", ")) }
}
