//! Explains which route matches a request and which routes it outranks.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use config::{
    ACME_CHALLENGE_PATH, Claims, Domain, HostBody, HostName, Kind, Loaded, Match, PathMatch, RouteAction, TypedName,
    ValueMatch,
};
use router::{Access, Change, EarlyResponse, Found, Fragment, IncomingRequest, MatchBudget, MatchedRoute, Reason};
use status::display_name;

use super::{Explainer, MatchedHost, Outcome, Router, Stage, StepResult};

/// How many of a host's paths are listed when none matches.
const MAX_LISTED: usize = 5;

impl router::Environment<(), Option<HostBody>> for Explainer<'_> {
    type Response = EarlyResponse;

    fn acme_challenge(&mut self) -> Result<(), EarlyResponse> {
        if self.request.target.strip_prefix(ACME_CHALLENGE_PATH).is_some_and(|rest| rest.starts_with('/')) {
            self.record(Stage::Listener, "ACME", &[], "the token of an open order gets 200 here; others continue");
        }
        Ok(())
    }

    fn client_certificate(&mut self, host: &MatchedHost<'_>) -> Result<(), EarlyResponse> {
        self.certificate_conditions(host.name());
        Ok(())
    }

    fn access(&self, fragment: &Fragment<()>, claim: usize) -> Option<Access> {
        self.resources.access(fragment, claim)
    }
}

impl<'a> Explainer<'a> {
    /// Returns the match and its route. `name` is the request's lowercase host name.
    pub(super) fn route<'t>(
        &mut self,
        host: Option<&'t MatchedHost<'t>>,
        name: &str,
        budget: &MatchBudget,
    ) -> StepResult<(MatchedRoute<'t, (), Option<HostBody>>, &'a RouteAction)> {
        let request = self.request;
        let (path, query) = request.split_target();
        let incoming = IncomingRequest {
            method: &request.method,
            name,
            path,
            query,
            headers: &request.headers,
            tls: request.tls,
            has_sni: true,
            host,
            sni_host: host,
            budget,
        };
        let matched = router::find_route(&incoming, self).map_err(|early| {
            let why = match (&early, host) {
                (EarlyResponse::NoHost, _) => format!("no object of this fleet has the host {name}"),
                (EarlyResponse::HostNotLive, Some(host)) => self.why_not_served(host.name()),
                (EarlyResponse::NoRoute, Some(host)) => no_match_message(name, path, &self.matches(host)),
                _ => early.to_string(),
            };
            Outcome::response(early.reason(), early.status().as_u16(), why)
        })?;
        let found = &matched.found;
        self.record_matches(matched.host, found, &matched.path);
        let why = match self.resources.route(found.fragment.name(), found.claim) {
            Some(route) if found.built => return Ok((matched, route)),
            _ => match self.resources.get(Kind::Fragment, found.fragment.name().clone()) {
                (_, Ok(_)) => "the route's matcher failed to compile".to_owned(),
                (_, Err(why)) => format!("the route is refused but still claims its path: {why}"),
            },
        };
        Err(Outcome::response(Reason::NotLive, EarlyResponse::RouteNotLive.status().as_u16(), why))
    }

    /// Records the match that wins and those that it outranks. `path` must be normalized.
    fn record_matches(&mut self, host: &MatchedHost<'_>, found: &Found<'_, ()>, path: &str) {
        let matches = self.matches(host);
        let Some(claims) = self.resources.claims(found.fragment.name()) else { return };
        let winner = claims.matches.get(found.claim);
        for (fragment, one) in matches {
            let TypedName::Fragment(name) = &fragment.name else { continue };
            let hostname = hostname(fragment);
            let source = std::slice::from_ref(&name.source);
            if winner.is_some_and(|winner| std::ptr::eq(winner, one)) {
                let detail =
                    hostname.map(|hostname| format!("for the hostname {}", display_name(hostname))).unwrap_or_default();
                self.record(Stage::Route, describe(one), source, detail);
                self.canaries = fragment.origin.iter().filter(|object| **object != name.source).cloned().collect();
            } else if self.matches_alone(host.name(), fragment, one, path) {
                let is_equal = winner.is_some_and(|winner| winner.key.rank == one.key.rank);
                let why = match is_equal {
                    _ if hostname != claims.hostname.as_ref() => "a less specific hostname",
                    _ if fragment.claims.as_ref().is_some_and(|own| own.grpc != claims.grpc) => {
                        "a gRPC call tries GRPCRoutes first, and any other request HTTPRoutes"
                    }
                    true => "newer, or later by name",
                    false => "less specific",
                };
                self.record(Stage::Outranked, describe(one), source, why);
            }
        }
    }

    /// Returns the matches that the request can reach, and their fragments, in precedence order.
    fn matches(&self, host: &MatchedHost<'_>) -> Vec<(&'a Loaded, &'a Match)> {
        let mut reachable = BTreeSet::new();
        host.for_each_match(&mut |fragment, _| {
            reachable.insert(fragment.name().clone());
        });

        let mut matches = Vec::new();
        for fragment in self.resources.all().filter(|it| reachable.contains(&it.id.name)) {
            matches.extend(fragment.claims.iter().flat_map(|claims| &claims.matches).map(|one| (fragment, one)));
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
            closes_namespace: false,
            grpc: false,
            matches: vec![one.clone()],
        };
        let alone = Router::default().update([Change::Fragment(Fragment::new(fragment.id.name.clone(), claims, ()))]);
        let Some(table) = alone.find_host(host.listener, host.domain.as_str()) else { return false };
        let request = self.request;
        let query = request.split_target().1;
        matches!(table.route(&request.method, path, &request.headers, query, &MatchBudget::default()), Ok(Some(_)))
    }
}

fn hostname(fragment: &Loaded) -> Option<&Domain> {
    fragment.claims.as_ref()?.hostname.as_ref()
}

fn no_match_message(name: &str, path: &str, matches: &[(&Loaded, &Match)]) -> String {
    let named = matches.iter().take(MAX_LISTED).map(|(_, one)| describe(one)).collect::<Vec<_>>().join(", ");
    let has = match matches.len() {
        0 => "none".to_owned(),
        1..=MAX_LISTED => named,
        all => format!("{named} and {} more", all - MAX_LISTED),
    };
    format!("no route of {name} matches {path}; it has {has}")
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
