//! A key without a value is null in YAML. These functions give it the meaning that it has to the API server.

use serde_json::{Map, Value};

/// Replaces each null that the API server stores as an empty value: a label, an annotation, a key of a ConfigMap, and
/// an entry of the rules or certificates of an Ingress.
pub(super) fn fill_in_nulls(object: &mut Value) {
    if let Some(metadata) = object.get_mut("metadata") {
        fill_in_strings(metadata.get_mut("labels"));
        fill_in_strings(metadata.get_mut("annotations"));
    }
    if object["kind"] == "ConfigMap" {
        fill_in_strings(object.get_mut("data"));
    }
    if object["kind"] == "Ingress"
        && let Some(spec) = object.get_mut("spec")
    {
        fill_in_entries(spec.get_mut("rules"));
        fill_in_entries(spec.get_mut("tls"));
    }
}

fn fill_in_strings(map: Option<&mut Value>) {
    let Some(Value::Object(map)) = map else { return };
    for value in map.values_mut().filter(|value| value.is_null()) {
        *value = Value::String(String::new());
    }
}

fn fill_in_entries(list: Option<&mut Value>) {
    let Some(Value::Array(list)) = list else { return };
    for entry in list.iter_mut().filter(|entry| entry.is_null()) {
        *entry = Value::Object(Map::new());
    }
}

/// Removes the fields that are null, as the API server does in a custom resource.
pub(super) fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(entries) => entries.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}
