//! Finds the first rule of a policy that matches a request.

use std::borrow::Cow;
use std::cell::OnceCell;

use config::limits::POLICY_PATTERN_BYTES_MAX;
use config::{Anchoring, MatchBudget, Pattern, PatternCompiler, RuleCondition, RuleTest, TextMatch};
use http::HeaderName;
use http::header::{COOKIE, HOST};

use crate::routing::alias;
use crate::routing::ambiguity::{is_plain, merged, paths_to_authorize};
use crate::{MatchError, Networks, RequestInfo};

/// The compiled conditions of a list of [`config::Rule`]s.
#[derive(Debug)]
pub struct Rules(Box<[Rule]>);

#[derive(Debug)]
struct Rule {
    conditions: Box<[Condition]>,
    /// Whether the rule is access control, and so covers the [aliases](alias) of its paths. A redirect from `/A` to `/a`
    /// must not block its own target.
    denies: bool,
}

#[derive(Debug)]
struct Condition {
    test: Test,
    not: bool,
}

#[derive(Debug)]
enum Test {
    Path { written: Box<[Matcher]>, aliases: Box<[Matcher]> },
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
        let compile = |rule: &config::Rule| {
            let conditions = rule.when.iter().map(|condition| Condition::new(condition, &mut patterns));
            let denies = rule.status >= 400 || rule.when.iter().any(|one| matches!(one.test, RuleTest::Client(_)));
            Ok(Rule { conditions: conditions.collect::<Result<_, String>>()?, denies })
        };
        rules.iter().map(compile).collect::<Result<_, _>>().map(Rules)
    }

    /// Returns the index of the first rule that matches. As in nginx, `%2F` is a slash and adjacent slashes are one.
    ///
    /// # Errors
    /// Fails if no rule matches, but a backend could interpret the path or method as one that a rule matches.
    /// Also fails if the request's budget is spent.
    pub fn find(&self, info: &RequestInfo<'_>) -> Result<Option<usize>, MatchError> {
        let found = self.find_unchecked(info);
        info.budget.check()?;
        found
    }

    /// The result is meaningless if the budget is spent.
    fn find_unchecked(&self, info: &RequestInfo<'_>) -> Result<Option<usize>, MatchError> {
        let merged = (!is_plain(info.path)).then(|| merged(info.path));
        let path = Path::new(merged.as_deref().unwrap_or(info.path));
        // The rules that fail only because of the path.
        let mut candidates = Vec::new();
        let mut matches_alias = false;
        for (index, rule) in self.0.iter().enumerate() {
            if !rule.conditions.iter().all(|condition| condition.holds_for_request(info)) {
                continue;
            }
            // Most requests match no alias, and need only this search.
            if path.satisfies(rule, rule.denies, info.budget) {
                if !rule.denies || path.satisfies(rule, false, info.budget) {
                    return Ok(Some(index));
                }
                matches_alias = true;
            }
            if merged.is_some() {
                candidates.push(rule);
            }
        }
        if matches_alias {
            return Err(MatchError::Ambiguous);
        }
        if !candidates.is_empty() {
            for interpretation in paths_to_authorize(info.path).ok_or(MatchError::Ambiguous)? {
                let path = Path::new(&interpretation);
                if candidates.iter().any(|rule| path.satisfies(rule, rule.denies, info.budget)) {
                    return Err(MatchError::Ambiguous);
                }
            }
        }
        // Django and Flask convert the method to upper case, so `delete` would evade a rule for `DELETE`.
        let tests_method = |condition: &Condition| matches!(condition.test, Test::Method(_));
        if info.method.bytes().any(|byte| byte.is_ascii_lowercase())
            && self.0.iter().any(|rule| rule.conditions.iter().any(tests_method))
        {
            return Err(MatchError::Ambiguous);
        }
        Ok(None)
    }
}

/// One interpretation of a request path.
struct Path<'a> {
    /// For exact and prefix matches.
    compared: Cow<'a, str>,
    /// For regexes, unless it equals `compared`.
    decoded: Option<Vec<u8>>,
    /// `decoded` with its non-ASCII letters in lower case, unless they are equal.
    folded: Option<Vec<u8>>,
    alias_key: OnceCell<String>,
}

impl Path<'_> {
    fn new(path: &str) -> Path<'_> {
        let compared = config::compared(path);
        Path {
            decoded: compared.contains('%').then(|| config::decoded(path)),
            folded: alias::fold_non_ascii(path).as_deref().map(config::decoded),
            alias_key: OnceCell::new(),
            compared,
        }
    }

    /// Returns whether all path conditions of a rule hold. `with_aliases` applies to those that are not negated.
    fn satisfies(&self, rule: &Rule, with_aliases: bool, budget: &MatchBudget) -> bool {
        let decoded = self.decoded.as_deref().unwrap_or(self.compared.as_bytes());
        let matches = |matcher: &Matcher| match matcher {
            Matcher::Regex(_) => matcher.matches(decoded, budget),
            _ => matcher.matches(self.compared.as_bytes(), budget),
        };
        let matches_alias = |matcher: &Matcher| match matcher {
            Matcher::Regex(pattern) => {
                let mut paths = [decoded].into_iter().chain(self.folded.as_deref());
                paths.any(|path| pattern.matches_alias(path, budget) == Ok(true))
            }
            _ => matcher.matches(self.alias_key.get_or_init(|| alias_key(&self.compared)).as_bytes(), budget),
        };
        rule.conditions.iter().all(|condition| match &condition.test {
            Test::Path { written, aliases } if with_aliases && !condition.not => {
                // A prefix that ends within a character is not a prefix of the key.
                let is_prefix = |one: &Matcher| matches!(one, Matcher::Prefix(_)) && matches(one);
                written.iter().any(is_prefix) || aliases.iter().any(matches_alias)
            }
            Test::Path { written, .. } => written.iter().any(matches) != condition.not,
            _ => true,
        })
    }
}

/// Returns the form that all aliases of a path share: in lower case, and with a trailing slash.
fn alias_key(path: &str) -> String {
    let path = path.strip_suffix('/').unwrap_or(path);
    [alias::lowercased(path).as_deref().unwrap_or(path), "/"].concat()
}

impl Condition {
    fn new(RuleCondition { test, not }: &RuleCondition, patterns: &mut PatternCompiler) -> Result<Condition, String> {
        let test = match test {
            RuleTest::Path(values) => {
                let written = matchers(values, patterns, |path| config::compared(path).into_owned())?;
                Test::Path { aliases: written.iter().map(Matcher::for_aliases).collect(), written }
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
        Ok(Condition { test, not: *not })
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
                values.any(|(_, value)| holds(matchers, value.as_bytes()))
                    || (!info.headers.contains_key(name) && holds(matchers, b""))
            }
        }
    }
}

/// Returns whether a CGI application sees the two names as one (RFC 3875 section 4.1.18).
fn is_alias(one: &HeaderName, other: &HeaderName) -> bool {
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

    /// Returns the matcher for the [`alias_key`] of a path.
    fn for_aliases(&self) -> Matcher {
        match self {
            Matcher::Exact(path) => Matcher::Exact(alias_key(path)),
            Matcher::Prefix(path) => Matcher::Prefix(alias::lowercased(path).unwrap_or_else(|| path.clone())),
            Matcher::Regex(pattern) => Matcher::Regex(pattern.clone()),
        }
    }
}
