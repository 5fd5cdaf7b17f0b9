//! Generates request paths that exercise a path of an Ingress.

use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, Hir, HirKind};

/// The maximum number of examples for one regex.
const EXAMPLES_MAX: usize = 8;
/// The maximum length of an example, in bytes.
const EXAMPLE_BYTES_MAX: usize = 1024;

/// Returns `path`, paths next to and below it, and other spellings of them.
pub(super) fn around(path: &str) -> Vec<String> {
    let path = path.trim_end_matches('/');
    let suffixes = ["", "/", "x", "/x", "/x/", "/1/x.png", "/x?q=1", ";x", "%2Fx", "//x"];
    let mut targets = Vec::from(suffixes.map(|suffix| format!("{path}{suffix}")));
    targets.extend([path.to_ascii_uppercase(), format!("{}/x", path.to_ascii_uppercase()), format!("/{path}/x")]);
    targets.retain(|target| target.starts_with('/'));
    targets
}

/// Returns paths that `regex` matches, or none if it is invalid. A lookahead counts as an optional group, so that
/// there are examples of what it excludes too.
#[expect(clippy::disallowed_methods, reason = "the regex is only parsed, and no server runs this")]
pub(super) fn matching(regex: &str) -> Vec<String> {
    let regex = regex.replace("(?!", "(?:|").replace("(?=", "(?:|");
    let parsed = ParserBuilder::new().unicode(false).utf8(false).build().parse(&regex);
    let mut paths = parsed.map(|hir| examples(&hir)).unwrap_or_default();
    paths.retain(|path| path.starts_with('/'));
    paths
}

fn examples(hir: &Hir) -> Vec<String> {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => vec![String::new()],
        HirKind::Literal(literal) => vec![String::from_utf8_lossy(&literal.0).into_owned()],
        HirKind::Class(class) => Vec::from_iter(member(class).map(String::from)),
        HirKind::Capture(group) => examples(&group.sub),
        HirKind::Alternation(parts) => parts.iter().flat_map(examples).take(EXAMPLES_MAX).collect(),
        HirKind::Concat(parts) => parts.iter().fold(vec![String::new()], |heads, part| join(&heads, &examples(part))),
        HirKind::Repetition(repetition) => {
            let times = repetition.min.max(1) as usize;
            let mut once = examples(&repetition.sub);
            once.retain(|text| text.len().saturating_mul(times) <= EXAMPLE_BYTES_MAX);
            let omitted = (repetition.min == 0).then(String::new);
            omitted.into_iter().chain(once.iter().map(|text| text.repeat(times))).take(EXAMPLES_MAX).collect()
        }
    }
}

/// Returns all combinations or, if those are too many, enough of them to use every head and every tail.
fn join(heads: &[String], tails: &[String]) -> Vec<String> {
    if heads.len() * tails.len() <= EXAMPLES_MAX {
        return heads.iter().flat_map(|head| tails.iter().map(move |tail| format!("{head}{tail}"))).collect();
    }
    let pairs = heads.iter().cycle().zip(tails.iter().cycle()).take(heads.len().max(tails.len()));
    pairs.map(|(head, tail)| format!("{head}{tail}")).collect()
}

/// Returns a character of the class that needs no escaping in a path.
fn member(class: &Class) -> Option<char> {
    let contains = |c: &char| match class {
        Class::Bytes(bytes) => bytes.iter().any(|range| (char::from(range.start())..=range.end().into()).contains(c)),
        Class::Unicode(chars) => chars.iter().any(|range| (range.start()..=range.end()).contains(c)),
    };
    "x1".chars().chain('a'..='z').chain('0'..='9').chain('A'..='Z').chain("-_./~".chars()).find(contains)
}

#[cfg(test)]
mod tests {
    use config::{MatchBudget, Pattern};

    use super::*;

    #[test]
    fn examples_match_their_regex_and_cover_each_alternative() {
        for (regex, wanted) in [
            ("/(api|ws)/(private|peers)(.*)", &["/api/private", "/api/peers", "/ws/private", "/ws/peersx"][..]),
            ("/shop(/|$)(.*)", &["/shop", "/shop/x"]),
            (r"^/v[0-9]+/id/\d{3}\.(json|xml)$", &["/v1/id/111.json", "/v1/id/111.xml"]),
            ("/(aa|bb|cc)/(dd|ee|ff|gg)", &["/aa/dd", "/bb/ee", "/cc/ff", "/aa/gg"]),
            ("/v1.0", &["/v1x0"]),
        ] {
            let paths = matching(regex);
            assert!(wanted.iter().all(|path| paths.iter().any(|it| it == path)), "{regex}: {paths:?}");
            let pattern = Pattern::of_path(regex).unwrap();
            assert!(wanted.iter().all(|path| pattern.is_match(path.as_bytes(), &MatchBudget::default()).unwrap()));
        }
        assert_eq!(matching("/api/(?!internal)"), ["/api/", "/api/internal"]);
    }

    #[test]
    fn invalid_and_huge_regexes_have_few_short_examples() {
        for regex in ["/(", "/((a{1000}){1000}){1000}", "/a{4294967295}", &"/(aa|bb)".repeat(100), &"(".repeat(9999)] {
            let paths = matching(regex);
            assert!(paths.len() <= EXAMPLES_MAX && paths.iter().all(|path| path.len() < 1000), "{regex}");
        }
    }
}
