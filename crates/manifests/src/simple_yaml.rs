//! Parses the subset of YAML that most manifests use, much faster than the full parser.
//!
//! The subset has block mappings and sequences, comments, and scalars and flow collections on one line, in ASCII and
//! without escapes. Anything else, including every error and every scalar whose type could be disputed, is left to the
//! full parser. A property test checks that both agree.

use serde_json::{Map, Value};

/// These limits are below those of the full parser.
const BYTES_MAX: usize = 256 * 1024;
const DEPTH_MAX: usize = 32;
const KEY_BYTES_MAX: usize = 320;

/// Plain scalars that are not strings in some version of YAML, in any case.
const RESERVED: [&str; 12] = ["true", "false", "yes", "no", "y", "n", "on", "off", "null", "nan", "inf", "infinity"];

/// Parses one document. Returns `None` unless it is a valid mapping or sequence within the subset.
pub(crate) fn parse(text: &str) -> Option<Value> {
    if text.len() > BYTES_MAX || !text.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\n')) {
        return None;
    }
    let mut parser = Parser { lines: text.strip_prefix("---\n").unwrap_or(text).split('\n'), line: None };
    parser.advance();
    parser.block(0).filter(|_| parser.line.is_none())
}

struct Parser<'a> {
    lines: std::str::Split<'a, char>,
    /// The column and text of what is unread in the current line; `None` at the end.
    line: Option<(usize, &'a str)>,
}

impl<'a> Parser<'a> {
    /// Moves to the next line with content.
    fn advance(&mut self) {
        self.line = self.lines.find_map(|line| {
            let text = line.trim_ascii_start();
            (!text.is_empty() && !text.starts_with('#')).then_some((line.len() - text.len(), text))
        });
    }

    /// Returns the current line if it starts in `column`.
    fn line_at(&self, column: usize) -> Option<&'a str> {
        self.line.filter(|(own, _)| *own == column).map(|(_, text)| text)
    }

    /// Reads a block collection. A line that is indented wrongly ends all collections, and so stays unread.
    fn block(&mut self, depth: usize) -> Option<Value> {
        let (column, text) = self.line.filter(|_| depth < DEPTH_MAX)?;
        if text.starts_with("- ") { self.sequence(column, depth + 1) } else { self.mapping(column, depth + 1) }
    }

    fn sequence(&mut self, column: usize, depth: usize) -> Option<Value> {
        let mut items = Vec::new();
        while let Some(text) = self.line_at(column).filter(|text| text.starts_with("- ")) {
            let item = text[1..].trim_ascii_start();
            self.line = Some((column + text.len() - item.len(), item));
            items.push(if key(item).is_some() { self.block(depth)? } else { self.rest_of_line(item, depth)? });
        }
        Some(Value::Array(items))
    }

    fn mapping(&mut self, column: usize, depth: usize) -> Option<Value> {
        let mut fields = Map::new();
        while let Some(text) = self.line_at(column) {
            let (name, rest) = key(text)?;
            let value = if is_line_end(rest) {
                self.advance();
                match self.line {
                    Some((next, text)) if next > column || next == column && text.starts_with("- ") => {
                        self.block(depth)?
                    }
                    _ => Value::Null,
                }
            } else {
                self.rest_of_line(rest, depth)?
            };
            fields.insert(name.to_owned(), value).is_none().then_some(())?;
        }
        Some(Value::Object(fields))
    }

    fn rest_of_line(&mut self, text: &str, depth: usize) -> Option<Value> {
        let (value, _) = flow(text, depth).filter(|(_, rest)| is_line_end(rest))?;
        self.advance();
        Some(value)
    }
}

fn is_line_end(text: &str) -> bool {
    let rest = text.trim_ascii_start();
    rest.is_empty() || rest.starts_with('#') && rest.len() < text.len()
}

fn is_reserved(word: &str) -> bool {
    RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(word))
}

/// Splits `text` after its leading letters, digits and `punctuation`.
fn split_word<'a>(text: &'a str, punctuation: &[u8]) -> (&'a str, &'a str) {
    let is_other = |byte: u8| !byte.is_ascii_alphanumeric() && !punctuation.contains(&byte);
    text.split_at(text.bytes().position(is_other).unwrap_or(text.len()))
}

/// Returns the key that `text` starts with, and what follows its colon.
fn key(text: &str) -> Option<(&str, &str)> {
    let (name, rest) = split_word(text, b"-./_");
    let rest = rest.strip_prefix(':').filter(|rest| rest.is_empty() || rest.starts_with(' '))?;
    let is_string = name.starts_with(|c: char| c.is_ascii_alphabetic()) && !is_reserved(name);
    (is_string && name.len() <= KEY_BYTES_MAX).then_some((name, rest))
}

/// Returns the scalar or flow collection that `text` starts with, and what follows it.
fn flow(text: &str, depth: usize) -> Option<(Value, &str)> {
    let text = text.trim_ascii_start();
    match text.bytes().next().filter(|_| depth < DEPTH_MAX)? {
        quote @ (b'"' | b'\'') => {
            let (string, rest) = text[1..].split_once(char::from(quote))?;
            (!string.contains('\\')).then(|| (string.into(), rest))
        }
        b'[' => {
            let mut items = Vec::new();
            let rest = entries(&text[1..], ']', |text| {
                let (item, rest) = flow(text, depth + 1)?;
                items.push(item);
                Some(rest)
            })?;
            Some((Value::Array(items), rest))
        }
        b'{' => {
            let mut fields = Map::new();
            let rest = entries(&text[1..], '}', |text| {
                let (name, rest) = key(text)?;
                let (value, rest) = flow(rest, depth + 1)?;
                fields.insert(name.to_owned(), value).is_none().then_some(rest)
            })?;
            Some((Value::Object(fields), rest))
        }
        _ => {
            let (word, rest) = split_word(text, b"-./_:=");
            Some((plain(word)?, rest))
        }
    }
}

/// Reads entries that are separated by commas, and returns what follows the `closing` bracket.
fn entries<'a>(text: &'a str, closing: char, mut entry: impl FnMut(&'a str) -> Option<&'a str>) -> Option<&'a str> {
    let mut rest = text.trim_ascii_start();
    if !rest.starts_with(closing) {
        rest = entry(rest)?.trim_ascii_start();
        while let Some(next) = rest.strip_prefix(',') {
            rest = entry(next.trim_ascii_start())?.trim_ascii_start();
        }
    }
    rest.strip_prefix(closing)
}

fn plain(word: &str) -> Option<Value> {
    let is_decimal = |digits: &str| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    let is_string = match word.bytes().next()? {
        _ if word == "true" || word == "false" => return Some(Value::Bool(word == "true")),
        b'1'..=b'9' if is_decimal(word) => return word.parse::<u32>().ok().map(Value::from),
        b'0' if word == "0" => return Some(Value::from(0)),
        // An IPv4 address has too many dots for a number.
        b'0'..=b'9' => word.split('.').count() == 4 && word.split('.').all(is_decimal),
        first => (first.is_ascii_alphabetic() || first == b'/') && !is_reserved(word) && !word.ends_with([':', '-']),
    };
    is_string.then(|| word.into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::yaml::parse_fully;

    const MANIFEST: &str = "---
# A comment.
apiVersion: networking.k8s.io/v1
metadata: {name: web, labels: {a.io/b: 'c d', e: \"\"}}
spec:
  empty:
  hosts: [a.io, 10.0.0.1, [], {}]

  rules:  # Another.
  - host: a.io
    paths:
      - path: /a=b
        port: 80
      -   ready: true
          url: http://a:1/b
  - 0
status:
";

    /// What the test inserts into [`MANIFEST`].
    const PARTS: &str = " |  |\n|\n  |\n    |- |-|: |:|#| #|,|, |[|]|{|}|'|\"|\\|&a |*a|!|? |>|%|@|~|.|_|=|/|<<|---|...|\t|\r|\u{e9}|\
        a|a: b|host: x|\nspec: 1|\n  - b|0|1|0x1|1e3|1.5|1_0|.inf|inf|NaN|y|No|True|null|99999999999";

    fn assert_agreement(text: &str) {
        if let Some(value) = parse(text) {
            assert_eq!(parse_fully(text, text.len()), Ok(vec![value]), "{text}");
        }
    }

    #[test]
    fn an_ordinary_manifest_is_within_the_subset() {
        assert!(parse(MANIFEST).is_some());
        assert_agreement(MANIFEST);
    }

    #[test]
    fn deep_nesting_is_left_to_the_full_parser() {
        assert_eq!(parse(&format!("a: {}{}", "[".repeat(50_000), "]".repeat(50_000))), None);
        assert_eq!(parse(&(0..100).map(|depth| format!("{}a:\n", " ".repeat(depth))).collect::<String>()), None);
    }

    #[test]
    fn every_short_value_and_key_means_the_same_as_in_the_full_parser() {
        for word in
            PARTS.split('|').flat_map(|one| PARTS.split('|').chain([""]).map(move |other| [one, other].concat()))
        {
            for text in ["k: W", "k: [W]", "k: {l: W}", "- W", "W: v", "k: {W: v}"] {
                assert_agreement(&text.replace('W', &word));
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(testkit::scaled(5_000, 500_000)))]

        #[test]
        fn an_edited_manifest_means_the_same_as_in_the_full_parser(
            edits in prop::collection::vec((any::<prop::sample::Index>(), 0..4usize, any::<prop::sample::Index>()), 1..4),
        ) {
            let parts: Vec<_> = PARTS.split('|').chain(["|", "", "", "", "", ""]).collect();
            let mut text = MANIFEST.to_owned();
            for (at, removed, part) in edits {
                let at = text.floor_char_boundary(at.index(text.len()));
                text.replace_range(at..text.floor_char_boundary(at + removed), parts[part.index(parts.len())]);
            }
            assert_agreement(&text);
        }
    }
}
