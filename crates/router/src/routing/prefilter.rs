//! Finds the few matches of a long list that a request may satisfy.
//!
//! Each match is indexed by the rarest [`Token`] that it requires, and a request looks up the tokens that it has. Among
//! many paths like `/api/v[0-9]+/cart(/|$)`, that is a part of `/cart`. The result depends only on the list, so every
//! proxy takes the same steps.
//!
//! Building and a lookup take time in proportion to the list. No regex or request can make either cost more, so a lookup
//! takes no steps. At worst, every match is a candidate.

// The maps have random seeds, so that a tenant cannot make tokens collide. They are never iterated.
use foldhash::HashMap;

use super::fragment::Rule;
use super::request::Request;
use super::token::Token;

/// The lookups of a token that take as long as trying one match.
const LOOKUPS_PER_MATCH: usize = 4;

/// The positions of the matches of one list, by token.
#[derive(Debug, Default)]
pub(crate) struct Prefilter {
    /// The last match that is indexed by each token.
    last: HashMap<Token, u32>,
    /// For each match, the one before it that is indexed by the same token.
    previous: Vec<Option<u32>>,
    /// The matches that require no token.
    unindexed: Candidates,
    /// Which tokens are in `last`. A request computes no others.
    longest_prefix: usize,
    has_texts: bool,
    has_headers: bool,
    has_parameters: bool,
}

/// A set of positions in a list. It has one byte for each, so it is read in the order of the list without sorting.
#[derive(Clone, Debug, Default)]
pub(crate) struct Candidates(Vec<u8>);

impl Candidates {
    /// Returns the first candidate at or after `start`.
    pub(crate) fn first_from(&self, start: usize) -> Option<usize> {
        Some(start + memchr::memchr(1, self.0.get(start..)?)?)
    }

    /// Returns whether the position is new.
    fn insert(&mut self, position: u32) -> bool {
        std::mem::replace(&mut self.0[position as usize], 1) == 0
    }
}

impl Prefilter {
    /// Returns `None` if no rule requires a token.
    pub(crate) fn new<'r>(rules: impl Iterator<Item = &'r Rule>) -> Option<Prefilter> {
        let mut tokens = Vec::new();
        let mut ranges = Vec::new();
        for rule in rules {
            let start = tokens.len();
            rule.append_required_tokens(&mut tokens);
            ranges.push(start..tokens.len());
        }
        if tokens.is_empty() {
            return None;
        }

        let mut counts: HashMap<Token, u32> = HashMap::default();
        counts.reserve(ranges.len());
        for token in &tokens {
            *counts.entry(*token).or_default() += 1;
        }

        let mut prefilter = Prefilter {
            previous: vec![None; ranges.len()],
            unindexed: Candidates(vec![0; ranges.len()]),
            ..Prefilter::default()
        };
        prefilter.last.reserve(ranges.len());
        for (position, range) in (0..).zip(ranges) {
            if let Some(rarest) = tokens[range].iter().min_by_key(|token| counts[*token]) {
                prefilter.index(position, *rarest);
            } else {
                prefilter.unindexed.insert(position);
            }
        }
        Some(prefilter)
    }

    fn index(&mut self, position: u32, token: Token) {
        self.previous[position as usize] = self.last.insert(token, position);
        match token {
            Token::Prefix { length, .. } => self.longest_prefix = self.longest_prefix.max(length as usize),
            Token::Text(_) => self.has_texts = true,
            Token::Header(_) => self.has_headers = true,
            Token::Parameter(_) => self.has_parameters = true,
        }
    }

    /// Returns a superset of the matches that the request satisfies in any ASCII case of its path, or `None` if trying
    /// all of them is less work.
    pub(crate) fn candidates(&self, request: &Request<'_>) -> Option<Candidates> {
        let headers = if self.has_headers { request.header_tokens() } else { &[] };
        let parameters = if self.has_parameters { request.parameter_tokens() } else { &[] };
        let texts: usize = if self.has_texts { request.encodings().map(<[u8]>::len).sum() } else { 0 };
        // One request can have thousands of parameters and path bytes, and meet many lists.
        if headers.len() + parameters.len() + texts > LOOKUPS_PER_MATCH * self.previous.len() {
            return None;
        }

        let mut candidates = self.unindexed.clone();
        self.insert_indexed(headers.iter().chain(parameters).copied(), &mut candidates);
        if self.longest_prefix > 0 || self.has_texts {
            for path in request.encodings() {
                self.insert_indexed(Token::prefixes(path).take(self.longest_prefix), &mut candidates);
                if self.has_texts {
                    self.insert_indexed(Token::texts(path), &mut candidates);
                }
            }
        }
        Some(candidates)
    }

    fn insert_indexed(&self, tokens: impl Iterator<Item = Token>, candidates: &mut Candidates) {
        for token in tokens {
            let mut next = self.last.get(&token).copied();
            while let Some(position) = next {
                // A path can repeat a token thousands of times.
                let is_new = candidates.insert(position);
                next = if is_new { self.previous[position as usize] } else { None };
            }
        }
    }
}
