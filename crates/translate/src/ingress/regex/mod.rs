//! Regex paths are validated with the same code that compiles them in the proxy.

pub(crate) mod pcre;

use config::limits::{FRAGMENT_PATTERN_BYTES_MAX, MATCH_TEXT_BYTES_MAX};
use config::{LiteralPrefix, Pattern, Rest};

/// The maximum length of a literal prefix. Truncating it only widens the claim.
const PREFIX_BYTES_MAX: usize = 256;

/// The cost charged for an invalid expression, which may take as long to reject as the largest takes to compile.
const FAILURE_BYTES: usize = 1 << 20;

/// The error of every expression after those that use up the memory limit.
const OVER_LIMIT: &str = "the regexes of the Ingress exceed their combined memory limit";

/// A path that is a regular expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Expression {
    /// The expression in the router's syntax, or why it is invalid.
    pub(crate) text: Result<String, String>,
    /// The lowercase prefix of every matching path.
    pub(crate) literal_prefix: String,
    /// Whether the expression is only literal text.
    pub(crate) is_plain: bool,
    /// The memory of the compiled expression; 0 if it is plain or invalid.
    pub(crate) bytes: usize,
}

impl Expression {
    /// Returns whether the expression is rejected only because of the others.
    pub(crate) fn is_over_limit(&self) -> bool {
        self.text.as_ref().is_err_and(|why| why == OVER_LIMIT)
    }

    /// Replaces a compiled expression with its literal prefix, which costs a proxy nothing.
    pub(crate) fn disable(&mut self) {
        self.text = Err("the Ingress is too large".to_owned());
    }
}

/// Compiles the expressions of one Ingress within the proxy's memory limit.
#[derive(Default)]
pub(crate) struct Expressions {
    bytes: usize,
}

impl Expressions {
    pub(crate) fn read(&mut self, written: &str) -> Expression {
        let too_long = written.len() > MATCH_TEXT_BYTES_MAX;
        let text = format!("(?i){}", if too_long { written.to_owned() } else { pcre::convert(written) });
        let literal_prefix = literal_prefix(&text);
        let is_plain = literal_prefix.len() < PREFIX_BYTES_MAX && LiteralPrefix::of(&text).rest == Rest::Anything;
        let before = self.bytes;
        let text = if is_plain { Ok(text) } else { self.check(text) };
        // The conversion does not understand all unsupported syntax, such as a parenthesis in a comment.
        let literal_prefix = if text.is_ok() { literal_prefix } else { self::literal_prefix(written) };
        Expression { bytes: if text.is_ok() { self.bytes - before } else { 0 }, text, literal_prefix, is_plain }
    }

    fn check(&mut self, text: String) -> Result<String, String> {
        if self.bytes <= FRAGMENT_PATTERN_BYTES_MAX {
            let built = Pattern::of_path(&text);
            self.bytes += built.as_ref().map_or(FAILURE_BYTES, Pattern::bytes);
            // Users would not recognize the converted expression.
            built.map_err(|why| why.replace(&format!(" {text:?}"), ""))?;
        }
        if self.bytes > FRAGMENT_PATTERN_BYTES_MAX {
            return Err(OVER_LIMIT.to_owned());
        }
        Ok(text)
    }
}

/// See [`Expression::literal_prefix`].
pub(crate) fn literal_prefix(expression: &str) -> String {
    LiteralPrefix::of(expression).text.chars().take(PREFIX_BYTES_MAX).map(|c| c.to_ascii_lowercase()).collect()
}

/// Returns whether a path was probably meant as a regex. `.`, `+`, `$` and parentheses also occur in literal paths.
pub(crate) fn looks_like_regex(path: &str) -> bool {
    // A search for one character uses `memchr`. Paths can have kilobytes, and several stages ask this.
    let has_any = |chars: &[char]| chars.iter().any(|char| path.contains(*char));
    has_any(&['*', '|', '[', '^'])
        || path.ends_with('$')
        || has_any(&['+', '\\']) && [".+", "\\d", "\\w", "\\."].iter().any(|part| path.contains(part))
}
