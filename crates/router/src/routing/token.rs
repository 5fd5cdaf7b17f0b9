//! Defines the facts about a request by which a long list of matches is indexed.
//!
//! A match requires some tokens, and a request has some. Both sides are computed here, so that they agree. Equal hashes
//! of different texts only make a match a candidate.

use std::hash::BuildHasher;

use config::Pattern;
use foldhash::quality::FixedState;
use http::HeaderName;

use crate::shared_map::Hasher;

/// The bytes of a literal prefix, and of the literals after it, that yield tokens. They limit the work for one match.
const PREFIX_BYTES_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 128;
/// The length of [`Token::Text`].
const WINDOW_BYTES: usize = 4;

/// A fact about a request. Those about the path ignore ASCII case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Token {
    /// The path starts with a text of this length and hash.
    Prefix { length: u32, hash: u64 },
    /// The path contains these bytes.
    Text([u8; WINDOW_BYTES]),
    /// There is a header with this hash.
    Header(u64),
    /// There is a query parameter with this hash.
    Parameter(u64),
}

impl Token {
    /// Without a value, the token says only that the header is present.
    pub(crate) fn header(name: &HeaderName, value: Option<&[u8]>) -> Token {
        Token::Header(FixedState::default().hash_one((name.as_str(), value)))
    }

    /// Without a value, the token says only that the parameter is present.
    pub(crate) fn parameter(name: &[u8], value: Option<&[u8]>) -> Token {
        Token::Parameter(FixedState::default().hash_one((name, value)))
    }

    /// Returns the tokens that a regex requires, from its literal prefix and its [`Pattern::required_text`].
    pub(crate) fn of_regex<'t>(prefix: &'t str, required_text: &'t [u8]) -> impl Iterator<Item = Token> {
        let length = prefix.len().min(PREFIX_BYTES_MAX);
        let longest_prefix = Token::prefixes(&prefix.as_bytes()[..length]).last();

        // The text starts with the prefix, whose own token is at least as rare as any part of it.
        let rest = required_text.get(length.saturating_sub(WINDOW_BYTES - 1)..).unwrap_or_default();
        let literals = rest[..rest.len().min(TEXT_BYTES_MAX)].split(|byte| *byte == Pattern::GAP);
        longest_prefix.into_iter().chain(literals.flat_map(Token::texts))
    }

    /// Returns a [`Token::Prefix`] for each length, the shortest first.
    pub(crate) fn prefixes(path: &[u8]) -> impl Iterator<Item = Token> {
        let mut hasher = Hasher::new();
        path.iter().zip(1..).map(move |(byte, length)| {
            hasher.push(byte.to_ascii_lowercase());
            Token::Prefix { length, hash: hasher.hash() }
        })
    }

    /// Returns a [`Token::Text`] for each position.
    pub(crate) fn texts(path: &[u8]) -> impl Iterator<Item = Token> {
        path.array_windows().map(|window: &[u8; WINDOW_BYTES]| Token::Text(window.map(|it| it.to_ascii_lowercase())))
    }
}
