//! Compiles the claims of a fragment into matching rules.

use std::sync::Arc;

use config::limits::FRAGMENT_PATTERN_BYTES_MAX;
use config::{
    Anchoring, Case, Claims, Domain, FragmentName, HeaderMatch, ListenerName, LiteralPrefix, Match, Name, OrderParts,
    PathMatch, Pattern, PatternCompiler, QueryMatch, Rest, ValueMatch, compared,
};
use http::HeaderName;

use super::alias;
use super::request::Request;
use super::token::Token;

/// The compiled routes of one source object for one domain, with a caller-defined payload.
///
/// There is at least one per object, so the layout is optimized for size.
#[derive(Debug)]
pub struct Fragment<F> {
    name: Name,
    listeners: Box<[ListenerName]>,
    domain: Domain,
    /// The deduplicated sources of the order keys; usually one.
    sources: Box<[Source]>,
    /// The concatenated ranks of all matches.
    ranks: Box<[u32]>,
    rules: Box<[Rule]>,
    extras: Option<Box<Extras>>,
    payload: F,
}

/// The parts of a fragment that an Ingress rarely or never has.
#[derive(Debug, Default, PartialEq)]
struct Extras {
    hostname: Option<Domain>,
    /// See [`FragmentName::WITHOUT_HOST`].
    is_without_host: bool,
    exclusive: bool,
    trusted: Box<[String]>,
    closes_namespace: bool,
    grpc: bool,
    unbuilt: Box<[Unbuilt]>,
}

/// The part of an order key that identifies the source object.
#[derive(Debug, PartialEq, Eq)]
struct Source {
    created: i64,
    namespace: Box<str>,
    name: Box<str>,
}

/// A match that failed to compile. A broader match with the same key replaces it and must return 503.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unbuilt {
    /// The index of the match in the claims.
    pub claim: usize,
    /// The error to report on the source object.
    pub why: String,
}

/// A compiled match.
#[derive(Debug)]
pub(crate) struct Rule {
    pub(crate) path: PathRule,
    conditions: Option<Box<Conditions>>,
    /// The end offset in `ranks`. The start is the previous rule's end.
    rank_end: u32,
    /// The index in `sources`.
    source: u32,
    /// The rule index in the order key's tie-breaker.
    number: u32,
    pub(crate) built: bool,
    /// Whether a header or query condition is a regex.
    pub(crate) has_regex_condition: bool,
}

/// The conditions of a match other than the path.
#[derive(Debug, Default)]
struct Conditions {
    method: Option<String>,
    headers: Vec<(HeaderName, ValueRule)>,
    query: Vec<(Vec<u8>, ValueRule)>,
}

/// A compiled path condition.
#[derive(Debug)]
pub(crate) enum PathRule {
    Exact(Arc<str>),
    Prefix(Arc<str>),
    /// A regex and its literal prefix.
    Regex(Box<(Pattern, LiteralPrefix)>),
    /// A regex that is a plain literal, or the replacement for one that failed to compile.
    Literal(Box<LiteralPrefix>),
}

#[derive(Debug)]
enum ValueRule {
    Exact(Vec<u8>),
    Regex(Pattern),
    Present,
}

impl<F> Fragment<F> {
    /// Compiles the matches. Those that fail are broadened and listed in [`Fragment::unbuilt`].
    ///
    /// `name` must be an encoded [`FragmentName`].
    pub fn new(name: impl Into<Name>, claims: Claims, payload: F) -> Fragment<F> {
        let mut builder = Builder { patterns: PatternCompiler::new(FRAGMENT_PATTERN_BYTES_MAX), unbuilt: Vec::new() };
        let Claims { listeners, host, hostname, exclusive, trusted, closes_namespace, grpc, matches } = claims;
        let mut sources: Vec<Source> = Vec::with_capacity(1);
        let mut ranks: Vec<u32> = Vec::new();
        let mut rules = Vec::with_capacity(matches.len());
        for (claim, one) in matches.into_iter().enumerate() {
            let (path, conditions, built) = builder.rule(claim, &one);
            ranks.extend(&one.key.rank);
            let (namespace, name, number) = one.key.tie;
            let source = Source { created: one.key.created, namespace: namespace.into(), name: name.into() };
            let at = sources.iter().position(|known| *known == source).unwrap_or(sources.len());
            if at == sources.len() {
                sources.push(source);
            }
            // Bounded far below 2^32 by the largest resource.
            let index = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
            let has_regex_condition = conditions.as_deref().is_some_and(Conditions::has_regex);
            let rank_end = index(ranks.len());
            rules.push(Rule { path, conditions, rank_end, source: index(at), number, built, has_regex_condition });
        }
        let name: Name = name.into();
        let is_without_host = FragmentName::from_name(&name).is_ok_and(|it| it.variant == FragmentName::WITHOUT_HOST);
        let extras = Extras {
            hostname,
            is_without_host,
            exclusive,
            trusted: trusted.into(),
            closes_namespace,
            grpc,
            unbuilt: builder.unbuilt.into(),
        };
        Fragment {
            name,
            listeners: listeners.into(),
            domain: host,
            sources: sources.into(),
            ranks: ranks.into(),
            rules: rules.into(),
            extras: (extras != Extras::default()).then(|| Box::new(extras)),
            payload,
        }
    }

    /// Returns the encoded name.
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// Returns the listeners that serve the fragment.
    pub fn listeners(&self) -> &[ListenerName] {
        &self.listeners
    }

    /// Returns the domain.
    pub fn domain(&self) -> &Domain {
        &self.domain
    }

    /// Returns the caller's payload.
    pub fn payload(&self) -> &F {
        &self.payload
    }

    /// Returns the matches that failed to compile, in order, with one error each.
    pub fn unbuilt(&self) -> &[Unbuilt] {
        self.extras.as_ref().map_or(&[], |extras| &extras.unbuilt)
    }

    /// Returns the part of the domain that the fragment is restricted to.
    pub fn hostname(&self) -> Option<&Domain> {
        self.extras.as_ref()?.hostname.as_ref()
    }

    /// Returns the name or wildcard that the routes were written for, unless they were written for every host.
    pub(crate) fn declared_hostname(&self) -> Option<&Domain> {
        let hostname = self.hostname().unwrap_or(&self.domain);
        let is_without_host = self.extras.as_ref().is_some_and(|extras| extras.is_without_host);
        if is_without_host || hostname.is_any() { None } else { Some(hostname) }
    }

    pub(crate) fn trusted(&self) -> &[String] {
        self.extras.as_ref().map_or(&[], |extras| &extras.trusted)
    }

    /// Returns whether the fragment belongs to a GRPCRoute.
    pub fn is_grpc(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.grpc)
    }

    /// Returns the namespace that [`Claims::closes_namespace`] closes.
    pub(crate) fn closed_namespace(&self) -> Option<&str> {
        if self.extras.as_ref()?.closes_namespace { self.namespace() } else { None }
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.exclusive)
    }

    /// Returns the namespace in the order keys, or `None` if there are no matches.
    pub fn namespace(&self) -> Option<&str> {
        self.sources.first().map(|source| &*source.namespace)
    }

    pub(crate) fn rules(&self) -> &[Rule] {
        &self.rules
    }

    pub(crate) fn key(&self, claim: usize) -> OrderParts<'_> {
        let rule = &self.rules[claim];
        let from = claim.checked_sub(1).map_or(0, |before| self.rules[before].rank_end);
        let source = &self.sources[rule.source as usize];
        OrderParts {
            rank: &self.ranks[from as usize..rule.rank_end as usize],
            created: source.created,
            tie: (&source.namespace, &source.name, rule.number),
        }
    }

    /// Decodes the name. Names are ordered by their decoded parts.
    pub(crate) fn decoded_name(&self) -> Option<FragmentName> {
        FragmentName::from_name(&self.name).ok()
    }

    /// Replaces the domain with an equal, interned one.
    pub(crate) fn share_domain(&mut self, domain: Domain) {
        self.domain = domain;
    }
}

/// Compiles rules within a shared memory budget.
struct Builder {
    patterns: PatternCompiler,
    unbuilt: Vec<Unbuilt>,
}

impl Builder {
    /// The path, the conditions, and whether all of it could be built.
    fn rule(&mut self, claim: usize, one: &Match) -> (PathRule, Option<Box<Conditions>>, bool) {
        let errors_before = self.unbuilt.len();
        let path = match &one.path {
            PathMatch::Exact(path) => PathRule::Exact(compared(path).into()),
            PathMatch::Prefix(path) => PathRule::Prefix(compared(path).into()),
            PathMatch::Regex(text) => self.expression(claim, text),
        };
        // Dropping an invalid condition broadens the claim, so that its requests cannot reach another route.
        let headers: Vec<_> = one.headers.iter().filter_map(|header| self.header(claim, header)).collect();
        let query: Vec<_> = one.query.iter().filter_map(|parameter| self.parameter(claim, parameter)).collect();
        let method = one.method.as_ref().map(|method| method.0.clone());
        let any = method.is_some() || !headers.is_empty() || !query.is_empty();
        let conditions = any.then(|| Box::new(Conditions { method, headers, query }));
        (path, conditions, self.unbuilt.len() == errors_before)
    }

    fn expression(&mut self, claim: usize, text: &str) -> PathRule {
        let start = LiteralPrefix::of(text);
        if start.rest == Rest::Expression
            && let Some(pattern) = self.pattern(claim, Anchoring::Path, text)
        {
            return PathRule::Regex(Box::new((pattern, start)));
        }
        PathRule::Literal(Box::new(start))
    }

    fn header(&mut self, claim: usize, header: &HeaderMatch) -> Option<(HeaderName, ValueRule)> {
        match HeaderName::from_bytes(header.name.as_bytes()) {
            Ok(name) => Some((name, self.value(claim, &header.value)?)),
            Err(_) => {
                self.record_error(claim, format!("{:?} is not a header name", header.name));
                None
            }
        }
    }

    fn parameter(&mut self, claim: usize, parameter: &QueryMatch) -> Option<(Vec<u8>, ValueRule)> {
        Some((parameter.name.clone().into_bytes(), self.value(claim, &parameter.value)?))
    }

    fn value(&mut self, claim: usize, value: &ValueMatch) -> Option<ValueRule> {
        Some(match value {
            ValueMatch::Exact(text) => ValueRule::Exact(text.clone().into_bytes()),
            ValueMatch::Regex(text) => ValueRule::Regex(self.pattern(claim, Anchoring::Value, text)?),
            ValueMatch::Present => ValueRule::Present,
        })
    }

    fn pattern(&mut self, claim: usize, anchoring: Anchoring, text: &str) -> Option<Pattern> {
        match self.patterns.compile(anchoring, text) {
            Ok(pattern) => Some(pattern),
            Err(why) => {
                self.record_error(claim, why);
                None
            }
        }
    }

    fn record_error(&mut self, claim: usize, why: String) {
        if self.unbuilt.last().is_none_or(|last| last.claim != claim) {
            self.unbuilt.push(Unbuilt { claim, why });
        }
    }
}

impl Rule {
    pub(crate) fn has_method(&self) -> bool {
        self.conditions.as_ref().is_some_and(|conditions| conditions.method.is_some())
    }

    /// Appends tokens that every matching request has. An exact or prefix path has none, because its list is found by
    /// that path.
    pub(crate) fn append_required_tokens(&self, tokens: &mut Vec<Token>) {
        if self.indexed_path().is_none() {
            tokens.extend(Token::of_regex(self.literal_text(), self.pattern().map_or(&[], Pattern::required_text)));
        }
        if let Some(conditions) = &self.conditions {
            tokens.extend(conditions.headers.iter().map(|(name, rule)| Token::header(name, rule.exact())));
            tokens.extend(conditions.query.iter().map(|(name, rule)| Token::parameter(name, rule.exact())));
        }
    }

    /// Evaluates the method, header and query conditions.
    pub(crate) fn matches_conditions(&self, request: &Request<'_>) -> bool {
        let Some(conditions) = &self.conditions else { return true };
        conditions.method.as_ref().is_none_or(|method| method == request.method)
            && conditions
                .headers
                .iter()
                .all(|(name, rule)| request.header(name).is_some_and(|value| rule.fits(&value, request)))
            && conditions
                .query
                .iter()
                .all(|(name, rule)| request.parameter(name).is_some_and(|value| rule.fits(value, request)))
    }

    /// Evaluates the literal text of the path. An exact or prefix rule must have been found in the index, which ignores
    /// case. No regex matches once the budget is spent.
    pub(crate) fn matches_literal(&self, request: &Request<'_>) -> bool {
        let literal = match &self.path {
            PathRule::Exact(_) | PathRule::Prefix(_) if request.any_case => return true,
            PathRule::Exact(path) => return *request.compared == **path,
            PathRule::Prefix(path) => return request.compared.starts_with(&**path),
            PathRule::Regex(expression) => &expression.1,
            PathRule::Literal(literal) => literal,
        };
        // A host can have thousands of regexes, and each is compared with every interpretation and alias of the path.
        let admits = |path: &[u8]| {
            let common =
                literal.text.bytes().zip(path).take_while(|(one, other)| one.eq_ignore_ascii_case(other)).count();
            request.budget.take(common / 8).is_ok()
                && if request.any_case { literal.admits_in_any_case(path) } else { literal.admits(path) }
        };
        request.budget.take(1).is_ok() && request.encodings().any(admits)
    }

    /// Evaluates the regex of the path, if it has one.
    pub(crate) fn matches_pattern(&self, request: &Request<'_>) -> bool {
        let Some(pattern) = self.pattern() else { return true };
        if request.any_case {
            return request
                .encodings()
                .any(|path| pattern.is_match_in(Case::Ignored, path, request.budget) == Ok(true));
        }
        request.encodings().any(|path| request.is_match(pattern, path))
    }

    /// Returns whether a negative lookahead rules out the path, however it is decoded.
    pub(crate) fn excludes(&self, request: &Request<'_>) -> bool {
        let Some(pattern) = self.pattern() else { return false };
        request.encodings().all(|path| pattern.excludes(path, request.budget) == Ok(true))
    }

    /// Returns whether the rule is for exactly this [`compared`] path.
    pub(crate) fn is_exactly(&self, path: &str) -> bool {
        match &self.path {
            PathRule::Exact(exact) => **exact == *path,
            PathRule::Literal(literal) => literal.rest == Rest::Nothing && literal.text == path,
            PathRule::Prefix(_) | PathRule::Regex(_) => false,
        }
    }

    /// Returns the text of an exact or prefix path.
    pub(crate) fn indexed_path(&self) -> Option<&str> {
        match &self.path {
            PathRule::Exact(path) | PathRule::Prefix(path) => Some(path),
            PathRule::Regex(_) | PathRule::Literal(_) => None,
        }
    }

    /// Returns whether the path is a case-insensitive regex.
    pub(crate) fn ignores_case(&self) -> bool {
        match &self.path {
            PathRule::Regex(expression) => expression.1.any_case,
            PathRule::Literal(literal) => literal.any_case,
            PathRule::Exact(_) | PathRule::Prefix(_) => false,
        }
    }

    /// Returns whether a path could fail to match only because it is in lower case or has no trailing slash.
    pub(crate) fn may_require_upper_case_or_slash(&self) -> bool {
        self.pattern().is_some() || alias::has_upper_case_or_slash(self.literal_text())
    }

    /// Returns the text that every matching path starts with.
    pub(crate) fn literal_text(&self) -> &str {
        match &self.path {
            PathRule::Exact(path) | PathRule::Prefix(path) => path,
            PathRule::Literal(literal) => &literal.text,
            PathRule::Regex(expression) => &expression.1.text,
        }
    }

    /// Returns the path's regex, unless the path is literal text.
    pub(crate) fn pattern(&self) -> Option<&Pattern> {
        if let PathRule::Regex(expression) = &self.path { Some(&expression.0) } else { None }
    }
}

impl Conditions {
    fn has_regex(&self) -> bool {
        let mut rules = self.headers.iter().map(|(_, rule)| rule).chain(self.query.iter().map(|(_, rule)| rule));
        rules.any(|rule| matches!(rule, ValueRule::Regex(_)))
    }
}

impl ValueRule {
    fn exact(&self) -> Option<&[u8]> {
        if let ValueRule::Exact(wanted) = self { Some(wanted) } else { None }
    }

    fn fits(&self, value: &[u8], request: &Request<'_>) -> bool {
        match self {
            ValueRule::Exact(wanted) => wanted == value,
            ValueRule::Regex(pattern) => request.is_match(pattern, value),
            ValueRule::Present => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literal_regexes_use_no_memory_and_classes_use_little() {
        let cost = |text| {
            let mut builder =
                Builder { patterns: PatternCompiler::new(FRAGMENT_PATTERN_BYTES_MAX), unbuilt: Vec::new() };
            builder.expression(0, text);
            assert_eq!(builder.unbuilt, [], "{text}");
            builder.patterns.used()
        };
        assert_eq!([cost(r"(?i)/a\.b/%20"), cost("(?i)/a$")], [0, 0]);
        assert!((1..32 << 10).contains(&cost(r"(?i)/\w{3,40}")));
    }

    /// These exist per route, so one more field costs about a megabyte per proxy in a large fleet.
    #[test]
    fn per_route_types_stay_small() {
        assert!(size_of::<Rule>() <= 56, "a rule has {} bytes", size_of::<Rule>());
        assert!(size_of::<Fragment<()>>() <= 104, "a fragment has {} bytes", size_of::<Fragment<()>>());
    }
}
