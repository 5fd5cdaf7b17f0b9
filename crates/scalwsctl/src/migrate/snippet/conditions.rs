//! Converts the condition of an `if` directive to the condition of a rule.

use std::net::IpAddr;

use config::Pattern;
use serde_json::{Value, json};

use super::conversion::{Conversion, not};
use super::parse::{Converted, Directive};
use super::variables::{self, Variables};

/// The methods that an unanchored regex may list.
const METHODS: &str = "CONNECT DEBUG DELETE GET HEAD OPTIONS PATCH POST PROPFIND PURGE PUT TRACE TRACK";

/// The outcome of a condition.
pub(super) enum Condition {
    /// It tests a variable that the snippet has set.
    Constant(bool),
    /// It tests the request.
    Request(Value),
}

enum Comparison {
    /// Any of these values.
    Exact(Vec<String>),
    Regex(String),
}

/// Converts the condition of `directive`.
pub(super) fn condition(directive: &Directive, variables: &Variables, out: &mut Conversion) -> Converted<Condition> {
    let words = without_parentheses(directive.words()).ok_or_else(|| directive.invalid())?;
    let (subject, negated, comparison) = match words[..] {
        // nginx treats an empty string and "0" as false.
        [subject] => (subject, true, Comparison::Exact(vec![String::new(), "0".to_owned()])),
        [_, "=" | "!=", value] if value.contains('$') => {
            return Err(directive.unsupported("two variables cannot be compared"));
        }
        [subject, operator @ ("=" | "!="), value] => (subject, operator == "!=", Comparison::Exact(vec![value.into()])),
        [subject, operator @ ("~" | "~*" | "!~" | "!~*"), value] => {
            (subject, operator.starts_with('!'), Comparison::Regex(regex(directive, value, operator.ends_with('*'))?))
        }
        _ => return Err(directive.unsupported("only a variable, or its comparison with a value, is supported")),
    };
    let [("", Some(name)), ("", None)] = variables::split(subject)[..] else { return Err(directive.invalid()) };
    if let Some(value) = variables.get(name) {
        let value = value.as_deref().filter(|value| !value.contains('$'));
        let value = value.ok_or_else(|| directive.unsupported("the variable is not set to a constant"))?;
        let holds = match comparison {
            Comparison::Exact(values) => values.iter().any(|one| one == value),
            Comparison::Regex(regex) => Pattern::anywhere(&regex)
                .is_ok_and(|regex| regex.is_match(value.as_bytes(), &config::MatchBudget::default()) == Ok(true)),
        };
        return Ok(Condition::Constant(holds != negated));
    }
    if name == "request_uri" {
        let text = "the condition on $request_uri now tests the normalized path, without the query";
        out.differences.insert(directive.describe(text));
    }
    let test = test(name, comparison).map_err(|why| directive.unsupported(why))?;
    Ok(Condition::Request(if negated { not(test) } else { test }))
}

/// Checks a regex and returns it with its case sensitivity as a flag.
pub(super) fn regex(directive: &Directive, text: &str, any_case: bool) -> Converted<String> {
    from_pcre(text)
        .map(|text| format!("{}{text}", if any_case { "(?i)" } else { "" }))
        .filter(|regex| Pattern::anywhere(regex).is_ok())
        .ok_or_else(|| directive.unsupported("the regex is too large, or uses lookaround or other PCRE-only syntax"))
}

/// Unescapes `\<` and `\>`, which are literals in PCRE and word boundaries here. Returns `None` if a character class
/// has `&&`, `--` or `~~`, which are set operations only here.
fn from_pcre(text: &str) -> Option<String> {
    let mut regex = String::new();
    let mut depth = 0_usize;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => {
                let escaped = chars.next()?;
                regex.extend((!matches!(escaped, '<' | '>')).then_some(c));
                regex.push(escaped);
                continue;
            }
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            '&' | '-' | '~' if depth > 0 && chars.peek() == Some(&c) => return None,
            _ => {}
        }
        regex.push(c);
    }
    Some(regex)
}

/// Removes the parentheses, which are separate words or attached to the first and last word.
fn without_parentheses(mut words: Vec<&str>) -> Option<Vec<&str>> {
    match words.first()?.strip_prefix('(')? {
        "" => _ = words.remove(0),
        first => words[0] = first,
    }
    let last = words.pop()?.strip_suffix(')')?;
    words.extend(Some(last).filter(|last| !last.is_empty()));
    Some(words)
}

fn test(variable: &str, comparison: Comparison) -> Result<Value, &'static str> {
    let (key, values) = match comparison {
        Comparison::Exact(values) => ("exact", values),
        Comparison::Regex(regex) => ("regex", vec![regex]),
    };
    let all = |holds: fn(&str) -> bool| values.iter().all(|value| holds(value));
    match (variable, key) {
        ("request_method", "exact")
            if all(|name| config::text::is_token(name) && !name.contains(char::is_lowercase)) =>
        {
            Ok(json!({ "methods": values }))
        }
        ("request_method", "regex") => {
            Ok(json!({ "methods": methods(&values[0]).ok_or("the regex must be a list of methods")? }))
        }
        ("host" | "server_name" | "http_host" | "best_http_host", _) if all(|host| !has_port(host)) => {
            Ok(json!({ "host": { key: values } }))
        }
        ("uri" | "document_uri", "regex") => Ok(json!({ "path": { key: values } })),
        ("uri" | "document_uri", _) if all(|path| path.starts_with('/')) => Ok(json!({ "path": { key: values } })),
        ("request_uri", "exact") if all(|path| path.starts_with('/') && !path.contains(['?', '%'])) => {
            Ok(json!({ "path": { key: values } }))
        }
        ("request_uri", "regex") if all(matches_only_paths) => Ok(json!({ "path": { key: values } })),
        ("request_uri", _) => Err("a rule cannot test the query or percent-encoding"),
        ("remote_addr" | "the_real_ip", "exact") if all(|address| address.parse::<IpAddr>().is_ok()) => {
            Ok(json!({ "sourceRanges": values }))
        }
        ("scheme" | "https" | "pass_access_scheme" | "server_port", _) => {
            Err("a rule cannot test the scheme; to redirect to HTTPS, use force-ssl-redirect")
        }
        _ => {
            let name = variable.strip_prefix("http_").map(|name| name.to_ascii_lowercase().replace('_', "-"));
            let name = name.filter(|name| name != "host" && config::text::header_name(name).is_ok());
            let name = name.ok_or("a rule can test only the path, method, host, headers and client address")?;
            Ok(json!({ "header": { "name": name, key: values } }))
        }
    }
}

fn has_port(host: &str) -> bool {
    host.replace("(?:", "(").contains(':')
}

/// Returns whether a regex for `$request_uri` is about the path, rather than the query or how the path is spelled.
fn matches_only_paths(regex: &str) -> bool {
    let others = [r"\?", "[?", "^?", "%", "=", "&", r"\.\.", "//", r"\\"];
    (regex.contains('/') || regex.contains(r"\.")) && !others.iter().any(|text| regex.contains(text))
}

/// Returns the methods of a regex such as `^(GET|POST)$`.
fn methods(regex: &str) -> Option<Vec<String>> {
    let list = regex.strip_prefix("(?i)").map_or_else(|| regex.to_owned(), str::to_ascii_uppercase);
    let names = list.replace("(?:", "(");
    let names = names.split('|').map(|name| name.trim_start_matches(['^', '(']).trim_end_matches([')', '$']));
    // Without anchors, a name such as `PROP` also matches longer methods.
    let is_anchored = list.starts_with("^(") && list.ends_with(")$");
    let is_method = |name: &str| {
        METHODS.split(' ').any(|known| known == name)
            || (is_anchored && name.len() >= 3 && name.bytes().all(|b| b.is_ascii_uppercase()))
    };
    names.map(|name| is_method(name).then(|| name.to_owned())).collect()
}
