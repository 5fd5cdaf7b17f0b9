//! Each route becomes matches whose order keys rank it among all routes of the host (ADR 0015).

use config::limits::RANK_NUMBERS_MAX;
use config::{Match, Method, OrderKey, PathMatch};

use crate::ingress::parse::Route;
use crate::ingress::path_claims::PathKind;
use crate::ingress::regex::{Expression, literal_prefix, pcre};
use crate::model::Claimant;

/// The maximum length of the prefix that replaces an oversized path.
const CLAIMABLE_BYTES: usize = 4 << 10;

/// The length to yield to in order to rank below every route of an Ingress, including default backends.
pub(crate) const BELOW_ALL: usize = 0;

/// The first number of a rank; the greatest is tried first.
enum Tier {
    DefaultBackend,
    Path,
    Exact,
    AppRoot,
}

/// In regex mode, the order among matches with the same path; the greatest is tried first.
enum TieBreak {
    /// What a literal path would match as a regex.
    Lookalike,
    /// The additional requests that an exact path matches in regex mode.
    Widened,
    Prefix,
    /// Replaces an expression that is not served.
    Placeholder,
    Exact,
}

/// The context that determines the rank of a route.
#[derive(Clone, Copy)]
pub(crate) struct RankContext<'a> {
    pub(crate) claimant: &'a Claimant,
    pub(crate) regex_mode: bool,
    /// Whether another namespace owns the host.
    pub(crate) non_owner: bool,
    /// Whether another route wins the same path.
    pub(crate) shadowed: bool,
}

type Ranked = (PathMatch, Vec<u32>);

/// Returns one match for a route, or up to two in regex mode.
pub(crate) fn matches(route: &Route, at: RankContext<'_>) -> Vec<Match> {
    let place = |ranked| keyed(ranked, at.claimant, route.number);
    // By the text that the router compares: no spelling makes a path longer (Ingress API "multiple matches").
    let by_length = |tier: Tier| vec![tier as u32, number(config::compared(&route.path).len())];
    match (route.kind, &route.expression, at.regex_mode) {
        _ if route.merged => vec![merged(&route.path, at)],
        (PathKind::Default, ..) => {
            vec![place((
                PathMatch::Prefix("/".to_owned()),
                vec![Tier::DefaultBackend as u32, u32::from(!at.claimant.weak)],
            ))]
        }
        (_, Some(expression), _) => of_expression(route, expression, at).into_iter().map(place).collect(),
        (_, None, true) => of_text(route, at).into_iter().map(place).collect(),
        (PathKind::Exact, None, false) => {
            vec![place((PathMatch::Exact(route.path.to_string()), by_length(Tier::Exact)))]
        }
        (PathKind::Prefix, None, false) => {
            vec![place((PathMatch::Prefix(route.path.to_string()), by_length(Tier::Path)))]
        }
    }
}

/// Returns the match for `app-root`: exactly `/`, with the highest rank.
pub(crate) fn exact_root(claimant: &Claimant) -> Match {
    keyed((PathMatch::Exact("/".to_owned()), vec![Tier::AppRoot as u32]), claimant, 0)
}

/// Returns the placeholder that a literal path would get as an invalid expression.
pub(crate) fn lookalike_placeholder(route: &Route, at: RankContext<'_>) -> Match {
    let written = route.written();
    keyed(placeholder(written, &literal_prefix(written), TieBreak::Lookalike, at), at.claimant, route.number)
}

/// Returns the match that replaces all paths with a common prefix. It outranks every route that one of them could.
pub(crate) fn merged(prefix: &str, at: RankContext<'_>) -> Match {
    let (path, _) = placeholder(prefix, prefix, TieBreak::Placeholder, at);
    keyed((path, vec![Tier::Exact as u32, u32::MAX]), at.claimant, 0)
}

/// Returns the match that replaces the paths of a non-owner below a literal prefix. Only exact paths outrank it.
pub(crate) fn merged_for_non_owner(prefix: &str, at: RankContext<'_>) -> Match {
    let path = PathMatch::Regex(format!("(?i){}", pcre::quote(prefix)));
    keyed((path, vec![Tier::Path as u32, u32::MAX]), at.claimant, 0)
}

/// Truncates an oversized path at a slash, so that the result covers it as a prefix.
pub(crate) fn claimable(path: &str) -> String {
    let end = path.floor_char_boundary(CLAIMABLE_BYTES);
    match path[..end].rfind('/') {
        Some(slash) if slash > 0 && path.starts_with('/') => path[..slash].trim_end_matches('/').to_owned(),
        _ => "/".to_owned(),
    }
}

/// Returns the length by which a prefix is ranked.
pub(crate) fn length(prefix: &str, regex_mode: bool) -> usize {
    let length = if regex_mode { config::decoded(prefix).len() } else { prefix.len() };
    length.max(1)
}

/// Ranks the matches of one route below all paths of `length` bytes and above all shorter ones.
pub(crate) fn rank_below(matches: &mut [Match], length: usize) {
    for (i, one) in matches.iter_mut().enumerate() {
        one.key.rank = match length {
            BELOW_ALL => vec![Tier::DefaultBackend as u32, 0, number(i)],
            _ => vec![Tier::Path as u32, number(length - 1), u32::MAX, number(i)],
        };
    }
}

/// Returns a match for the prefix `/`.
pub(crate) fn whole_host(claimant: &Claimant) -> Match {
    keyed((PathMatch::Prefix("/".to_owned()), vec![Tier::Path as u32, 1]), claimant, 0)
}

fn keyed((path, rank): Ranked, claimant: &Claimant, number: u32) -> Match {
    let tie = (claimant.source.namespace.to_string(), claimant.source.name.to_string(), number);
    let key = OrderKey { rank, created: claimant.created, tie };
    Match { path, method: None, headers: Vec::new(), query: Vec::new(), key }
}

/// Matches only the CA's request for a token (RFC 8555 section 8.3), before all routes of the Gateway API. Any other
/// request stays with those routes and their access control.
pub(crate) fn acme_token(route: &Route, claimant: &Claimant) -> Match {
    let exact = keyed((PathMatch::Exact(route.path.to_string()), vec![u32::MAX]), claimant, route.number);
    Match { method: Some(Method("GET".to_owned())), ..exact }
}

/// Converts a literal path for regex mode. It still matches every request that it matches outside that mode.
fn of_text(route: &Route, at: RankContext<'_>) -> Vec<Ranked> {
    let text = format!("(?i){}", pcre::literal(&route.path));
    let path = config::decoded(&route.path);
    let rank = |path: &[u8]| prefix_rank(path, path.len(), at);
    if route.kind == PathKind::Exact {
        return exact(text, &path, at);
    }
    // A trailing slash must not rank a path above the older one that it lost to.
    if route.written().ends_with('/') && path != b"/" && route.fault().is_none() && !at.shadowed {
        return vec![
            (PathMatch::Regex(format!("{text}/")), rank(&[&path[..], b"/"].concat())),
            (PathMatch::Regex(format!("{text}$")), rank(&path)),
        ];
    }
    vec![(PathMatch::Regex(text), rank(&path))]
}

/// In regex mode an exact path also matches longer paths, but there it ranks below an equal prefix.
fn exact(text: String, path: &[u8], at: RankContext<'_>) -> Vec<Ranked> {
    vec![
        (PathMatch::Regex(format!("{text}$")), rank(path, TieBreak::Exact, at)),
        (PathMatch::Regex(text), rank(path, TieBreak::Widened, at)),
    ]
}

fn of_expression(route: &Route, expression: &Expression, at: RankContext<'_>) -> Vec<Ranked> {
    // A non-owner Ingress must not outrank the owner by padding its expression.
    let prefix = config::decoded(&expression.literal_prefix);
    let path = if at.non_owner { &prefix[..] } else { route.path.as_bytes() };
    match (&expression.text, at.regex_mode) {
        (Ok(text), true) if route.kind == PathKind::Exact => exact(text.clone(), path, at),
        (Ok(text), true) => vec![(PathMatch::Regex(text.clone()), prefix_rank(path, route.path.len(), at))],
        _ => vec![placeholder(&route.path, &expression.literal_prefix, TieBreak::Placeholder, at)],
    }
}

/// Matches the literal prefix of an unserved expression at the rank of the expression, so that no request that it might
/// have taken reaches another route.
fn placeholder(written: &str, literal_prefix: &str, tie_break: TieBreak, at: RankContext<'_>) -> Ranked {
    // The prefix may end inside a percent-escape.
    let text = literal_prefix.split('%').next().unwrap_or(literal_prefix);
    let rank = if at.regex_mode {
        rank(if at.non_owner { text } else { written }.as_bytes(), tie_break, at)
    } else {
        // Only for a non-owner Ingress: rank just below an equal prefix, which may be the owner's.
        vec![Tier::Path as u32, number(text.trim_end_matches('/').len().saturating_sub(1)), 1]
    };
    (PathMatch::Regex(format!("(?i){}", pcre::literal(text))), rank)
}

/// Ranks a prefix or regex of `length` bytes. Among non-owner paths with the same literal prefix, the longer one wins.
fn prefix_rank(text: &[u8], length: usize, at: RankContext<'_>) -> Vec<u32> {
    let mut rank = rank(text, TieBreak::Prefix, at);
    if at.non_owner {
        rank.push(number(length));
    }
    rank
}

/// Ranks like ingress-nginx: by length, then by as many bytes as fit. The owner wins among paths of equal length.
fn rank(text: &[u8], tie_break: TieBreak, at: RankContext<'_>) -> Vec<u32> {
    if at.non_owner {
        let length = text.iter().rposition(|byte| *byte != b'/').map_or(1, |last| last + 1);
        return vec![Tier::Path as u32, number(length), 0, tie_break as u32];
    }
    let words = text.chunks(4).map(|four| four.iter().fold(0, |word, byte| (word << 8) | u32::from(*byte)));
    [Tier::Path as u32, number(text.len())]
        .into_iter()
        .chain(words.take(RANK_NUMBERS_MAX - 3))
        .chain([tie_break as u32])
        .collect()
}

fn number(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
