//! These deliberate differences in path normalization cannot be reproduced by an nginx configuration.

use std::collections::BTreeSet;

use super::Seen;

/// The path of a request.
pub(super) struct Path<'a> {
    pub(super) written: &'a str,
    /// Whether one of its [`interpretations`] has a check that nginx does not apply to it.
    pub(super) bypasses: bool,
    /// What nginx does if `%0A` is replaced with `~`.
    pub(super) with_tilde: Seen,
}

/// Rewrites a path so that nginx parses it as other servers do.
pub(super) fn interpretations(path: &str) -> BTreeSet<String> {
    let decoded = path.replace("%2F", "/");
    let after_authority = decoded.strip_prefix("//").map(|rest| rest.find('/').map_or("/", |at| &rest[at..]));
    let paths = [
        path.replace("//", "/~/").replace("%2F", "~2F"),
        path.split(';').next().unwrap_or_default().to_owned(),
        path.replace("%0A", ""),
        after_authority.unwrap_or(path).to_owned(),
        // nginx would resolve `/a/.` to `/a/`, which restores the trailing slash.
        without_dot_segments(path),
        path.to_owned(),
    ];
    // `/Bar` is the only generated route with an upper-case letter.
    let cases = |path: String| {
        let mut lower = path.to_ascii_lowercase();
        for letter in ('A'..='Z').chain('a'..='z') {
            lower = lower.replace(&format!("%{:x}", u32::from(letter)), &letter.to_ascii_lowercase().to_string());
        }
        [lower.replacen("bar", "Bar", 1), lower, path]
    };
    let slashes = |path: String| match path.replace("%2F", "/").trim_end_matches('/') {
        "" => vec![path],
        trimmed => vec![trimmed.to_owned(), format!("{trimmed}/"), path],
    };
    paths.into_iter().flat_map(cases).flat_map(slashes).collect()
}

/// Whether a class explains a difference: the path, what nginx did, and what we did.
type Explains = fn(&Path<'_>, &Seen, &Seen) -> bool;

/// The classes, by name.
pub(super) const SPELLINGS: [(&str, Explains); 7] = [
    ("AmbiguousPath", |path, _, ours| is_refused(ours) && ["..;", "\\"].iter().any(|odd| path.written.contains(odd))),
    ("AmbiguousRoute", |path, _, ours| path.bypasses && is_refused(ours)),
    ("NewlineInRegex", |path, _, ours| {
        let restored = path.with_tilde.iter().map(|(name, value)| (name.clone(), value.replace('~', "%0A")));
        path.written.contains("%0A") && restored.collect::<Seen>() == *ours
    }),
    ("DotsByRewrite", |Path { written: path, .. }, theirs, ours| {
        let has_dots = |path: &str| path.split(['/', '?']).any(|segment| segment == ".." || segment == ".");
        is_refused(ours) && !has_dots(path) && theirs.get("> @target").is_some_and(|target| has_dots(target))
    }),
    ("DotsResolved", |_, theirs, ours| changed(theirs, &["> @target"], without_dot_segments) == *ours),
    ("EscapesInGroups", |Path { written: path, .. }, theirs, ours| {
        path.contains(['%', '&', ';'])
            && is_rewritten(path, theirs)
            && changed(theirs, FILLED, decoded) == changed(ours, FILLED, decoded)
    }),
    ("EmptySegmentInGroups", |Path { written: path, .. }, theirs, ours| {
        let merged = |text: &str| {
            let mut characters: Vec<char> = decoded(text).chars().collect();
            characters.dedup_by(|one, other| (*one, *other) == ('/', '/'));
            String::from_iter(characters).replace("?from=/", "?from=")
        };
        (path.contains("//") || path.contains("%2F"))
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

/// Resolves the dot segments that generated requests contain.
fn without_dot_segments(target: &str) -> String {
    ["/./", "/y/../", "/y/%2e%2E/"].iter().fold(target.to_owned(), |target, dots| target.replace(dots, "/"))
}

fn decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}
