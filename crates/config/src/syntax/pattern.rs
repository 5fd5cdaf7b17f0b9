//! Checks and compiles every regex of a tenant or a fleet.
//!
//! Parsing decides whether a regex is valid and how large it is, in time linear in its text. So the controller only
//! checks regexes, and a proxy compiles those that a budget has admitted.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use regex_automata::nfa::thompson::{Compiler, Config, WhichCaptures};
use regex_syntax::ast::parse::ParserBuilder;
use regex_syntax::hir::translate::TranslatorBuilder;
use regex_syntax::hir::{Hir, HirKind, Look, Repetition};

use super::automaton::{Automaton, Case, MatchBudget, OverBudget};
use super::lookahead::{self, Split};
use super::pattern_error::PatternError;
use super::{regex_cost, required_text};
use crate::limits::{MATCH_TEXT_BYTES_MAX, PATTERN_BYTES_MAX};

/// How deep groups may nest.
const NESTING_MAX: u32 = 64;

/// The regexes that are in use. A resource that is loaded again, or copied to several hosts, compiles nothing.
static IN_USE: Mutex<BTreeMap<Source, Weak<Compiled>>> = Mutex::new(BTreeMap::new());

type Source = (Anchoring, Arc<str>);

fn in_use() -> MutexGuard<'static, BTreeMap<Source, Weak<Compiled>>> {
    IN_USE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A compiled regex.
///
/// It matches bytes, and its classes are ASCII-only, as in nginx. `.` matches a newline, so that `%0A` cannot hide the
/// rest of a decoded path.
#[derive(Clone, Debug)]
pub struct Pattern(Arc<Compiled>);

#[derive(Debug)]
struct Compiled {
    source: Source,
    required: Automaton,
    /// Matches what the negative lookaheads exclude.
    excluded: Option<Automaton>,
    required_text: Box<[u8]>,
    bytes: usize,
}

impl Drop for Compiled {
    fn drop(&mut self) {
        let mut all = in_use();
        // Another thread may have compiled the same text meanwhile.
        if all.get(&self.source).is_some_and(|known| known.strong_count() == 0) {
            all.remove(&self.source);
        }
    }
}

/// A valid regex, with the alternatives for each automaton of [`Compiled`].
struct Parsed {
    required: Vec<Hir>,
    excluded: Vec<Hir>,
    bytes: usize,
}

/// Where a regex must match.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Anchoring {
    /// At the start of a path. It has capture groups, and may have negative lookaheads after a literal prefix.
    Path,
    /// The whole value.
    Value,
    /// Any part of the text.
    Anywhere,
}

/// Checks or compiles the regexes of one object within a combined limit, in the unit of [`Pattern::bytes`].
#[derive(Debug)]
pub struct PatternCompiler {
    limit: usize,
    /// Includes the work for regexes that turned out to be invalid.
    used: usize,
    /// The value of `used` at which the current regex is too large.
    pattern_limit: usize,
    is_full: bool,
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

impl PatternCompiler {
    /// Creates a compiler for regexes of `limit` bytes in total.
    pub fn new(limit: usize) -> PatternCompiler {
        PatternCompiler { limit, used: 0, pattern_limit: 0, is_full: false }
    }

    /// Returns the cost of all work so far, in bytes.
    pub fn used(&self) -> usize {
        self.used
    }

    /// Returns the [`Pattern::bytes`] of a regex without compiling it.
    ///
    /// # Errors
    /// Fails if the regex is invalid or too large, or with [`PatternError::Full`].
    pub fn check(&mut self, anchoring: Anchoring, text: &str) -> Result<usize, PatternError> {
        self.parse(anchoring, text).map(|parsed| parsed.bytes)
    }

    /// Compiles a regex, or shares an equal one that is in use.
    ///
    /// # Errors
    /// Fails if [`PatternCompiler::check`] would.
    pub fn compile(&mut self, anchoring: Anchoring, text: &str) -> Result<Pattern, String> {
        let source = (anchoring, Arc::from(text));
        let known = in_use().get(&source).and_then(Weak::upgrade);
        if let Some(known) = known {
            self.pattern_limit = self.used + PATTERN_BYTES_MAX;
            self.charge(known.bytes).map_err(|error| error.quoting(text))?;
            return Ok(Pattern(known));
        }

        let Parsed { required, excluded, bytes } = self.parse(anchoring, text).map_err(|error| error.quoting(text))?;
        let groups = if anchoring == Anchoring::Path { WhichCaptures::All } else { WhichCaptures::None };
        let required_text = match &required[..] {
            [hir] if anchoring == Anchoring::Path => required_text::of(hir),
            _ => Box::default(),
        };
        let required = build(&required, groups)?;
        let excluded = if excluded.is_empty() { None } else { Some(build(&excluded, WhichCaptures::None)?) };
        let compiled = Arc::new(Compiled { source: source.clone(), required, excluded, required_text, bytes });
        in_use().insert(source, Arc::downgrade(&compiled));
        Ok(Pattern(compiled))
    }

    fn parse(&mut self, anchoring: Anchoring, text: &str) -> Result<Parsed, PatternError> {
        if text.len() > MATCH_TEXT_BYTES_MAX {
            return Err(PatternError::TooLong);
        }
        let before = self.used;
        self.pattern_limit = before + PATTERN_BYTES_MAX;

        let mut split = None;
        if anchoring == Anchoring::Path && text.contains("(?!") {
            self.charge(lookahead::parses(text) * text.len() * regex_cost::TEXT_BYTE)?;
            split = lookahead::split(text, NESTING_MAX);
        }
        // If the split fails, the parser reports why.
        let Split { required, excluded } =
            split.unwrap_or_else(|| Split { required: text.to_owned(), excluded: Vec::new() });

        let required = self.parse_parts(&[required], anchoring)?;
        let excluded = self.parse_parts(&excluded, anchoring)?;
        Ok(Parsed { required, excluded, bytes: self.used - before })
    }

    /// Parses the alternatives of one automaton.
    #[expect(clippy::disallowed_methods, reason = "this is where regexes are parsed")]
    fn parse_parts(&mut self, parts: &[String], anchoring: Anchoring) -> Result<Vec<Hir>, PatternError> {
        let invalid = |why: &dyn Display| PatternError::Syntax(why.to_string());
        let mut hirs = Vec::new();
        for part in parts {
            self.charge(regex_cost::AUTOMATON + part.len() * regex_cost::TEXT_BYTE)?;
            let ast = ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(part);
            let ast = ast.map_err(|error| invalid(error.kind()))?;

            let cost = regex_cost::of_translation(&ast).map_err(PatternError::Unsupported)?;
            self.charge(cost)?;
            let mut translator = TranslatorBuilder::new().unicode(false).utf8(false).dot_matches_new_line(true).build();
            let hir = translator.translate(part, &ast).map_err(|error| invalid(error.kind()))?;

            // Anchors are added after parsing so that the pattern cannot escape them.
            hirs.push(match anchoring {
                Anchoring::Path => Hir::concat(vec![Hir::look(Look::Start), hir]),
                Anchoring::Value => Hir::concat(vec![Hir::look(Look::Start), hir, Hir::look(Look::End)]),
                Anchoring::Anywhere => without_optional_start(hir),
            });
        }
        self.charge(regex_cost::of_automaton(&hirs))?;
        Ok(hirs)
    }

    /// Admits the next stage of compiling a regex.
    fn charge(&mut self, cost: usize) -> Result<(), PatternError> {
        let used = self.used.saturating_add(cost);
        if used > self.pattern_limit {
            return Err(PatternError::TooLarge);
        }
        self.is_full |= used > self.limit;
        if self.is_full {
            return Err(PatternError::Full);
        }
        self.used = used;
        Ok(())
    }
}

/// Builds an automaton that matches if any of `alternatives` does.
#[expect(clippy::disallowed_methods, reason = "this is where regexes are compiled")]
fn build(alternatives: &[Hir], groups: WhichCaptures) -> Result<Automaton, String> {
    let config = Config::new().utf8(false).which_captures(groups);
    let nfa = Compiler::new().configure(config).build_many_from_hir(alternatives);
    nfa.map(Automaton::new).map_err(|error| format!("the regex does not compile: {error}"))
}

/// Removes a leading `.*` or the like, which cannot change whether an unanchored regex matches. In a list such as
/// `.*bot|.*spider`, it would make the search try every entry at every position.
fn without_optional_start(hir: Hir) -> Hir {
    match hir.into_kind() {
        HirKind::Empty | HirKind::Repetition(Repetition { min: 0, .. }) => Hir::empty(),
        HirKind::Capture(group) => without_optional_start(*group.sub),
        HirKind::Alternation(parts) => Hir::alternation(parts.into_iter().map(without_optional_start).collect()),
        HirKind::Concat(parts) => {
            let mut parts = parts.into_iter();
            Hir::concat(parts.next().map(without_optional_start).into_iter().chain(parts).collect())
        }
        HirKind::Repetition(repetition) => Hir::repetition(repetition),
        HirKind::Literal(literal) => Hir::literal(literal.0),
        HirKind::Class(class) => Hir::class(class),
        HirKind::Look(look) => Hir::look(look),
    }
}

impl Pattern {
    /// Separates the literals of [`Pattern::required_text`].
    pub const GAP: u8 = required_text::GAP;

    /// Compiles a single regex with [`Anchoring::Path`]. Several of one object need a [`PatternCompiler`].
    pub fn of_path(text: &str) -> Result<Pattern, String> {
        PatternCompiler::new(PATTERN_BYTES_MAX).compile(Anchoring::Path, text)
    }

    /// Compiles a single regex with [`Anchoring::Anywhere`].
    pub fn anywhere(text: &str) -> Result<Pattern, String> {
        PatternCompiler::new(PATTERN_BYTES_MAX).compile(Anchoring::Anywhere, text)
    }

    /// Fails if [`Pattern::anywhere`] would, without compiling the regex.
    pub fn check_anywhere(text: &str) -> Result<(), PatternError> {
        PatternCompiler::new(PATTERN_BYTES_MAX).check(Anchoring::Anywhere, text).map(drop)
    }

    /// Returns an upper bound of the memory in bytes, which also counts the time to compile the regex. Searches add
    /// nothing that outlives them.
    pub fn bytes(&self) -> usize {
        self.0.bytes
    }

    /// Returns [`Pattern::bytes`], or the work that rejects the regex. It only parses `text`.
    pub fn estimate(anchoring: Anchoring, text: &str) -> usize {
        let mut compiler = PatternCompiler::new(PATTERN_BYTES_MAX);
        compiler.check(anchoring, text).unwrap_or(compiler.used)
    }

    /// Returns the literals that every matching path contains in some ASCII case, whatever the [`Case`] of the search.
    /// They are in lower case, and separated by [`Pattern::GAP`]. There are none without [`Anchoring::Path`].
    pub fn required_text(&self) -> &[u8] {
        &self.0.required_text
    }

    /// Returns whether the regex matches `text`.
    pub fn is_match(&self, text: &[u8], budget: &MatchBudget) -> Result<bool, OverBudget> {
        self.is_match_in(Case::Sensitive, text, budget)
    }

    /// Returns whether a negative lookahead rules out `text`.
    pub fn excludes(&self, text: &[u8], budget: &MatchBudget) -> Result<bool, OverBudget> {
        self.0.excluded.as_ref().map_or(Ok(false), |excluded| excluded.search(Case::Sensitive, text, &mut [], budget))
    }

    /// Like [`Pattern::is_match`], but may ignore case outside the lookaheads.
    pub fn is_match_in(&self, case: Case, text: &[u8], budget: &MatchBudget) -> Result<bool, OverBudget> {
        Ok(self.0.required.search(case, text, &mut [], budget)? && !self.excludes(text, budget)?)
    }

    /// Like [`Pattern::excludes`], but ignores ASCII case.
    pub fn excludes_in_any_case(&self, text: &[u8], budget: &MatchBudget) -> Result<bool, OverBudget> {
        self.0.excluded.as_ref().map_or(Ok(false), |excluded| excluded.search(Case::Ignored, text, &mut [], budget))
    }

    /// Returns the capture groups for a `path` that matches.
    pub fn captures(&self, path: impl AsRef<[u8]>, budget: &MatchBudget) -> Result<Captures, OverBudget> {
        let mut slots = vec![None; self.0.required.slots()];
        self.0.required.search(Case::Sensitive, path.as_ref(), &mut slots, budget)?;
        let (groups, _) = slots.as_chunks();
        Ok(Captures(groups.iter().map(|&[start, end]| Some(start? as usize..end? as usize)).collect()))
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
        let any_case = folded.is_some();
        let body = folded.unwrap_or(expression);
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
        self.compare(path, self.any_case)
    }

    /// Like [`LiteralPrefix::admits`], but ignores ASCII case.
    pub fn admits_in_any_case(&self, path: &[u8]) -> bool {
        self.compare(path, true)
    }

    fn compare(&self, path: &[u8], any_case: bool) -> bool {
        let text = self.text.as_bytes();
        path.split_at_checked(text.len()).is_some_and(|(start, rest)| {
            (self.rest != Rest::Nothing || rest.is_empty())
                && if any_case { start.eq_ignore_ascii_case(text) } else { start == text }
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
    let mut groups = 0_usize;
    let mut in_class = false;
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
