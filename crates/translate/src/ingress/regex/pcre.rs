//! PCRE expressions, which nginx matches on the decoded path, are converted for the router's normalized path.

/// What `\s` matches in a normalized path.
const WHITESPACE: &str = "%20|%0[9A-D]";

/// How far to look for the end of a name or count. Without a limit, unclosed ones would take quadratic time.
const NAME_BYTES_MAX: usize = 130;

/// Converts an expression. Unsupported syntax, such as lookbehind, is left for the router's parser to reject.
pub(super) fn convert(written: &str) -> String {
    let mut converter = Converter { rest: written, out: String::new(), groups: 0 };
    while let Some(c) = converter.next() {
        converter.item(c);
    }
    converter.out
}

/// Converts a literal path to an expression. The router also tries it on the [`config::compared`] form of a request.
pub(crate) fn literal(path: &str) -> String {
    quote(&config::compared(path))
}

/// Escapes text in [`config::compared`] form. The router matches the result as text, without compiling it.
pub(crate) fn quote(text: &str) -> String {
    text.chars().flat_map(|c| ".$()*+".contains(c).then_some('\\').into_iter().chain([c])).collect()
}

/// Returns the percent-encoding of a character that is always encoded in a normalized path.
fn escapes(c: char) -> Option<String> {
    if c.is_ascii_alphanumeric() {
        return None;
    }
    Some(config::compared(c.encode_utf8(&mut [0; 4])).into_owned()).filter(|text| c != '%' && text.len() > 1)
}

struct Converter<'a> {
    rest: &'a str,
    out: String,
    /// The number of open groups.
    groups: usize,
}

impl Converter<'_> {
    fn next(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let c = chars.next()?;
        self.rest = chars.as_str();
        Some(c)
    }

    fn skip(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    /// Returns the part of the input in which a name must end.
    fn nearby(&self) -> &str {
        &self.rest[..self.rest.floor_char_boundary(NAME_BYTES_MAX)]
    }

    /// Copies the input up to and including the first of `ends`, if there is one.
    fn copy_through(&mut self, ends: &[char]) {
        let (part, rest) = self.rest.split_at(self.nearby().find(ends).map_or(0, |at| at + 1));
        self.out.push_str(part);
        self.rest = rest;
    }

    fn item(&mut self, c: char) {
        match c {
            '\\' => self.escape(),
            '[' => self.class(),
            '(' => self.group(),
            ')' => {
                self.groups = self.groups.saturating_sub(1);
                self.out.push(c);
            }
            // nginx prepends `^`, which anchors only the first alternative.
            '|' if self.groups == 0 => self.out.push_str("|.*?"),
            '|' | '.' | '^' | '$' => self.out.push(c),
            '*' | '+' | '?' => self.repetition(c),
            '{' if self.is_count() => self.repetition(c),
            _ => self.character(c),
        }
    }

    fn character(&mut self, c: char) {
        match escapes(c) {
            Some(escapes) => self.out.extend(["(?:", &escapes, ")"]),
            None if ".$()*+".contains(c) => self.out.extend(['\\', c]),
            None => self.out.push(c),
        }
    }

    /// Returns whether the preceding brace starts `{3}`, `{3,}` or `{3,4}`. Any other brace is literal.
    fn is_count(&self) -> bool {
        let after = self.rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == ',');
        self.rest.starts_with(|c: char| c.is_ascii_digit()) && after.starts_with('}')
    }

    fn repetition(&mut self, c: char) {
        self.out.push(c);
        if c == '{' {
            self.copy_through(&['}']);
        }
        // Possessive quantifiers only avoid backtracking, which the router never does.
        self.skip("+");
    }

    fn group(&mut self) {
        self.groups += 1;
        self.out.push('(');
        if self.rest.starts_with("?<") || self.rest.starts_with("?P<") {
            self.copy_through(&['>', '=', '!']);
        }
    }

    fn escape(&mut self) {
        match self.next() {
            Some('Q') => {
                let (text, rest) = self.rest.split_once("\\E").unwrap_or((self.rest, ""));
                text.chars().for_each(|c| self.character(c));
                self.rest = rest;
            }
            Some('Z') => self.out.push('$'),
            Some('s') => self.out.extend(["(?:", WHITESPACE, ")"]),
            Some('h') => self.out.push_str("(?:%20|%09)"),
            Some(c) if !c.is_ascii_alphanumeric() => self.character(c),
            other => self.out.extend(std::iter::once('\\').chain(other)),
        }
    }

    /// PCRE classes have no nesting or set operators, so all punctuation except the `-` of a range is escaped.
    fn class(&mut self) {
        let negated = self.skip("^");
        self.out.push_str(if negated { "(?:[^" } else { "(?:[" });
        let start = self.out.len();
        let mut escaped = Vec::new();
        while let Some(c) = self.next() {
            if c == ']' && self.out.len() > start {
                self.out.push(']');
                break;
            }
            let is_one = self.member(c, &mut escaped);
            let no_range = ["-]", "-\\w", "-\\d", "-\\s"].iter().any(|text| self.rest.starts_with(text));
            if is_one
                && !no_range
                && self.skip("-")
                && let Some(last) = self.next()
            {
                self.out.push('-');
                self.member(last, &mut escaped);
            }
        }
        if !negated {
            self.out.extend(escaped.iter().flat_map(|escapes| ["|", escapes]));
        }
        self.out.push(')');
    }

    /// Converts a class member and returns whether it can start a range.
    fn member(&mut self, c: char, escaped: &mut Vec<String>) -> bool {
        let quoted = if c == '\\' { self.next() } else { None };
        match quoted.unwrap_or(c) {
            '[' if quoted.is_none() && self.rest.starts_with(':') && self.nearby().contains(":]") => {
                self.out.push('[');
                self.copy_through(&[']']);
                false
            }
            c if c.is_ascii_alphanumeric() => {
                self.out.extend(quoted.map(|_| '\\').into_iter().chain([c]));
                escaped.extend((quoted == Some('s')).then(|| WHITESPACE.to_owned()));
                quoted.is_none()
            }
            c => {
                self.out.extend(c.encode_utf8(&mut [0; 4]).bytes().map(|byte| format!("\\x{byte:02X}")));
                escaped.extend(escapes(c));
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use config::{MatchBudget, Pattern};

    use super::*;

    #[test]
    fn converted_expressions_match_the_same_paths() {
        for (written, matched, missed) in [
            (r"/a\/b\-c\_", "/a/b-c_", "/a/b"),
            (r"/[\w-.]+$", "/a-b.c", "/a,b"),
            (r"/[a-c-_]+$", "/b-_", "/d"),
            (r"/[[a&&b]+$", "/%5B&a", "/c"),
            (r"/[]a]$", "/%5D", "/b"),
            (r"/[^/]+/x", "/a%20b/x", "/a/b/x"),
            (r"/[[:digit:]]{2,3}$", "/123", "/1"),
            (r"/users/{id}", "/users/%7Bid%7D", "/users/7"),
            (r"/(?<name>a)(?P<other>b)\Z", "/ab", "/abc"),
            (r"/\Qa.b\E+", "/a.bb", "/axb"),
            (r"/a?+b", "/ab", "/aab"),
            ("/caf\u{e9}? [a\u{fc}\\s]+$", "/caf%C3%A9%20a%C3%BC%20", "/cafe%20a"),
            (r"/a|/b", "/x/b", "/x/a"),
            (r"/a\s\hb", "/a%0A%09b", "/a%0A%0Ab"),
            (r"/a\-b/(?![\w-]+\.map|x y)", "/a-b/x", "/a-b/x%20y"),
        ] {
            let pattern = Pattern::of_path(&convert(written)).unwrap_or_else(|why| panic!("{written}: {why}"));
            let budget = MatchBudget::default();
            assert!(pattern.is_match(matched.as_bytes(), &budget).unwrap(), "{written} misses {matched}");
            assert!(!pattern.is_match(missed.as_bytes(), &budget).unwrap(), "{written} matches {missed}");
        }
    }

    #[test]
    fn unsupported_and_invalid_expressions_stay_invalid() {
        for written in
            ["/.*(?!a)", "/(?=a)", "/(?<!a)b", "/(?<=a)b", r"/(a)\1", "/(?>a)", "/a(", "/a)", "/[a", "/[", "/a\\"]
        {
            assert!(Pattern::of_path(&convert(written)).is_err(), "{written}");
        }
    }
}
