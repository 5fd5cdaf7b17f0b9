//! Paths that are regular expressions, checked with the code that a proxy builds them with.

pub(crate) mod pcre;

use config::limits::{FRAGMENT_PATTERN_BYTES_MAX, MATCH_TEXT_BYTES_MAX};
use config::{LiteralPrefix, Pattern, Rest};

/// The most bytes of a beginning. A shorter one claims more, never less.
const BEGINNING_BYTES_MAX: usize = 256;

/// What an expression that cannot be built counts as: finding that out may take as long as building the largest.
const FAILURE_BYTES: usize = 1 << 20;

/// A path that is a regular expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Expression {
    /// As it travels, or why it cannot be built.
    pub(crate) text: Result<String, String>,
    /// What every path that it matches begins with, in lower case.
    pub(crate) beginning: String,
    /// It is nothing but text.
    pub(crate) is_plain: bool,
}

/// Reads the expressions of one Ingress, within the memory that a proxy grants them.
#[derive(Default)]
pub(crate) struct Expressions {
    bytes: usize,
}

impl Expressions {
    pub(crate) fn read(&mut self, written: &str) -> Expression {
        let too_long = written.len() > MATCH_TEXT_BYTES_MAX;
        let text = format!("(?i){}", if too_long { written.to_owned() } else { pcre::respell(written) });
        let beginning = beginning(&text);
        let is_plain = beginning.len() < BEGINNING_BYTES_MAX && LiteralPrefix::of(&text).rest == Rest::Anything;
        Expression { text: if is_plain { Ok(text) } else { self.check(text) }, beginning, is_plain }
    }

    fn check(&mut self, text: String) -> Result<String, String> {
        if self.bytes <= FRAGMENT_PATTERN_BYTES_MAX {
            let built = Pattern::of_path(&text);
            self.bytes += built.as_ref().map_or(FAILURE_BYTES, Pattern::bytes);
            // Its owner knows it as it is written, not as it travels.
            built.map_err(|why| why.replace(&format!(" {text:?}"), ""))?;
        }
        if self.bytes > FRAGMENT_PATTERN_BYTES_MAX {
            return Err("the regexes of the Ingress exceed their combined memory limit".to_owned());
        }
        Ok(text)
    }
}

/// See [`Expression::beginning`].
pub(crate) fn beginning(expression: &str) -> String {
    LiteralPrefix::of(expression).text.chars().take(BEGINNING_BYTES_MAX).map(|c| c.to_ascii_lowercase()).collect()
}

/// Whether a path was hardly meant as text. `.`, `+`, `$` and parentheses alone stand in ordinary paths too.
pub(crate) fn looks_like_one(path: &str) -> bool {
    path.contains(['*', '|', '[', '^'])
        || path.ends_with('$')
        || [".+", "\\d", "\\w", "\\."].iter().any(|part| path.contains(part))
}
