//! Converts `allow`, `deny` and `limit_except`. The first entry that matches the client decides.

use config::Network;
use serde_json::{Value, json};

use super::conversion::{AccessEntry, Rule, not};
use super::parse::{Converted, Directive};

/// Converts an `allow` or `deny` directive.
pub(super) fn entry(directive: &Directive) -> Converted<AccessEntry> {
    let range = match directive.words()[..] {
        ["all"] => None,
        [range] => Some(range.parse::<Network>().map_err(|_| directive.unsupported("expected an address or a CIDR"))?),
        _ => return Err(directive.invalid()),
    };
    Ok(AccessEntry { allows: directive.name == "allow", range: range.map(|range| range.to_string()) })
}

/// Returns the rules that deny what `entries` deny, among the requests that meet `when`.
pub(super) fn rules(entries: &[AccessEntry], when: &[Value]) -> Vec<Rule> {
    let mut rules = Vec::new();
    let mut allowed = Vec::new();
    for run in entries.chunk_by(|a, b| a.allows == b.allows) {
        let ranges: Option<Vec<&String>> = run.iter().map(|entry| entry.range.as_ref()).collect();
        if run[0].allows {
            allowed.extend(ranges.iter().flatten().copied());
        } else {
            let listed = ranges.as_ref().map(|ranges| json!({ "sourceRanges": ranges }));
            let unless = (!allowed.is_empty()).then(|| not(json!({ "sourceRanges": allowed })));
            rules.push(Rule::status(when.iter().cloned().chain(listed).chain(unless).collect(), 403));
        }
        if ranges.is_none() {
            break;
        }
    }
    rules
}

/// Returns the ranges if `entries` allow only these and deny all other clients.
pub(super) fn allow_list(entries: &[AccessEntry]) -> Option<Vec<&str>> {
    let (last, allowed) = entries.split_last()?;
    let ranges = allowed.iter().map(|entry| if entry.allows { entry.range.as_deref() } else { None });
    if !allowed.is_empty() && !last.allows && last.range.is_none() { ranges.collect::<Option<_>>() } else { None }
}

/// Converts a `limit_except` block, among the requests that meet `when`.
pub(super) fn limit_except(directive: &Directive, when: &[Value]) -> Converted<Vec<Rule>> {
    let mut methods: Vec<String> = directive.arguments.iter().map(|method| method.to_ascii_uppercase()).collect();
    if methods.is_empty() || !methods.iter().all(|method| config::text::is_token(method)) {
        return Err(directive.invalid());
    }
    if methods.iter().any(|method| method == "GET") && methods.iter().all(|method| method != "HEAD") {
        methods.push("HEAD".to_owned());
    }
    let entries = directive.children().iter().map(|child| match child.name.as_str() {
        "allow" | "deny" => entry(child),
        _ => Err(child.unsupported("only allow and deny are supported in limit_except")),
    });
    let entries = entries.collect::<Converted<Vec<_>>>()?;
    Ok(rules(&entries, &[when, &[not(json!({ "methods": methods }))]].concat()))
}
