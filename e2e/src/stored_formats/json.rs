//! These functions read, write and compare JSON documents.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use super::files::write_new;

pub(super) fn read(path: &Path) -> Result<Value> {
    let name = || path.display().to_string();
    serde_json::from_slice(&fs::read(path).with_context(name)?).with_context(name)
}

pub(super) fn write(path: &Path, value: &Value) -> Result<()> {
    write_new(path, format!("{value:#}\n").as_bytes())
}

/// Returns the items of an array, or none for another value.
pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the fields of an object, or none for another value.
pub(super) fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Returns a string, or an empty one for another value.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Decodes a value of a Secret.
pub(super) fn from_base64(value: &Value) -> Result<String> {
    Ok(String::from_utf8(BASE64_STANDARD.decode(text(value))?)?)
}

/// Removes a field, if `value` is an object that has it.
pub(super) fn remove(value: &mut Value, field: &str) {
    if let Some(object) = value.as_object_mut() {
        object.remove(field);
    }
}

/// Describes each value of `stored` that `found` lacks or has changed. Objects may have gained fields.
pub(super) fn losses(path: &str, stored: &Value, found: &Value) -> Vec<String> {
    match (stored, found) {
        (Value::Object(stored), Value::Object(_)) => {
            stored.iter().flat_map(|(name, value)| losses(&format!("{path}.{name}"), value, &found[name])).collect()
        }
        (Value::Array(stored), Value::Array(found)) if stored.len() == found.len() => {
            let pairs = stored.iter().zip(found).enumerate();
            pairs.flat_map(|(index, (stored, found))| losses(&format!("{path}[{index}]"), stored, found)).collect()
        }
        _ if stored == found => Vec::new(),
        _ => vec![format!("{path} was {stored} and is {found}")],
    }
}

/// Fails if there are any [`losses`].
pub(super) fn ensure_whole(what: &str, stored: &Value, found: &Value) -> Result<()> {
    let losses = losses(what, stored, found);
    ensure!(losses.is_empty(), "stored data was lost:\n{}", losses.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::losses;

    #[test]
    fn a_missing_or_changed_value_is_a_loss_and_a_new_field_is_not() {
        let stored = json!({"a": [{"b": 1}], "c": true});
        assert!(losses("", &stored, &json!({"a": [{"b": 1, "new": 2}], "c": true})).is_empty());
        assert_eq!(losses("", &stored, &json!({"a": [{"b": 2}], "c": true})), [".a[0].b was 1 and is 2"]);
        assert_eq!(losses("", &stored, &json!({"a": []})).len(), 2);
    }
}
