//! Compiles size-limited, linear-time regular expressions for paths and values.

use std::ops::Range;

use regex_automata::meta::{Config, Regex};
use regex_automata::util::captures::Captures as Slots;
use regex_automata::{Anchored, Input};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Hir, Look};

use super::lookahead::{self, Split};
use crate::limits::MATCH_TEXT_BYTES_MAX;

/// The memory limit of one compiled regex.
const PATTERN_BYTES_MAX: usize = 1 << 20;
/// How deep groups may nest.
const NESTING_MAX: u32 = 64;

/// A compiled expression.
#[derive(Clone, Debug)]
pub struct Pattern {
    regex: Regex,
    /// Matches what the negative lookaheads exclude.
    excluded: Option<Regex>,
}

/// The capture groups of a path match. Group 0 is the whole match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Captures(Vec<Option<Range<usize>>>);

impl Captures {
    /// Returns the text of a group, or `""` if the group does not exist or did not participate.
    pub fn text<'p>(&self, path: &'p str, group: usize) -> &'p str {
        self.0.get(group).cloned().flatten().and_then(|range| path.get(range)).unwrap_or("")
    }

    /// Translates the byte offsets of the groups, so that they refer to another encoding of the path.
    pub fn map_offsets(self, map: impl Fn(usize) -> usize) -> Captures {
        Captures(self.0.into_iter().map(|group| group.map(|range| map(range.start)..map(range.end))).collect())
    }
}

impl Pattern {
    /// Compiles a path regex, anchored at the start. Negative lookaheads are supported after a literal prefix.
    ///
    /// Classes are ASCII-only, like normalized paths: a Unicode `\w{3,40}` would take a megabyte. `.` matches a
    /// newline, so that `%0A` cannot hide the rest of a decoded path.
    pub fn of_path(text: &str) -> Result<Pattern, String> {
        let build = |parts: &[String]| compile(text, parts, false, |hir| vec![Hir::look(Look::Start), hir]);
        let may_look_ahead = text.len() <= MATCH_TEXT_BYTES_MAX && text.contains("(?!");
        // If the split fails, the parser reports why.
        let Split { required, excluded } = may_look_ahead
            .then(|| lookahead::split(text, NESTING_MAX))
            .flatten()
            .unwrap_or_else(|| Split { required: text.to_owned(), excluded: Vec::new() });
        let regex = build(&[required])?;
        Ok(Pattern { regex, excluded: (!excluded.is_empty()).then(|| build(&excluded)).transpose()? })
    }

    /// Compiles a regex that must match a whole value. Classes are ASCII-only, as for paths.
    pub fn of_value(text: &str) -> Result<Pattern, String> {
        let regex = compile(text, &[text], false, |hir| vec![Hir::look(Look::Start), hir, Hir::look(Look::End)])?;
        Ok(Pattern { regex, excluded: None })
    }

    /// Compiles an unanchored regex.
    pub fn anywhere(text: &str) -> Result<Pattern, String> {
        Ok(Pattern { regex: compile(text, &[text], true, |hir| vec![hir])?, excluded: None })
    }

    /// Compiles an unanchored regex for arbitrary bytes. Classes are ASCII-only, so `.` also matches invalid UTF-8.
    pub fn of_part(text: &str) -> Result<Pattern, String> {
        Ok(Pattern { regex: compile(text, &[text], false, |hir| vec![hir])?, excluded: None })
    }

    /// Returns the memory usage in bytes.
    pub fn bytes(&self) -> usize {
        self.regex.memory_usage() + self.excluded.as_ref().map_or(0, Regex::memory_usage)
    }

    /// Returns whether the regex matches `text`.
    pub fn is_match(&self, text: &[u8]) -> bool {
        self.regex.is_match(text) && !self.excludes(text)
    }

    /// Returns whether a negative lookahead rules out `text`.
    pub fn excludes(&self, text: &[u8]) -> bool {
        self.excluded.as_ref().is_some_and(|excluded| excluded.is_match(text))
    }

    /// Returns the capture groups for a `path` that matches.
    pub fn captures(&self, path: impl AsRef<[u8]>) -> Captures {
        let mut slots: Slots = self.regex.create_captures();
        self.regex.search_captures(&Input::new(&path).anchored(Anchored::Yes), &mut slots);
        Captures(slots.iter().map(|span| span.map(|span| span.range())).collect())
    }
}

/// Compiles a regex that matches if any of `parts` does. Errors name `text`, which the parts are derived from.
fn compile(
    text: &str,
    parts: &[impl AsRef<str>],
    unicode: bool,
    anchor: impl Fn(Hir) -> Vec<Hir>,
) -> Result<Regex, String> {
    if text.len() > MATCH_TEXT_BYTES_MAX {
        return Err(format!("the regex is longer than {MATCH_TEXT_BYTES_MAX} bytes"));
    }
    let mut parser = ParserBuilder::new();
    parser.nest_limit(NESTING_MAX).unicode(unicode).utf8(unicode).dot_matches_new_line(!unicode);
    let mut hirs = Vec::new();
    for part in parts {
        let hir = parser.build().parse(part.as_ref());
        // Anchors are added after parsing so that the pattern cannot escape them.
        hirs.push(Hir::concat(anchor(hir.map_err(|e| format!("regex {text:?} does not parse: {}", reason(&e)))?)));
    }
    let config = Config::new()
        .utf8_empty(unicode)
        .nfa_size_limit(Some(PATTERN_BYTES_MAX))
        .onepass_size_limit(Some(PATTERN_BYTES_MAX / 4))
        .hybrid_cache_capacity(PATTERN_BYTES_MAX / 4)
        .dfa(false);
    let regex = Regex::builder().configure(config).build_many_from_hir(&hirs);
    regex.map_err(|_| format!("regex {text:?} is too large to compile"))
}

/// Returns the parser's error without its multi-line source excerpt.
fn reason(error: &regex_syntax::Error) -> String {
    match error {
        regex_syntax::Error::Parse(e) => e.kind().to_string(),
        regex_syntax::Error::Translate(e) => e.kind().to_string(),
        _ => "unknown error".to_owned(),
    }
}

/// A prefix of every path that a regex matches, at worst `/`. It avoids most regex searches and replaces a regex that
/// fails to compile, so it may be too short but never too long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiteralPrefix {
    /// The text.
    pub text: String,
    /// Whether matching is case-insensitive.
    pub any_case: bool,
    /// The condition on the rest of the path.
    pub rest: Rest,
}

/// What a regex requires after its [`LiteralPrefix`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// Anything may follow.
    Anything,
    /// The path must end.
    Nothing,
    /// The compiled regex must be evaluated.
    Expression,
}

impl LiteralPrefix {
    /// Extracts the prefix of a regex, which may be invalid.
    pub fn of(expression: &str) -> LiteralPrefix {
        let folded = expression.strip_prefix("(?i)");
        let (any_case, body) = (folded.is_some(), folded.unwrap_or(expression));
        let mut rest = body.strip_prefix('^').unwrap_or(body).as_bytes();
        let mut text = String::new();
        while let Some((literal, after)) = next_literal(rest) {
            text.push(char::from(literal));
            rest = after;
        }
        if !text.starts_with('/') || has_top_level_alternation(rest) {
            return LiteralPrefix { text: "/".to_owned(), any_case, rest: Rest::Expression };
        }
        let rest = match rest {
            b"" => Rest::Anything,
            b"$" => Rest::Nothing,
            _ => Rest::Expression,
        };
        LiteralPrefix { text, any_case, rest }
    }

    /// Returns whether the regex can match `path`. The result is exact unless the rest is [`Rest::Expression`].
    pub fn admits(&self, path: &[u8]) -> bool {
        let text = self.text.as_bytes();
        path.split_at_checked(text.len()).is_some_and(|(start, rest)| {
            (self.rest != Rest::Nothing || rest.is_empty())
                && if self.any_case { start.eq_ignore_ascii_case(text) } else { start == text }
        })
    }
}

/// Splits off a required leading literal character.
fn next_literal(expression: &[u8]) -> Option<(u8, &[u8])> {
    let is_plain = |byte: &u8| b"-_~/:@!&',;=%".contains(byte);
    let (literal, rest) = match expression {
        [b'\\', byte, rest @ ..] if is_plain(byte) || b".$()*+".contains(byte) => (*byte, rest),
        [byte, rest @ ..] if is_plain(byte) || byte.is_ascii_alphanumeric() => (*byte, rest),
        _ => return None,
    };
    // A repeated character may be absent. In PCRE, a comment, `\E` or `\Q\E` can precede the quantifier.
    let may_repeat =
        matches!(rest, [b'*' | b'+' | b'?' | b'{', ..] | [b'(', b'?', b'#', ..] | [b'\\', b'E' | b'Q', ..]);
    (!may_repeat).then_some((literal, rest))
}

/// Returns whether there may be a `|` outside all groups, erring toward true.
fn has_top_level_alternation(mut rest: &[u8]) -> bool {
    let (mut groups, mut in_class) = (0_usize, false);
    loop {
        match rest {
            [] => return false,
            // PCRE's quoting, control characters, verbs and callouts can hide a parenthesis.
            [b'\\', b'Q' | b'E' | b'c', ..] | [b'(', b'*', ..] | [b'(', b'?', b'C', ..] => return rest.contains(&b'|'),
            [b'\\', _, ..] => rest = &rest[1..],
            // Comments, classes in classes and a `]` that closes nothing can hide a parenthesis.
            [b'#', ..] | [b'[', b']' | b'\t'..=b' ', ..] | [b'[', b'^', b']' | b'\t'..=b' ', ..] => {
                return rest.contains(&b'|');
            }
            [b'[', ..] if in_class => return rest.contains(&b'|'),
            [b'[', ..] => in_class = true,
            [b']', ..] => in_class = false,
            _ if in_class => {}
            [b'(', ..] => groups += 1,
            [b')', ..] => groups = groups.saturating_sub(1),
            [b'|', ..] if groups == 0 => return true,
            _ => {}
        }
        rest = &rest[1..];
    }
}
