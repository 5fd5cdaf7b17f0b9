//! Finds the first rule of a policy that matches a request.

use std::borrow::Cow;
use std::cell::OnceCell;

use config::limits::POLICY_PATTERN_BYTES_MAX;
use config::{Anchoring, Case, MatchBudget, Pattern, PatternCompiler, RuleCondition, RuleTest, TextMatch};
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
    identifies_client: bool,
}

#[derive(Debug)]
struct Condition {
    test: Test,
    not: bool,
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
        let compile = |rule: &config::Rule| {
            let conditions = rule.when.iter().map(|condition| Condition::new(condition, &mut patterns));
            let identifies_client = rule.when.iter().any(identifies_client);
            let denies = rule.status >= 400 || identifies_client;
            Ok(Rule { conditions: conditions.collect::<Result<_, String>>()?, denies, identifies_client })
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
        Ok(None)
    }
}

/// Returns whether a condition tests the client's address, or that it lacks a header value such as a token.
fn identifies_client(condition: &RuleCondition) -> bool {
    matches!((&condition.test, condition.not), (RuleTest::Client(_), _) | (RuleTest::Header(..), true))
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
        Path { decoded: compared.contains('%').then(|| config::decoded(path)), aliases: OnceCell::new(), compared }
    }

    /// Returns whether all path conditions of a rule hold. `with_aliases` applies to those that are not negated.
    fn satisfies(&self, rule: &Rule, with_aliases: bool, budget: &MatchBudget) -> bool {
        let text = |matcher: &Matcher| match (matcher, &self.decoded) {
            (Matcher::Regex(_), Some(decoded)) => decoded,
            _ => self.compared.as_bytes(),
        };
        rule.conditions.iter().all(|condition| match &condition.test {
            Test::Path { written, lowercased } if with_aliases && !condition.not => {
                // A prefix that ends within a UTF-8 sequence may match only as written.
                written.iter().any(|one| matches!(one, Matcher::Prefix(_)) && one.matches(text(one), budget))
                    || self
                        .aliases(budget)
                        .iter()
                        .any(|alias| lowercased.iter().any(|one| alias.matches(one, rule, budget)))
            }
            Test::Path { written, .. } => written.iter().any(|one| one.matches(text(one), budget)) != condition.not,
            _ => true,
        })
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
        let matches = |text: &[u8]| pattern.is_match_in(Case::IgnoredExceptRanges, text, budget) == Ok(true);
        let probe = |start: &[u8], end: &[u8]| budget.take(path.len() / 8).is_ok() && matches(&[start, end].concat());
        let rejects_slash = || probe(path, b"a/a/") && !probe(path, b"a/a");
        // The regex must depend on the extension, and not on the name of the script.
        let rejects_path_info = || {
            let Some(stem) = path.strip_suffix(b".php/") else { return false };
            let directory = &stem[..stem.iter().rposition(|byte| *byte == b'/').unwrap_or(0)];
            probe(directory, b"/a.php/") && probe(directory, b"/zyx.php/") && !probe(stem, b".hph/")
        };
        matches(path) && !(self.adds_slash && (rejects_slash() || rejects_path_info()))
    }
}

impl Condition {
    fn new(RuleCondition { test, not }: &RuleCondition, patterns: &mut PatternCompiler) -> Result<Condition, String> {
        let test = match test {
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
