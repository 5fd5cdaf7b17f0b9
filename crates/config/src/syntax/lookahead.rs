//! Splits a path regex with negative lookaheads into regexes without them.
//!
//! After a literal prefix, a lookahead applies at one fixed offset. `/api/(?!internal)(.*)` therefore matches exactly
//! the paths that `/api/(.*)` matches and `/api/(?:internal)` does not, and both run in linear time.

use regex_syntax::ast::parse::ParserBuilder;
use regex_syntax::ast::{Ast, ErrorKind};

/// The maximum number of lookaheads in one regex. Each costs another parse.
const LOOKAHEADS_MAX: usize = 16;

/// A regex without its lookaheads.
pub(super) struct Split {
    /// The regex that a path must match. Its groups keep their numbers.
    pub(super) required: String,
    /// The regexes that a path must not match, one per lookahead.
    pub(super) excluded: Vec<String>,
}

/// Returns how often [`split`] parses `text` at most.
pub(super) fn parses(text: &str) -> usize {
    1 + text.matches("(?!").count().min(LOOKAHEADS_MAX)
}

/// Returns `None` if `text` is invalid, or has lookaround other than negative lookaheads after a literal prefix.
#[expect(clippy::disallowed_methods, reason = "the caller has charged for the parses")]
pub(super) fn split(text: &str, nesting_max: u32) -> Option<Split> {
    let mut text = text.to_owned();
    let mut starts = Vec::new();
    // The parser rejects lookaround but reports its position. `(?:` has the same length, so positions stay valid.
    let ast = loop {
        let error = match ParserBuilder::new().nest_limit(nesting_max).build().parse(&text) {
            Ok(ast) => break ast,
            Err(error) => error,
        };
        let opening = error.span().start.offset..error.span().end.offset;
        let is_negative = *error.kind() == ErrorKind::UnsupportedLookAround && text.get(opening.clone())? == "(?!";
        if !is_negative || starts.len() == LOOKAHEADS_MAX {
            return None;
        }
        starts.push(opening.start);
        text.replace_range(opening, "(?:");
    };
    let mut ends = Vec::new();
    scan_prefix(&ast, &starts, 0, &mut ends);
    if ends.len() != starts.len() {
        return None;
    }
    let mut required = String::new();
    let mut excluded = Vec::new();
    let mut from = 0;
    for (end, open_groups) in ends {
        required.push_str(text.get(from..end)?);
        excluded.push(format!("{required}{}", ")".repeat(open_groups)));
        // Zero repetitions match nothing, but the groups inside still count.
        required.push_str("{0}");
        from = end;
    }
    required.push_str(text.get(from..)?);
    Some(Split { required, excluded })
}

/// Collects the end offset and nesting depth of each lookahead in the literal prefix. Returns whether the prefix
/// continues after `ast`.
fn scan_prefix(ast: &Ast, starts: &[usize], depth: usize, ends: &mut Vec<(usize, usize)>) -> bool {
    match ast {
        Ast::Group(group) if starts.contains(&group.span.start.offset) => {
            ends.push((group.span.end.offset, depth));
            true
        }
        Ast::Group(group) => scan_prefix(&group.ast, starts, depth + 1, ends),
        Ast::Concat(concat) => concat.asts.iter().all(|ast| scan_prefix(ast, starts, depth, ends)),
        // An unescaped dot, as in `/v1.0/`, has a fixed length too.
        Ast::Empty(_) | Ast::Flags(_) | Ast::Literal(_) | Ast::Dot(_) | Ast::Assertion(_) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use crate::{Anchoring, MatchBudget, Pattern, PatternCompiler};

    #[test]
    fn lookaheads_exclude_paths_and_keep_group_numbers() {
        for (text, matched, group, captured, missed) in [
            ("/api/((?!internal|metrics).*)", "/api/x/internal", 1, "x/internal", "/api/metrics/x"),
            ("(?i)^/(?!api)(.*)", "/ap", 1, "ap", "/API"),
            ("/(?!(a|b)/)(.*)", "/ab", 2, "ab", "/b/c"),
            ("/(?!a)(?!b)x?(.*)", "/xb", 1, "b", "/b"),
            ("/(?!ab)(a)/?(?:.*)", "/a/b", 1, "a", "/ab"),
            ("/(?!x)(a(?!b)(.))", "/ac", 2, "c", "/ab"),
            (r"/v1.0/(?!.*\.map$)(.+)", "/v1.0/a.map/b", 1, "a.map/b", "/v1.0/a/b.map"),
            ("/a(?!$)", "/ab", 0, "/a", "/a"),
            (r"/[(?!]\(?!(.*)", "/!!x", 1, "x", "/x"),
        ] {
            let pattern = Pattern::of_path(text).unwrap_or_else(|why| panic!("{why}"));
            let budget = MatchBudget::default();
            assert!(pattern.is_match(matched.as_bytes(), &budget).unwrap(), "{text} misses {matched}");
            assert_eq!(pattern.captures(matched, &budget).unwrap().text(matched, group), captured, "{text}");
            assert!(!pattern.is_match(missed.as_bytes(), &budget).unwrap(), "{text} matches {missed}");
        }
    }

    #[test]
    fn lookaround_at_a_variable_position_is_rejected() {
        let many = format!("/{}", "(?!a)".repeat(17));
        for text in [
            "/.*(?!a)",
            "/a?(?!b)",
            "/(a|bc)(?!d)",
            "/((?!a).)*",
            "/(?!a)?",
            "/((?!a)b|c)",
            "/(?!a)|/b",
            "/(?!a(?!b))",
            "/(?!a)(?=b)",
            "/(?<!a)",
            "/(?!a",
            r"/(?!(a)\1)",
            &many,
        ] {
            assert!(Pattern::of_path(text).is_err(), "{text}");
        }
        for anchoring in [Anchoring::Value, Anchoring::Anywhere] {
            assert!(PatternCompiler::new(1 << 20).compile(anchoring, "(?!a)").is_err());
        }
    }
}
