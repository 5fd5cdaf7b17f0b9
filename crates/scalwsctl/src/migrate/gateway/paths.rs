//! Converts the paths of a host to Gateway API path matches with the same precedence.
//!
//! In regex mode an Ingress path is a case-insensitive regex that is anchored only at the start. On a route, a regex
//! must match the whole path, outranks every prefix, and is ranked by its length.

use std::collections::{BTreeMap, HashSet};
use std::ops::Bound;

use config::{Action, LiteralPrefix, PathMatch, PathRewrite, Piece};
use serde_json::{Value, json};

use super::configuration::Route;

/// The maximum length of `HTTPPathMatch.value`.
const VALUE_MAX: usize = 1024;

/// The endings of a regex that capture the rest of the path: the text, the number of the group, whether the group
/// includes the leading slash, and whether the prefix matches without a slash.
type Remainder = (&'static str, u8, bool, bool);

const REMAINDERS: [Remainder; 7] = [
    ("(/|$)(.*)", 2, false, true),
    ("($|/)(.*)", 2, false, true),
    ("(?:/|$)(.*)", 1, false, true),
    ("/?(.*)", 1, false, true),
    ("/(.*)", 1, false, false),
    ("(/.*)", 1, true, false),
    ("(.*)", 1, true, true),
];

/// A path match of a Gateway API rule.
pub(super) struct ConvertedPath<'a> {
    pub(super) route: &'a Route<'a>,
    /// A regex must match the whole path.
    pub(super) path: PathMatch,
    /// The `HTTPPathModifier` of a rewrite.
    pub(super) rewrite: Option<Value>,
    pub(super) role: Role,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// Matches the same requests as the path of the Ingress.
    Equivalent,
    /// A prefix in place of a regex, which `ReplacePrefixMatch` requires.
    Approximation,
    /// Returns 404 where a regex and its approximation disagree, so that no request moves to a less protected route.
    NotFound,
}

impl ConvertedPath<'_> {
    /// Returns the `HTTPPathMatch`, or why the CRD would reject it.
    pub(super) fn to_json(&self) -> Result<Value, String> {
        let (kind, value) = match &self.path {
            PathMatch::Exact(path) => ("Exact", path),
            PathMatch::Prefix(path) => ("PathPrefix", path),
            PathMatch::Regex(text) => ("RegularExpression", text),
        };
        let is_valid = matches!(self.path, PathMatch::Regex(_))
            || (value.chars().all(|c| c.is_ascii_alphanumeric() || "-/._~!$&'()*+,;=:@%".contains(c))
                && !["//", "/./", "/../", "%2f", "%2F"].iter().any(|part| value.contains(part)));
        if !is_valid || value.len() > VALUE_MAX {
            return Err(format!("the Gateway API does not allow the path {value:?} of Ingress {}", self.route.ingress));
        }
        Ok(json!({ "type": kind, "value": value }))
    }
}

/// Converts `routes`, which are in order of precedence, and drops those that no request reaches. `is_protected` says
/// whether any of them has access control.
pub(super) fn convert<'a>(routes: &'a [Route<'a>], is_protected: bool) -> Result<Vec<ConvertedPath<'a>>, String> {
    let mut all = PathList::default();
    for (index, route) in routes.iter().enumerate() {
        if routes.get(index + 1).is_some_and(|next| is_included(route, next)) {
            continue;
        }
        let template = match route.action.map(|route| &route.action) {
            Some(Action::Forward(forward)) => match &forward.path {
                Some(PathRewrite::Template(template)) => Some(template),
                _ => None,
            },
            _ => None,
        };
        let regex = if let PathMatch::Regex(text) = route.path { text.as_str() } else { "" };
        let split = split_remainder(regex);
        let mut add = |path, rewrite, role| all.push(ConvertedPath { route, path, rewrite, role });
        let Some(template) = template.filter(|template| template.literal().is_none()) else {
            let full = template.and_then(|template| template.literal());
            let rewrite = full.map(|path| json!({ "type": "ReplaceFullPath", "replaceFullPath": path }));
            let matches_all =
                split.is_some_and(|(prefix, _)| prefix.is_empty()) || ["(?i)/", "(?i)/.*"].contains(&regex);
            add(
                if matches_all { PathMatch::Prefix("/".to_owned()) } else { route.path.clone() },
                rewrite,
                Role::Equivalent,
            );
            continue;
        };
        let unsupported = || {
            format!("the rewrite-target of Ingress {} does more than replace a prefix or the whole path", route.ingress)
        };
        let (prefix, (_, group, has_slash, matches_prefix)) = split.ok_or_else(unsupported)?;
        let replacement = match &template.0[..] {
            [Piece::Text(text), Piece::Group(used)] if *used == group && (has_slash || text.ends_with('/')) => text,
            [Piece::Group(used)] if *used == group && has_slash => "/",
            _ => return Err(unsupported()),
        };
        let rewrite = Some(json!({ "type": "ReplacePrefixMatch", "replacePrefixMatch": replacement }));
        if prefix.is_empty() {
            add(PathMatch::Prefix("/".to_owned()), rewrite, Role::Equivalent);
            continue;
        }
        add(PathMatch::Prefix(prefix.clone()), rewrite, Role::Approximation);
        if is_protected {
            add(route.path.clone(), None, Role::NotFound);
        }
        if is_protected && !matches_prefix {
            add(PathMatch::Exact(prefix), None, Role::NotFound);
        }
    }
    rank_regexes(&mut all.paths);
    Ok(all.paths)
}

/// Returns whether `next` handles the requests of `route` identically, as in the two matches of an exact path.
fn is_included(route: &Route<'_>, next: &Route<'_>) -> bool {
    let (PathMatch::Regex(text), PathMatch::Regex(wider)) = (route.path, next.path) else { return false };
    text.strip_suffix('$') == Some(wider) && route.action == next.action
}

/// Splits a regex into a literal prefix without trailing slash, and an entry of [`REMAINDERS`].
fn split_remainder(regex: &str) -> Option<(String, Remainder)> {
    let text = regex.strip_prefix("(?i)")?.trim_start_matches('^').trim_end_matches('$');
    let (prefix, remainder) = REMAINDERS.into_iter().find_map(|one| Some((text.strip_suffix(one.0)?, one)))?;
    let prefix = prefix.replace("\\.", ".");
    let is_literal = prefix.chars().all(|c| c.is_ascii_alphanumeric() || "/-._~".contains(c));
    (is_literal && !prefix.ends_with('/') && (prefix.is_empty() || prefix.starts_with('/')))
        .then_some((prefix, remainder))
}

/// The converted paths of a host so far.
#[derive(Default)]
struct PathList<'a> {
    paths: Vec<ConvertedPath<'a>>,
    matches: HashSet<PathMatch>,
    /// The prefixes by their lowercase text, each with its index in `paths`.
    prefixes: BTreeMap<String, Vec<(usize, String)>>,
}

impl<'a> PathList<'a> {
    /// Appends a path unless an earlier one takes all its requests. A regex is made to exclude the earlier prefixes.
    fn push(&mut self, mut new: ConvertedPath<'a>) {
        let has_prefix = |prefix: &str| self.matches.contains(&PathMatch::Prefix(prefix.to_owned()));
        let is_below = match &new.path {
            PathMatch::Prefix(path) => path.match_indices('/').any(|(slash, _)| has_prefix(&path[..slash])),
            PathMatch::Exact(_) | PathMatch::Regex(_) => false,
        };
        if is_below || has_prefix("/") {
            return;
        }

        if let PathMatch::Regex(text) = &new.path {
            let mut earlier = Vec::from_iter(overlapping(&self.prefixes, &literal_start(new.route)).flatten());
            earlier.sort();
            let excluded = Vec::from_iter(earlier.iter().map(|(_, prefix)| prefix.replace('.', "\\."))).join("|");
            let lookahead = if excluded.is_empty() { excluded } else { format!("(?!(?:{excluded})(?:/|$))") };
            new.path = PathMatch::Regex(format!("{lookahead}{}", whole_path(text)));
        }
        let is_new = self.matches.insert(new.path.clone());
        if !is_new {
            return;
        }

        if let PathMatch::Prefix(prefix) = &new.path {
            self.prefixes.entry(prefix.to_ascii_lowercase()).or_default().push((self.paths.len(), prefix.clone()));
        }
        self.paths.push(new);
    }
}

/// Makes a regex that is anchored only at the start match the whole path.
fn whole_path(regex: &str) -> String {
    // Translation writes an alternation outside all groups in this way.
    if regex.contains("|.*?") {
        return format!("(?:{regex}).*");
    }
    match regex.strip_suffix('$').filter(|rest| !rest.ends_with('\\')) {
        Some(rest) => rest.to_owned(),
        None if regex.ends_with("(.*)") || regex.ends_with("/.*") => regex.to_owned(),
        None => format!("{regex}.*"),
    }
}

/// Pads each regex with empty groups until it is longer than the later ones that may match the same request.
fn rank_regexes(all: &mut [ConvertedPath<'_>]) {
    // The length of the longest later regex with each literal start.
    let mut later: BTreeMap<String, usize> = BTreeMap::new();
    for one in all.iter_mut().rev() {
        let start = literal_start(one.route);
        let PathMatch::Regex(text) = &mut one.path else { continue };
        let longest = overlapping(&later, &start).copied().max();
        while Some(text.len()) <= longest {
            text.push_str("(?:)");
        }
        later.insert(start, text.len());
    }
}

/// Returns the lowercase text with which every request of a regex route starts.
fn literal_start(route: &Route<'_>) -> String {
    let text = if let PathMatch::Regex(text) = route.path { LiteralPrefix::of(text).text } else { String::new() };
    text.to_ascii_lowercase()
}

/// Returns the values whose key starts with `text`, or is a start of `text`.
fn overlapping<'m, T>(map: &'m BTreeMap<String, T>, text: &str) -> impl Iterator<Item = &'m T> {
    let shorter = text.char_indices().filter_map(move |(end, _)| map.get(&text[..end]));
    let from_text = map.range::<str, _>((Bound::Included(text), Bound::Unbounded));
    shorter.chain(from_text.take_while(move |(key, _)| key.starts_with(text)).map(|(_, value)| value))
}
