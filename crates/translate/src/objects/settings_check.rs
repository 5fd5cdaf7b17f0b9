//! `spec.settings` is validated against its schema; invalid settings are removed instead of failing the fleet.

use std::sync::LazyLock;

use config::text::sanitize;
use config::{MatchBudget, Pattern, Rule, RuleCondition, RuleTest, TextMatch};
use serde_json::{Map, Value};

use super::crd::settings_schema;
use super::settings_schema::RULES;
use super::{BadSetting, FINDINGS_MAX};

/// Settings that fail closed, including likely wrong names and those in ingress-nginx. Without the last five, every
/// client has the address of the load balancer, which allow lists often contain.
const GUARDS: [&str; 21] = [
    "domains",
    "requireAssignment",
    "requiredPolicies",
    "annotationsPrefix",
    "blockedSourceRanges",
    "blockedSources",
    "blockCidrs",
    "blockedUserAgents",
    "blockUserAgents",
    "defaultAllowSourceRanges",
    "defaultDenySourceRanges",
    "allowlistSourceRange",
    "whitelistSourceRange",
    "denylistSourceRange",
    "globalAuth",
    "globalAuthUrl",
    "forwarded",
    "trustedProxies",
    "trustedHops",
    "proxyProtocolSourceRanges",
    "proxyProtocol",
];

static SCHEMA: LazyLock<Value> = LazyLock::new(settings_schema);

/// Removes invalid and unknown settings from `spec.settings` and returns them, access control first.
pub fn remove_bad_settings(settings: &mut Value) -> Vec<BadSetting> {
    let mut bad = Vec::new();
    if !keeps("spec.settings", settings, &SCHEMA, &mut bad) {
        *settings = Value::Object(Map::new());
    }
    if let Some(why) = http3_conflict(settings) {
        settings["tls"]["http3"] = Value::Bool(false);
        bad.push(BadSetting { field: "spec.settings.tls.http3".to_owned(), why: why.to_owned(), guards: false });
    }
    bad.sort_by_key(|setting| !setting.guards);
    bad.truncate(FINDINGS_MAX);
    bad
}

/// Returns why `tls.http3` cannot be true together with the other settings. The proxies would reject their listeners.
fn http3_conflict(settings: &Value) -> Option<&'static str> {
    let tls = &settings["tls"];
    if tls["http3"] != true {
        return None;
    }
    if !settings["proxyProtocolSourceRanges"][0].is_null() {
        return Some(
            "true cannot be combined with proxyProtocolSourceRanges, because QUIC has no PROXY protocol header; remove \
             one of the two",
        );
    }
    if tls["versions"].as_array().is_some_and(|versions| versions.iter().all(|version| version != "TLSv1.3")) {
        return Some("true needs TLS 1.3; add TLSv1.3 to tls.versions");
    }
    None
}

/// Returns the settings that are directly in `spec` or below a misspelled `settings`.
pub(super) fn misplaced_settings(spec: &Value) -> Vec<BadSetting> {
    let mut misplaced = Vec::new();
    for (name, value) in spec.as_object().into_iter().flatten().filter(|(name, _)| *name != "settings") {
        let field = format!("spec.{}", sanitize(name, 64));
        let guards = looks_like_a_guard(name) || holds_a_guard(value);
        if guards || is_like(name, "settings") || SCHEMA["properties"].get(name).is_some() {
            misplaced.push(BadSetting { field, why: "settings belong under spec.settings".to_owned(), guards });
        }
    }
    misplaced.sort_by_key(|setting| !setting.guards);
    misplaced.truncate(FINDINGS_MAX);
    misplaced
}

/// Returns whether to keep a field. A list is dropped as a whole, because a partial list has a different meaning.
fn keeps(field: &str, value: &mut Value, schema: &Value, bad: &mut Vec<BadSetting>) -> bool {
    if let Value::Object(fields) = value
        && schema["type"] == "object"
    {
        fields.retain(|name, value| {
            let field = format!("{field}.{}", sanitize(name, 64));
            if let Some(schema) = schema["properties"].get(name).or(schema.get("additionalProperties")) {
                return keeps(&field, value, schema, bad);
            }
            let guards = looks_like_a_guard(name) || holds_a_guard(value);
            bad.push(BadSetting { field, why: unknown(name, schema), guards });
            false
        });
    }
    // An API server drops a null as well.
    if value.is_null() {
        return false;
    }
    let Err(why) = check(value, schema).and_then(|()| check_user_agents(field, value)) else { return true };
    let guards = field.split('.').any(|name| GUARDS.contains(&name)) || holds_a_guard(value);
    bad.push(BadSetting { field: field.to_owned(), why, guards });
    false
}

fn is_like(name: &str, known: &str) -> bool {
    let name = name.replace(['-', '_'], "").to_ascii_lowercase();
    name.len().abs_diff(known.len()) <= 2 && strsim::osa_distance(&name, &known.to_ascii_lowercase()) <= 2
}

fn looks_like_a_guard(name: &str) -> bool {
    GUARDS.iter().any(|guard| is_like(name, guard))
}

fn holds_a_guard(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.iter().any(|(name, value)| looks_like_a_guard(name) || holds_a_guard(value)),
        Value::Array(items) => items.iter().any(holds_a_guard),
        _ => false,
    }
}

fn unknown(name: &str, schema: &Value) -> String {
    let mut known = schema["properties"].as_object().into_iter().flat_map(Map::keys);
    match known.find(|known| is_like(name, known)) {
        Some(meant) => format!("unknown setting (did you mean {meant}?)"),
        None => "unknown setting (see docs/reference/proxy-fleet.md)".to_owned(),
    }
}

fn check(value: &Value, schema: &Value) -> Result<(), String> {
    check_type(value, schema)
        .and_then(|()| check_rules(value, schema))
        .map_err(|why| format!("{} {why}", shown(value, schema)))?;
    for (at, item) in value.as_array().into_iter().flatten().enumerate() {
        // The message shows any other item.
        check_item(item, &schema["items"])
            .map_err(|why| if item.is_object() { format!("entry {at}: {why}") } else { why })?;
    }
    Ok(())
}

/// Checks an entry of a list with all its fields.
fn check_item(value: &Value, schema: &Value) -> Result<(), String> {
    for (name, value) in value.as_object().into_iter().flatten() {
        let checked = match schema["properties"].get(name).or(schema.get("additionalProperties")) {
            Some(schema) => check_item(value, schema).map_err(|why| match schema["description"].as_str() {
                Some(description) if value.is_string() => format!("{} is invalid. {description}", shown(value, schema)),
                _ => why,
            }),
            None => Err(unknown(name, schema)),
        };
        checked.map_err(|why| format!("{}: {why}", sanitize(name, 64)))?;
    }
    check(value, schema)
}

/// Returns the rule that `blockedUserAgents` becomes, unless the list is empty.
pub(crate) fn deny_user_agents(regexes: &[String]) -> Option<Rule> {
    if regexes.is_empty() {
        return None;
    }
    let test = RuleTest::Header("user-agent".to_owned(), regexes.iter().cloned().map(TextMatch::Regex).collect());
    let when = vec![RuleCondition { test, not: false }];
    Some(Rule { when, status: 403, location: None, body: None, content_type: None })
}

/// Checks `blockedUserAgents` as the rule that it becomes. Other fields pass.
fn check_user_agents(field: &str, value: &Value) -> Result<(), String> {
    if field != "spec.settings.blockedUserAgents" {
        return Ok(());
    }
    let regexes: Vec<String> = serde_json::from_value(value.clone()).unwrap_or_default();
    let Some(rule) = deny_user_agents(&regexes) else { return Ok(()) };
    match config::check_rules(&[rule]) {
        Ok(_) => Ok(()),
        // The setting is a list of regexes, so the position in the generated rule would mean nothing to its owner.
        Err(config::RuleError::Condition { why, .. }) => Err(sanitize(&why, 256)),
        Err(error @ (config::RuleError::TooMany(_) | config::RuleError::Response { .. })) => {
            Err(sanitize(&error.to_string(), 256))
        }
    }
}

/// Formats a value for a message. Long strings are URLs or header values, which may hold credentials.
fn shown(value: &Value, schema: &Value) -> String {
    match value {
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(text)
            if schema["type"] != "object" && schema["maxLength"].as_u64().is_none_or(|most| most <= 1024) =>
        {
            format!("{:?}", sanitize(text, 64))
        }
        _ => "the value".to_owned(),
    }
}

fn check_type(value: &Value, schema: &Value) -> Result<(), String> {
    let within = |number: Option<u64>, least: &str, most: &str, unit: &str| {
        let least = schema[least].as_u64().unwrap_or(0);
        let most = schema[most].as_u64().unwrap_or(u64::MAX);
        must(number.is_some_and(|number| (least..=most).contains(&number)), || {
            if most == u64::MAX && least > 0 && matches!(schema["type"].as_str(), Some("array" | "object")) {
                return "must not be empty".to_owned();
            }
            format!("must be {least} to {most}{unit}")
        })
    };
    let count = |length: usize| u64::try_from(length).ok();
    match (schema["type"].as_str().unwrap_or_default(), value) {
        ("boolean", Value::Bool(_)) => Ok(()),
        ("integer", Value::Number(number)) if !number.is_f64() => within(number.as_u64(), "minimum", "maximum", ""),
        ("integer", _) => within(value.as_u64(), "minimum", "maximum", ", an integer without a unit or quotes"),
        ("string", Value::String(text)) => {
            within(count(text.chars().count()), "minLength", "maxLength", " characters long")
        }
        ("array", Value::Array(items)) => within(count(items.len()), "minItems", "maxItems", " entries long"),
        ("object", Value::Object(fields)) => {
            within(count(fields.len()), "minProperties", "maxProperties", " entries long")
        }
        ("boolean", _) => Err("must be true or false, without quotes".to_owned()),
        ("string", Value::Bool(_) | Value::Number(_)) => Err("must be a string; put it in quotes".to_owned()),
        ("array", _) => Err("must be a list; start each entry with a dash".to_owned()),
        ("object", _) => Err("must be a mapping of `name: value` lines".to_owned()),
        (wanted, _) => Err(format!("must be of type {wanted}")),
    }
}

fn check_rules(value: &Value, schema: &Value) -> Result<(), String> {
    let listed = |keyword: &str| schema[keyword].as_array().into_iter().flatten();
    if let Some(allowed) = schema["enum"].as_array() {
        must(allowed.contains(value), || format!("must be one of {}", schema["enum"]))?;
    }
    if let (Some(pattern), Some(text)) = (schema["pattern"].as_str(), value.as_str()) {
        let matches = Pattern::anywhere(pattern)?.is_match(text.as_bytes(), &MatchBudget::default());
        must(matches == Ok(true), || format!("must match {pattern}"))?;
    }
    for name in listed("required").filter_map(Value::as_str) {
        must(value.get(name).is_some(), || format!("must have a valid {name}"))?;
    }
    let named = |message: &str| listed("x-kubernetes-validations").any(|rule| rule["message"] == message);
    RULES
        .iter()
        .filter(|rule| named(rule.message))
        .try_for_each(|rule| must((rule.holds)(value), || rule.message.to_owned()))
}

fn must(holds: bool, rule: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(rule()) }
}
