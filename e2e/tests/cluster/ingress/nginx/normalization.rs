//! These deliberate differences in path normalization cannot be reproduced by an nginx configuration.

use super::Seen;

/// The path of a request.
pub(super) struct Path<'a> {
    pub(super) written: &'a str,
    /// The nginx locations for the path and for its [`other_reading`].
    pub(super) routes: [Option<String>; 2],
}

/// Rewrites a path so that nginx parses it as other servers do: `//` is not merged, `%2F` is not a separator, and `;`
/// starts parameters.
pub(super) fn other_reading(path: &str) -> String {
    path.split(';').next().unwrap_or_default().replace("//", "/~/").replace("%2F", "~2F")
}

/// Whether a class explains a difference: the path, what nginx did, and what we did.
type Explains = fn(&Path<'_>, &Seen, &Seen) -> bool;

/// The classes, by name.
pub(super) const SPELLINGS: [(&str, Explains); 6] = [
    ("AmbiguousPath", |path, _, ours| {
        is_refused(ours) && ["..;", "\\", "%0A"].iter().any(|odd| path.written.contains(odd))
    }),
    ("AmbiguousSeparator", |Path { routes: [one, other], .. }, _, ours| {
        let unrouted = other.is_none() && ours["status"] == "404" && !ours.contains_key("> @pod");
        one != other && (is_refused(ours) || unrouted)
    }),
    ("DotsByRewrite", |Path { written: path, .. }, theirs, ours| {
        let has_dots = |path: &str| path.split(['/', '?']).any(|segment| segment == ".." || segment == ".");
        is_refused(ours) && !has_dots(path) && theirs.get("> @target").is_some_and(|target| has_dots(target))
    }),
    ("DotsResolved", |_, theirs, ours| {
        let resolved = |target: &str| {
            ["/./", "/y/../", "/y/%2e%2E/"].iter().fold(target.to_owned(), |target, dots| target.replace(dots, "/"))
        };
        changed(theirs, &["> @target"], resolved) == *ours
    }),
    ("EscapesInGroups", |Path { written: path, .. }, theirs, ours| {
        path.contains(['%', '&', ';'])
            && is_rewritten(path, theirs)
            && changed(theirs, FILLED, decoded) == changed(ours, FILLED, decoded)
    }),
    ("EmptySegmentInGroups", |Path { written: path, .. }, theirs, ours| {
        let merged = |text: &str| {
            let mut characters: Vec<char> = text.replace("?from=/", "?from=").chars().collect();
            characters.dedup_by(|one, other| (*one, *other) == ('/', '/'));
            characters.into_iter().collect()
        };
        path.contains("//")
            && is_rewritten(path, theirs)
            && changed(theirs, FILLED, merged) == changed(ours, FILLED, merged)
    }),
];

/// The fields into which capture groups are substituted.
const FILLED: &[&str] = &["> @target", "> x-forwarded-prefix", "< location"];

fn is_refused(seen: &Seen) -> bool {
    seen["status"] == "400" && !seen.contains_key("> @pod")
}

fn is_rewritten(path: &str, seen: &Seen) -> bool {
    seen.contains_key("> x-forwarded-prefix") || !seen.values().any(|value| value.starts_with(path))
}

fn changed(seen: &Seen, names: &[&str], change: impl Fn(&str) -> String) -> Seen {
    let mut seen = seen.clone();
    seen.iter_mut().filter(|(name, _)| names.contains(&name.as_str())).for_each(|(_, value)| *value = change(value));
    seen
}

fn decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}
