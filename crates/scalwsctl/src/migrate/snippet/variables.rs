//! Rewrites values with nginx variables into the variables that a RoutePolicy supports.

use std::collections::{BTreeMap, BTreeSet};

use super::conversion::{Context, Scope};
use super::parse::{Converted, Directive};

/// The maximum length of an expanded value, which `set $a $a$a` could otherwise double repeatedly.
const BYTES_MAX: usize = config::limits::HEADER_VALUE_BYTES_MAX;

/// The variables that the snippet sets, with their expanded values. `None` if the value depends on a condition.
pub(super) type Variables = BTreeMap<String, Option<String>>;

/// Splits a value into literal text and the name of the variable that follows it, if any.
pub(super) fn split(mut text: &str) -> Vec<(&str, Option<&str>)> {
    let mut parts = Vec::new();
    while let Some((before, after)) = text.split_once('$') {
        let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let (name, rest) = match after.strip_prefix('{') {
            Some(inner) => inner.split_once('}').unwrap_or(("", inner)),
            None if after.starts_with(|c: char| c.is_ascii_digit()) => after.split_at(1),
            None => after.split_at(after.find(|c| !is_word(c)).unwrap_or(after.len())),
        };
        parts.push((before, Some(name)));
        text = rest;
    }
    parts.push((text, None));
    parts
}

/// Expands the snippet's own variables and those that are constant for the Ingress, and checks the others.
pub(super) fn expand(directive: &Directive, text: &str, variables: &Variables, scope: Scope<'_>) -> Converted<String> {
    let mut expanded = String::new();
    for (literal, name) in split(text) {
        expanded.push_str(literal);
        let Some(name) = name else { continue };
        let own = variables.get(name).cloned();
        let value =
            own.unwrap_or_else(|| constant(name, scope).or_else(|| Some(format!("${{{}}}", builtin(name, scope)?))));
        expanded.push_str(&value.ok_or_else(|| directive.unsupported(&unknown(name, variables)))?);
        if expanded.len() > BYTES_MAX {
            return Err(directive.unsupported("the value is too long"));
        }
    }
    // The value of `set` keeps its braces, because more text may be appended to it.
    Ok(if directive.name == "set" { expanded } else { without_braces(&expanded) })
}

/// Writes `${name}` as `$name` where that is unambiguous.
fn without_braces(text: &str) -> String {
    let mut short = String::new();
    let mut previous = None;
    for (literal, name) in split(text) {
        match previous {
            Some(name) if literal.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_') => {
                short.extend(["${", name, "}"]);
            }
            Some(name) => short.extend(["$", name]),
            None => {}
        }
        short.push_str(literal);
        previous = name;
    }
    short
}

fn unknown(name: &str, variables: &Variables) -> String {
    let is_name = name.len() <= 48 && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    match name {
        _ if variables.contains_key(name) => "the value of a variable depends on a condition".to_owned(),
        _ if name.starts_with(|c: char| c.is_ascii_digit()) => "capture groups are not supported".to_owned(),
        // Other text after a `$` may be part of a password.
        _ if is_name && name.contains('_') => format!("the variable ${name} is not supported here"),
        _ => "a variable is not supported here".to_owned(),
    }
}

/// Returns the value of a variable that is the same for all paths of the Ingress.
fn constant(name: &str, scope: Scope<'_>) -> Option<String> {
    if scope.context == Context::Server {
        return None;
    }
    let ingress = scope.ingress?;
    let mut values: BTreeSet<String> = match name {
        "namespace" => [ingress.key().namespace.to_string()].into(),
        // A snippet that enables the cache is not converted.
        "upstream_cache_status" => [String::new()].into(),
        "ingress_name" => [ingress.key().name.to_string()].into(),
        "service_name" => ingress.services().map(|service| service.name.to_string()).collect(),
        "service_port" => {
            let ports = ingress.services().map(|service| &service.port);
            ports.map(|port| if port.number == 0 { port.name.to_string() } else { port.number.to_string() }).collect()
        }
        _ => return None,
    };
    if values.len() == 1 { values.pop_first() } else { None }
}

/// Returns the RoutePolicy's name for a variable of nginx or ingress-nginx.
fn builtin<'a>(name: &'a str, scope: Scope<'_>) -> Option<&'a str> {
    // A subrequest has its own path and query, and a rewrite changes the path.
    let is_original = scope.context != Context::Auth;
    let is_rewritten = !scope.annotation("rewrite-target").is_empty();
    let has_name = |prefix| {
        let rest = name.strip_prefix(prefix).unwrap_or_default();
        !rest.is_empty() && rest.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
    };
    match name {
        "scheme" | "pass_access_scheme" => Some("scheme"),
        "host" | "server_name" => Some("host"),
        "http_host" | "best_http_host" => Some("http_host"),
        "remote_addr" | "the_real_ip" => Some("remote_addr"),
        "request_method" | "request_uri" | "escaped_request_uri" => Some(name),
        "uri" | "document_uri" => (is_original && !is_rewritten).then_some("uri"),
        "args" | "query_string" | "is_args" => is_original.then_some(name),
        _ if has_name("arg_") => is_original.then_some(name),
        _ => (has_name("http_") || has_name("cookie_")).then_some(name),
    }
}
