//! A fragment holds the rules of a route for one hostname. Their total size is bounded, so that one route cannot delay
//! the changes of others.

use config::limits::{BODY_BYTES_MAX, MATCHES_MAX};
use config::{
    Body, Claims, Disabled, Envelope, FragmentBody, Match, OrderKey, PathMatch, Resource, ResourceId, RouteAction,
};

use super::matches::literal_prefix;
use super::rule::Rules;
use crate::objects::{ObjectId, json_len};

/// The limit for the text and the compiled regexes in all fragments of a route. It is below that of one resource.
pub(super) const ROUTE_BYTES_MAX: usize = 6 << 20;

/// What [`RouteAction::shared_host`] adds to an action.
const SHARED_HOST_BYTES: usize = r#","sharedHost":true"#.len();

/// How much of each match the fragments of a route keep. Anything less than `Whole` returns 503.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    Whole,
    /// The path and method, with a regex cut to its literal prefix.
    Paths,
    /// One prefix for all matches, at the best of their ranks.
    CommonPrefix,
}

/// Returns the largest extent that fits. `fragments` has each set of rules with the number of its fragments.
pub(super) fn extent(fragments: &[(&Rules, usize)]) -> Extent {
    let total =
        |size: &dyn Fn(&Rules) -> usize| fragments.iter().map(|(rules, count)| size(rules) * count).sum::<usize>();
    let paths = |rules: &Rules| rules.matches.iter().map(|one| json_len(&path_only(one))).sum();
    if total(&|rules| rules.matches.len()) > MATCHES_MAX {
        return Extent::CommonPrefix;
    }
    let whole = |rules: &Rules| match json_len(&rules.actions) + rules.actions.len() * SHARED_HOST_BYTES {
        // The body adds a few bytes to its actions.
        body if body + 100 > BODY_BYTES_MAX => ROUTE_BYTES_MAX + 1,
        body => body + json_len(&rules.matches) + rules.regex_bytes,
    };
    if total(&whole) <= ROUTE_BYTES_MAX {
        Extent::Whole
    } else if total(&paths) <= ROUTE_BYTES_MAX {
        Extent::Paths
    } else {
        Extent::CommonPrefix
    }
}

fn path_only(one: &Match) -> Match {
    let path = match &one.path {
        PathMatch::Regex(expression) => literal_prefix(expression),
        path => path.clone(),
    };
    Match { path, method: one.method.clone(), headers: Vec::new(), query: Vec::new(), key: one.key.clone() }
}

fn common_prefix(matches: &[Match]) -> Option<Match> {
    let paths = matches.iter().map(|one| match &one.path {
        PathMatch::Exact(path) | PathMatch::Prefix(path) => path.split('/').collect(),
        PathMatch::Regex(_) => Vec::new(),
    });
    let shared =
        paths.reduce(|a: Vec<&str>, b| a.into_iter().zip(b).take_while(|(a, b)| a == b).map(|(a, _)| a).collect())?;
    let joined = shared.join("/");
    let path =
        PathMatch::Prefix(Some(joined.trim_end_matches('/')).filter(|path| !path.is_empty()).unwrap_or("/").to_owned());
    Some(Match { path, method: None, ..path_only(matches.iter().min_by_key(|one| &one.key)?) })
}

/// Returns a match of the same route that ranks below all others of its hostname.
fn all_remaining_requests(sibling: &Match) -> Match {
    let key = OrderKey { rank: vec![0], ..sibling.key.clone() };
    Match { path: PathMatch::Prefix("/".to_owned()), method: None, headers: Vec::new(), query: Vec::new(), key }
}

/// The content of a fragment.
pub(super) struct Content<'a> {
    pub(super) rules: &'a Rules,
    pub(super) extent: Extent,
    /// The precedence of the route's hostname.
    pub(super) precedence: u32,
    /// See [`RouteAction::shared_host`].
    pub(super) is_shared: bool,
    /// Why requests get 503. It must be set unless the extent is whole.
    pub(super) closed: Option<&'a str>,
}

/// Builds a fragment. `claims` lacks the matches.
pub(super) fn build(id: ResourceId, route: &ObjectId, mut claims: Claims, content: &Content<'_>) -> Resource {
    let Rules { matches, actions, .. } = content.rules;
    claims.matches = match content.extent {
        _ if claims.closes_namespace => matches.iter().take(1).cloned().collect(),
        Extent::Whole => matches.clone(),
        Extent::Paths => matches.iter().map(path_only).collect(),
        Extent::CommonPrefix => common_prefix(matches).into_iter().collect(),
    };
    claims.matches.iter_mut().for_each(|one| one.key.rank.insert(0, content.precedence));
    // The missing matches are unknown, so no request may fall to the wider routes of another namespace.
    if claims.closes_namespace && !claims.trusted.is_empty() {
        claims.matches.extend(matches.first().map(all_remaining_requests));
    }

    let origin = vec![route.reference()];
    let claims = Some(claims);
    match content.closed {
        Some(why) => Envelope::without_body(
            id,
            origin,
            claims,
            Disabled { code: "NotServed".to_owned(), message: why.to_owned() },
        ),
        None => {
            let actions = actions.iter().map(|action| RouteAction { shared_host: content.is_shared, ..action.clone() });
            Envelope::with_body(id, origin, claims, &Body::Fragment(FragmentBody { actions: actions.collect() }))
        }
    }
}
