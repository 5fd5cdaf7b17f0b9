//! The reference table of fleet settings is generated from their schema and defaults.

use serde_json::{Value, json};

use super::{ProxySettings, settings_schema};

/// Returns the settings table of `docs/reference/proxy-fleet.md`.
pub fn settings_markdown() -> String {
    let head = "| setting | allowed | default | description | in ingress-nginx |\n|---|---|---|---|---|\n";
    head.to_owned() + &rows("", &settings_schema(), &json!(ProxySettings::default()))
}

fn rows(path: &str, schema: &Value, default: &Value) -> String {
    if let Some(fields) = schema["properties"].as_object() {
        return fields.iter().map(|(name, schema)| rows(&format!("{path}.{name}"), schema, &default[name])).collect();
    }
    let description = schema["description"].as_str().unwrap_or_default();
    let named = description.strip_suffix("`).").and_then(|text| text.rsplit_once(" (`"));
    let (meaning, names) = named
        .map_or((description.trim_end_matches('.'), String::new()), |(meaning, names)| (meaning, format!("`{names}`")));
    let is_empty = [Value::Null, json!([]), json!({})].contains(default);
    let default = if is_empty { "none".to_owned() } else { format!("`{}`", bare(default)) };
    format!("| `{}` | {} | {default} | {meaning} | {names} |\n", path.trim_start_matches('.'), allowed(schema))
}

fn bare(value: &Value) -> String {
    value.to_string().replace('"', "").replace(',', ", ")
}

fn allowed(schema: &Value) -> String {
    let rule = schema["x-kubernetes-validations"][0]["rule"].as_str().unwrap_or_default();
    match schema["type"].as_str().unwrap_or_default() {
        _ if schema["enum"].is_array() => bare(&schema["enum"]).trim_matches(['[', ']']).to_owned(),
        "boolean" => "boolean".to_owned(),
        "integer" if schema["maximum"].as_i64() >= Some(i32::MAX.into()) => format!("from {}", schema["minimum"]),
        "integer" => format!("{} to {}", schema["minimum"], schema["maximum"]),
        "array" => format!("list of {}", allowed(&schema["items"])),
        "object" if schema["properties"].is_object() => "objects".to_owned(),
        "object" => "map".to_owned(),
        _ if rule.contains("isCIDR") => "CIDR".to_owned(),
        _ => "text".to_owned(),
    }
}
