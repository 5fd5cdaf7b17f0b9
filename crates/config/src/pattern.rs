//! Regular expressions with bounds, in linear time: of paths (anchored at the start) and of values (anchored at both ends).

use std::ops::Range;

use regex_automata::meta::{Config, Regex};
use regex_automata::util::captures::Captures as Slots;
use regex_automata::{Anchored, Input};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Hir, Look};

use crate::limits::MATCH_TEXT_BYTES_MAX;

/// The most memory of one compiled expression, in bytes.
const PATTERN_BYTES_MAX: usize = 1 << 20;
/// How deep groups may nest.
const NESTING_MAX: u32 = 64;

/// A compiled expression.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

/// The parts of a path that the groups of an expression took. Group 0 is the whole match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Captures(Vec<Option<Range<usize>>>);

impl Captures {
    /// The text of a group in the path that was matched; empty when the group took no part or does not exist.
    pub fn text<'p>(&self, path: &'p str, group: usize) -> &'p str {
        self.0.get(group).cloned().flatten().and_then(|range| path.get(range)).unwrap_or("")
    }
}

impl Pattern {
    /// An expression for paths: it must match from the first character on, and may end anywhere. It reads bytes, and its classes
    /// are those of ASCII: a path holds nothing else, and `\w{3,40}` of all scripts would take a megabyte.
    pub fn of_path(text: &str) -> Result<Pattern, String> {
        Pattern::build(text, false, |hir| vec![Hir::look(Look::Start), hir])
    }

    /// An expression for values: it must match the whole value.
    pub fn of_value(text: &str) -> Result<Pattern, String> {
        Pattern::build(text, true, |hir| vec![Hir::look(Look::Start), hir, Hir::look(Look::End)])
    }

    /// An expression that is searched for: it may begin and end anywhere.
    pub fn anywhere(text: &str) -> Result<Pattern, String> {
        Pattern::build(text, true, |hir| vec![hir])
    }

    // The anchors are put around the parsed expression, so no text can reach out of them.
    fn build(text: &str, unicode: bool, anchor: impl FnOnce(Hir) -> Vec<Hir>) -> Result<Pattern, String> {
        if text.len() > MATCH_TEXT_BYTES_MAX {
            return Err(format!("the expression is longer than {MATCH_TEXT_BYTES_MAX} bytes"));
        }
        let hir = ParserBuilder::new()
            .nest_limit(NESTING_MAX)
            .unicode(unicode)
            .utf8(unicode)
            .build()
            .parse(text)
            .map_err(|e| format!("the expression {text:?} cannot be read: {}", reason(&e)))?;
        let config = Config::new()
            .utf8_empty(unicode)
            .nfa_size_limit(Some(PATTERN_BYTES_MAX))
            .onepass_size_limit(Some(PATTERN_BYTES_MAX / 4))
            .hybrid_cache_capacity(PATTERN_BYTES_MAX / 4)
            .dfa(false);
        let regex = Regex::builder()
            .configure(config)
            .build_from_hir(&Hir::concat(anchor(hir)))
            .map_err(|_| format!("the expression {text:?} is too large when it is built"))?;
        Ok(Pattern(regex))
    }

    /// The memory it holds, in bytes.
    pub fn bytes(&self) -> usize {
        self.0.memory_usage()
    }

    /// Whether it matches.
    pub fn is_match(&self, text: &[u8]) -> bool {
        self.0.is_match(text)
    }

    /// What its groups take of a path.
    pub fn captures(&self, path: &str) -> Captures {
        let mut slots: Slots = self.0.create_captures();
        self.0.search_captures(&Input::new(path).anchored(Anchored::Yes), &mut slots);
        Captures(slots.iter().map(|span| span.map(|span| span.range())).collect())
    }
}

/// What is wrong with an expression, without the drawing that the parser adds.
fn reason(error: &regex_syntax::Error) -> String {
    match error {
        regex_syntax::Error::Parse(e) => e.kind().to_string(),
        regex_syntax::Error::Translate(e) => e.kind().to_string(),
        _ => "unknown fault".to_owned(),
    }
}

/// A text that every match of an expression of paths begins with, at worst `/`. It spares most searches, and stands in for
/// an expression that cannot be built; so it may be too short but never too long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiteralPrefix {
    /// The text.
    pub text: String,
    /// Its case does not matter.
    pub any_case: bool,
    /// What the expression asks of the rest of the path.
    pub rest: Rest,
}

/// What an expression asks for behind its [`LiteralPrefix`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// Anything may follow.
    Anything,
    /// The path must end.
    Nothing,
    /// Only the built expression can tell.
    Expression,
}

impl LiteralPrefix {
    /// That of an expression, which need not be a valid one.
    pub fn of(expression: &str) -> LiteralPrefix {
        let folded = expression.strip_prefix("(?i)");
        let (any_case, body) = (folded.is_some(), folded.unwrap_or(expression));
        let mut rest = body.strip_prefix('^').unwrap_or(body).as_bytes();
        let mut text = String::new();
        while let Some((literal, after)) = next_literal(rest) {
            text.push(char::from(literal));
            rest = after;
        }
        if !text.starts_with('/') || may_begin_otherwise(rest) {
            return LiteralPrefix { text: "/".to_owned(), any_case, rest: Rest::Expression };
        }
        let rest = match rest {
            b"" => Rest::Anything,
            b"$" => Rest::Nothing,
            _ => Rest::Expression,
        };
        LiteralPrefix { text, any_case, rest }
    }

    /// Whether the expression may match a path; unless the rest is an expression, whether it does.
    pub fn admits(&self, path: &[u8]) -> bool {
        let text = self.text.as_bytes();
        path.split_at_checked(text.len()).is_some_and(|(start, rest)| {
            (self.rest != Rest::Nothing || rest.is_empty())
                && if self.any_case { start.eq_ignore_ascii_case(text) } else { start == text }
        })
    }
}

/// The character that must come first, and what is left of the expression.
fn next_literal(expression: &[u8]) -> Option<(u8, &[u8])> {
    let is_plain = |byte: &u8| b"-_~/:@!&',;=%".contains(byte);
    let (literal, rest) = match expression {
        [b'\\', byte, rest @ ..] if is_plain(byte) || b".$()*+".contains(byte) => (*byte, rest),
        [byte, rest @ ..] if is_plain(byte) || byte.is_ascii_alphanumeric() => (*byte, rest),
        _ => return None,
    };
    // A repeated character may be absent.
    (!matches!(rest.first(), Some(b'*' | b'+' | b'?' | b'{'))).then_some((literal, rest))
}

/// Whether a `|` may stand outside all groups. In doubt it does.
fn may_begin_otherwise(mut rest: &[u8]) -> bool {
    let (mut groups, mut in_class) = (0_usize, false);
    loop {
        match rest {
            [] => return false,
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
