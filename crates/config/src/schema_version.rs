//! Finds the lowest schema version that can express a body, so that an older proxy rejects only the resources that use
//! a newer feature (ADR 0003).

use std::cell::LazyCell;

use serde_json::Value;

use crate::Kind;

/// A field or variant that schema version 1 lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addition {
    /// The first schema version that has it.
    pub version: u32,
    /// The kind and the names that lead to it in the JSON of a body, such as `listener/options/hsts` or
    /// `listener/protocol/raw`. Lists have no segment.
    pub path: &'static str,
}

/// All additions, oldest first. A test compares the schema with that of the previous release, and prints the entries
/// that are missing here.
pub const ADDITIONS: &[Addition] = &[
    Addition { version: 2, path: "listener/options/http3" },
    Addition { version: 2, path: "listener/options/tlsOffloaded" },
    Addition { version: 2, path: "policy/oidc/additionalHosts" },
    Addition { version: 2, path: "policy/oidc/forwardToken" },
    Addition { version: 2, path: "policy/oidc/logoutUrl" },
    Addition { version: 2, path: "pool/tls/withSystemCas" },
];

/// The highest schema version that this code can read and write.
pub const SCHEMA_VERSION: u32 = match ADDITIONS.last() {
    Some(newest) => newest.version,
    None => 1,
};

/// Returns the highest version of the `additions` that the JSON of a body uses, or 1.
pub fn schema_version(kind: Kind, body: &str, additions: &[Addition]) -> u32 {
    let parsed = LazyCell::new(|| serde_json::from_str::<Value>(body).unwrap_or_default());
    let is_used = |addition: &&Addition| {
        let Some((of_kind, path)) = addition.path.split_once('/') else { return false };
        let name = path.rsplit('/').next().unwrap_or(path);
        // Most bodies use no addition, and the search for its name spares them the parsing.
        of_kind == kind.as_str() && body.contains(name) && has_path(&parsed, path)
    };
    additions.iter().filter(is_used).map(|addition| addition.version).max().unwrap_or(1)
}

fn has_path(value: &Value, path: &str) -> bool {
    match value {
        Value::Array(items) => items.iter().any(|item| has_path(item, path)),
        Value::Object(fields) => match path.split_once('/') {
            Some((name, rest)) => fields.get(name).is_some_and(|field| has_path(field, rest)),
            None => fields.contains_key(path),
        },
        Value::String(variant) => variant == path,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_body_that_uses_an_addition_gets_its_version() {
        let additions = [
            Addition { version: 2, path: "fragment/actions/sharedHost" },
            Addition { version: 2, path: "listener/options/blocked" },
            Addition { version: 3, path: "listener/protocol/quic" },
        ];
        for (kind, body, version) in [
            (Kind::Listener, r#"{"protocol":"http"}"#, 1),
            (Kind::Listener, r#"{"protocol":"http","options":{"blocked":["10.0.0.0/8"]}}"#, 2),
            (Kind::Listener, r#"{"protocol":"quic","options":{"blocked":["10.0.0.0/8"]}}"#, 3),
            (Kind::Listener, r#"{"protocol":"http","options":{"hsts":"quic \"blocked\":"}}"#, 1),
            (Kind::Host, r#"{"options":{"blocked":true}}"#, 1),
            (Kind::Fragment, r#"{"actions":[{},{"sharedHost":true}]}"#, 2),
            (Kind::Fragment, r#"{"actions":[{"action":{"sharedHost":true}}]}"#, 1),
        ] {
            assert_eq!(schema_version(kind, body, &additions), version, "{body}");
        }
    }
}
