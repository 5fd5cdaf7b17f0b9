//! Finds the first rule of a policy that matches a request.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::ops::Range;

use config::limits::{POLICY_PATTERN_BYTES_MAX, RULES_MAX};
use config::{Anchoring, Case, MatchBudget, Pattern, PatternCompiler, RuleCondition, RuleTest, TextMatch};
use http::header::{COOKIE, HOST};
use http::{HeaderMap, HeaderName};

use crate::routing::alias;
use crate::routing::ambiguity::{is_plain, merged, paths_to_authorize};
use crate::{MatchError, Networks, RequestInfo};

// A set of rules is one bit for each.
const _: () = assert!(RULES_MAX <= u64::BITS as usize);

/// The compiled conditions of a list of [`config::Rule`]s.
#[derive(Debug)]
pub struct Rules(Box<[Rule]>);

#[derive(Debug)]
struct Rule {
    conditions: Box<[Condition]>,
    coverage: Coverage,
    identifies_client: bool,
    rejects: bool,
}

/// Which spellings of its paths a rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Coverage {
    /// For a rule that is not access control. A redirect from `/A` to `/a` must not block its own target.
    AsWritten,
    /// For access control, which also covers the [aliases](alias) of its paths.
    WithAliases,
}

#[derive(Debug)]
struct Condition {
    test: Test,
    not: bool,
    /// See [`tests_presence`].
    tests_presence: bool,
}

#[derive(Debug)]
enum Test {
    Path { written: Box<[Matcher]>, lowercased: Box<[Matcher]> },
    Method(Box<[String]>),
    Host(Box<[Matcher]>),
    Header(HeaderName, Box<[Matcher]>),
    Client(Networks),
    Https,
}

#[derive(Debug)]
enum Matcher {
    Exact(String),
    Prefix(String),
    Regex(Pattern),
}

impl Rules {
    /// Compiles the conditions.
    ///
    /// # Errors
    /// Fails if a regex or a header name is invalid.
    pub fn new(rules: &[config::Rule]) -> Result<Rules, String> {
        let mut patterns = PatternCompiler::new(POLICY_PATTERN_BYTES_MAX);
        let rules = rules.iter().map(|rule| Rule::new(rule, &mut patterns));
        Ok(Rules(rules.collect::<Result<_, _>>()?))
    }

    /// Returns each header that a rule tests, with the index of the rule, unless the rule only rejects the clients that
    /// send the header.
    pub(crate) fn tested_headers(&self) -> impl Iterator<Item = (usize, &HeaderName)> {
        self.0.iter().enumerate().take(RULES_MAX).flat_map(|(index, rule)| {
            rule.conditions.iter().filter_map(move |condition| match &condition.test {
                Test::Header(name, _) if !(rule.rejects && condition.tests_presence) => Some((index, name)),
                _ => None,
            })
        })
    }

    /// Returns a bit for each rule that has `header` among its [tested headers](Rules::tested_headers).
    pub(crate) fn testing_value_of(&self, header: &HeaderName) -> u64 {
        let testing = self.tested_headers().filter(|(_, name)| is_alias(name, header));
        testing.fold(0, |rules, (index, _)| rules | (1 << index))
    }

    /// Returns the index of the first rule in `range` that matches. `headers_of` gives each rule its headers. As in
    /// nginx, `%2F` is a slash and adjacent slashes are one.
    ///
    /// # Errors
    /// Fails if no rule matches, but a backend could interpret the path or method as one that a rule matches.
    /// Also fails if the request's budget is spent.
    pub(crate) fn find<'h>(
        &self,
        range: Range<usize>,
        info: &RequestInfo<'_>,
        headers_of: impl Fn(usize) -> &'h HeaderMap,
    ) -> Result<Option<usize>, MatchError> {
        let found = self.find_unchecked(range, info, headers_of);
        info.budget.check()?;
        found
    }

    /// The result is meaningless if the budget is spent.
    fn find_unchecked<'h>(
        &self,
        range: Range<usize>,
        info: &RequestInfo<'_>,
        headers_of: impl Fn(usize) -> &'h HeaderMap,
    ) -> Result<Option<usize>, MatchError> {
        let merged = if is_plain(info.path) { None } else { Some(merged(info.path)) };
        let path = Path::new(merged.as_deref().unwrap_or(info.path));

        // The rules that fail only because of the path, if that may have other interpretations.
        let mut candidates = Vec::new();
        let mut matches_alias = false;
        for (index, rule) in self.0.iter().enumerate().take(range.end).skip(range.start) {
            let info = &RequestInfo { headers: headers_of(index), ..*info };
            if !rule.conditions.iter().all(|condition| condition.holds_for_request(info)) {
                continue;
            }
            // Most requests match no alias, and need only this search.
            if path.satisfies(rule, rule.coverage, info.budget) {
                if rule.coverage == Coverage::AsWritten || path.satisfies(rule, Coverage::AsWritten, info.budget) {
                    return Ok(Some(index));
                }
                matches_alias = true;
            }
            if merged.is_some() {
                candidates.push(rule);
            }
        }

        // No rule matches the path as written, but a backend may read it as a path that one does match.
        if matches_alias {
            return Err(MatchError::Ambiguous);
        }
        if candidates.is_empty() {
            return Ok(None);
        }
        for interpretation in paths_to_authorize(info.path).ok_or(MatchError::Ambiguous)? {
            let path = Path::new(&interpretation);
            if candidates.iter().any(|rule| path.satisfies(rule, rule.coverage, info.budget)) {
                return Err(MatchError::Ambiguous);
            }
        }
        Ok(None)
    }
}

impl Rule {
    fn new(rule: &config::Rule, patterns: &mut PatternCompiler) -> Result<Rule, String> {
        let conditions = rule.when.iter().map(|condition| Condition::new(condition, patterns));
        let conditions = conditions.collect::<Result<_, _>>()?;

        let identifies_client = rule.when.iter().any(identifies_client);
        let rejects = rule.status >= 400;
        let is_access_control = rejects || identifies_client;
        let coverage = if is_access_control { Coverage::WithAliases } else { Coverage::AsWritten };
        Ok(Rule { conditions, coverage, identifies_client, rejects })
    }
}

/// Returns whether a condition tests the client's address, or that it lacks a header value such as a token.
fn identifies_client(condition: &RuleCondition) -> bool {
    match condition.test {
        RuleTest::Client(_) => true,
        RuleTest::Header(..) => condition.not,
        _ => false,
    }
}

/// One interpretation of a request path.
struct Path<'a> {
    /// For exact and prefix matches.
    compared: Cow<'a, str>,
    /// For regexes, unless it equals `compared`.
    decoded: Option<Vec<u8>>,
    aliases: OnceCell<Vec<Alias>>,
}

/// One of the [`alias::forms`] of a path.
struct Alias {
    /// For exact and prefix matches.
    lowercased: String,
    /// For regexes.
    decoded: Vec<u8>,
    adds_slash: bool,
}

impl Path<'_> {
    fn new(path: &str) -> Path<'_> {
        let compared = config::compared(path);
        let decoded = if compared.contains('%') { Some(config::decoded(path)) } else { None };
        Path { compared, decoded, aliases: OnceCell::new() }
    }

    /// Returns whether all path conditions of a rule hold. A negated condition never covers aliases.
    fn satisfies(&self, rule: &Rule, coverage: Coverage, budget: &MatchBudget) -> bool {
        rule.conditions.iter().all(|condition| {
            let Test::Path { written, lowercased } = &condition.test else { return true };
            if coverage == Coverage::AsWritten || condition.not {
                return written.iter().any(|matcher| self.matches(matcher, budget)) != condition.not;
            }

            // A prefix that ends within a UTF-8 sequence may match only as written.
            let mut prefixes = written.iter().filter(|matcher| matches!(matcher, Matcher::Prefix(_)));
            if prefixes.any(|prefix| self.matches(prefix, budget)) {
                return true;
            }

            let aliases = self.aliases(budget);
            aliases.iter().any(|alias| lowercased.iter().any(|matcher| alias.matches(matcher, rule, budget)))
        })
    }

    fn matches(&self, matcher: &Matcher, budget: &MatchBudget) -> bool {
        match (matcher, &self.decoded) {
            (Matcher::Regex(_), Some(decoded)) => matcher.matches(decoded, budget),
            _ => matcher.matches(self.compared.as_bytes(), budget),
        }
    }

    /// There are none once the budget is spent.
    fn aliases(&self, budget: &MatchBudget) -> &[Alias] {
        let alias = |form: String| Alias {
            decoded: config::decoded(&form),
            adds_slash: form.ends_with('/') && !self.compared.ends_with('/'),
            lowercased: form.to_ascii_lowercase(),
        };
        self.aliases.get_or_init(|| alias::forms(&self.compared, budget).into_iter().flatten().map(alias).collect())
    }
}

impl Alias {
    /// A regex that applies to all clients may reject a spelling instead of naming a resource, as `[A-Z]`, `/$` and
    /// `\.php/` do. The other spelling is then the one that it means to allow.
    fn matches(&self, matcher: &Matcher, rule: &Rule, budget: &MatchBudget) -> bool {
        let Matcher::Regex(pattern) = matcher else { return matcher.matches(self.lowercased.as_bytes(), budget) };
        let path = &self.decoded[..];
        if rule.identifies_client {
            return pattern.is_match_in(Case::Ignored, path, budget) == Ok(true);
        }

        if pattern.is_match_in(Case::IgnoredExceptRanges, path, budget) != Ok(true) {
            return false;
        }
        if !self.adds_slash {
            return true;
        }
        let probe = Probe { pattern, path, budget };
        !probe.rejects_trailing_slash() && !probe.rejects_path_info()
    }
}

/// Tries a regex on variations of an alias, to find out whether it matches only because of the added slash.
struct Probe<'a> {
    pattern: &'a Pattern,
    /// The decoded alias, which ends with a slash.
    path: &'a [u8],
    budget: &'a MatchBudget,
}

impl Probe<'_> {
    /// Returns whether the regex is like `/$`.
    fn rejects_trailing_slash(&self) -> bool {
        self.matches(self.path, b"a/a/") && !self.matches(self.path, b"a/a")
    }

    /// Returns whether the regex is like `\.php/`: it depends on the extension, and not on the name of the script.
    fn rejects_path_info(&self) -> bool {
        let Some(stem) = self.path.strip_suffix(b".php/") else { return false };
        let directory = &stem[..stem.iter().rposition(|byte| *byte == b'/').unwrap_or(0)];

        let matches_any_script = self.matches(directory, b"/a.php/") && self.matches(directory, b"/zyx.php/");
        matches_any_script && !self.matches(stem, b".hph/")
    }

    fn matches(&self, start: &[u8], end: &[u8]) -> bool {
        // Copying the path counts against the budget too.
        if self.budget.take(self.path.len() / 8).is_err() {
            return false;
        }
        self.pattern.is_match_in(Case::IgnoredExceptRanges, &[start, end].concat(), self.budget) == Ok(true)
    }
}

impl Condition {
    fn new(condition: &RuleCondition, patterns: &mut PatternCompiler) -> Result<Condition, String> {
        let test = match &condition.test {
            RuleTest::Path(values) => {
                let written = matchers(values, patterns, |path| config::compared(path).into_owned())?;
                Test::Path { lowercased: written.iter().map(Matcher::lowercased).collect(), written }
            }
            RuleTest::Method(methods) => Test::Method(methods.as_slice().into()),
            RuleTest::Host(values) => Test::Host(matchers(values, patterns, str::to_ascii_lowercase)?),
            RuleTest::Header(name, values) => {
                let name = HeaderName::try_from(name).map_err(|_| format!("{name:?} is not a valid header name"))?;
                Test::Header(name, matchers(values, patterns, str::to_owned)?)
            }
            RuleTest::Https => Test::Https,
            RuleTest::Client(networks) => Test::Client(Networks::new(networks)),
        };
        Ok(Condition { test, not: condition.not, tests_presence: tests_presence(condition) })
    }

    /// Evaluates the condition, unless it tests the path.
    fn holds_for_request(&self, info: &RequestInfo<'_>) -> bool {
        let holds =
            |matchers: &[Matcher], text: &[u8]| matchers.iter().any(|one| one.matches(text, info.budget)) != self.not;
        match &self.test {
            Test::Path { .. } => true,
            Test::Method(methods) => methods.iter().any(|method| method == info.method) != self.not,
            Test::Host(matchers) => holds(matchers, info.host.as_bytes()),
            Test::Https => info.https != self.not,
            Test::Client(networks) => networks.contains(info.client) != self.not,
            // HTTP/2 sends the host as a pseudo-header.
            Test::Header(name, matchers) if name == HOST => holds(matchers, info.authority.as_bytes()),
            // HTTP/2 clients split this header, and the backend gets it joined (RFC 9113 section 8.2.3).
            Test::Header(name, matchers) if name == COOKIE => {
                let lines: Vec<_> = info.headers.get_all(COOKIE).iter().map(|line| line.as_bytes()).collect();
                holds(matchers, &lines.join(&b"; "[..]))
            }
            Test::Header(name, matchers) => {
                let mut values = info.headers.iter().filter(|(other, _)| is_alias(other, name));
                if values.any(|(_, value)| holds(matchers, value.as_bytes())) {
                    return true;
                }
                // An absent header counts as empty.
                !info.headers.contains_key(name) && holds(matchers, b"")
            }
        }
    }
}

/// Returns whether a condition holds for a header with any value, and not for an absent one. Only fixed spellings count,
/// because a regex that excludes one value must test the verified identity.
fn tests_presence(RuleCondition { test, not }: &RuleCondition) -> bool {
    let RuleTest::Header(_, values) = test else { return false };
    values.iter().all(|value| match value {
        TextMatch::Exact(text) => *not && text.is_empty(),
        TextMatch::Regex(regex) => !*not && [".", ".+", "^.+", "^.+$"].contains(&regex.as_str()),
        TextMatch::Prefix(_) => false,
    })
}

/// Returns whether a CGI application sees the two names as one (RFC 3875 section 4.1.18).
pub(crate) fn is_alias(one: &HeaderName, other: &HeaderName) -> bool {
    let fold = |byte| if byte == b'_' { b'-' } else { byte };
    one.as_str().bytes().map(fold).eq(other.as_str().bytes().map(fold))
}

/// Compiles values. `normalize` applies to those that are not regexes.
fn matchers(
    values: &[TextMatch],
    patterns: &mut PatternCompiler,
    normalize: fn(&str) -> String,
) -> Result<Box<[Matcher]>, String> {
    let compile = |value: &TextMatch| match value {
        TextMatch::Exact(text) => Ok(Matcher::Exact(normalize(text))),
        TextMatch::Prefix(text) => Ok(Matcher::Prefix(normalize(text))),
        TextMatch::Regex(text) => patterns.compile(Anchoring::Anywhere, text).map(Matcher::Regex),
    };
    values.iter().map(compile).collect()
}

impl Matcher {
    fn matches(&self, text: &[u8], budget: &MatchBudget) -> bool {
        match self {
            Matcher::Exact(exact) => text == exact.as_bytes(),
            Matcher::Prefix(prefix) => text.starts_with(prefix.as_bytes()),
            Matcher::Regex(pattern) => pattern.is_match(text, budget) == Ok(true),
        }
    }

    /// Returns the matcher for a path in lower case.
    fn lowercased(&self) -> Matcher {
        let lowercased = |path: &String| alias::lowercased(path).unwrap_or_else(|| path.clone());
        match self {
            Matcher::Exact(path) => Matcher::Exact(lowercased(path)),
            Matcher::Prefix(path) => Matcher::Prefix(lowercased(path)),
            Matcher::Regex(pattern) => Matcher::Regex(pattern.clone()),
        }
    }
}
