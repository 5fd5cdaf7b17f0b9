//! Finds the values that a tool substitutes: `${VARIABLE}` for Flux or `envsubst`, and `{{ expression }}` for Helm.

use serde_json::Value;
use translate::ObjectKind;

use super::Cause;

/// The names that count as variables of a tool.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Names {
    All,
    /// For text in which the proxy expands its own variables, such as `${request_uri}`.
    NotLowercase,
}

/// Searches the whole of an object.
pub(super) fn anywhere(object: &Value) -> Option<Cause> {
    find(object, Names::All)
}

/// Searches the fields that can change how requests are served.
pub(super) fn in_routing(kind: ObjectKind, object: &Value) -> Option<Cause> {
    match kind {
        // These often have scripts or settings for other programs, and are useful in spite of them.
        ObjectKind::ConfigMap | ObjectKind::Service | ObjectKind::EndpointSlice | ObjectKind::Namespace => None,
        ObjectKind::Secret => find(&object["stringData"], Names::All),
        ObjectKind::RoutePolicy | ObjectKind::ProxyFleet | ObjectKind::ProxyFleetTemplate => {
            find(&object["spec"], Names::NotLowercase)
        }
        _ => {
            let annotations = object["metadata"]["annotations"].as_object().into_iter().flatten();
            let mut read = annotations.filter(|(key, _)| is_routing_annotation(key));
            find(&object["spec"], Names::All).or_else(|| read.find_map(|(_, value)| find(value, Names::NotLowercase)))
        }
    }
}

/// Returns whether an annotation may configure an ingress controller.
pub(super) fn is_routing_annotation(key: &str) -> bool {
    key.contains("ingress") || key.starts_with("scalws.io/")
}

fn find(value: &Value, names: Names) -> Option<Cause> {
    match value {
        Value::String(text) if has_variable(text, names) => Some(Cause::Variable),
        Value::String(text) if text.split_once("{{").is_some_and(|(_, rest)| rest.contains("}}")) => {
            Some(Cause::Template)
        }
        Value::Array(items) => items.iter().find_map(|item| find(item, names)),
        Value::Object(fields) => fields.values().find_map(|field| find(field, names)),
        _ => None,
    }
}

/// Returns whether `text` has `${NAME}`, or a form with an operator such as `${NAME:=default}`.
pub(crate) fn has_variable(text: &str, names: Names) -> bool {
    let mut expressions = text.split("${").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
    expressions.any(|expression| {
        // `${1}` is a capture group.
        let is_name = expression.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
        let is_lowercase = expression.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
        is_name && (names == Names::All || !is_lowercase)
    })
}
