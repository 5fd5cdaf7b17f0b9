//! Parses YAML or JSON text into untyped values, with limits on alias expansion.

use serde_json::Value;

use crate::{MAX_FILE_OBJECTS, ManifestError};

/// The maximum alias expansion, as a multiple of the document's length. This also bounds the whole file.
const ALIAS_FACTOR: usize = 4;

/// Parses the objects in `text`. Like `kubectl apply`, skips empty documents and flattens lists.
///
/// # Errors
/// Fails on invalid YAML, a duplicate key, or more than [`MAX_FILE_OBJECTS`] objects.
pub(crate) fn values(text: &str) -> Result<Vec<Value>, ManifestError> {
    let replayed = text.len().saturating_mul(ALIAS_FACTOR);
    let options = serde_saphyr::options! {
        // The length of the text bounds the work; these stop aliases from multiplying it.
        budget: serde_saphyr::budget! {
            max_events: 4_000_000,
            max_nodes: 2_000_000,
            max_documents: MAX_FILE_OBJECTS,
            max_aliases: 1_000,
            max_anchors: 1_000,
            max_recorded_anchor_events: replayed,
            max_total_scalar_bytes: replayed,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: replayed },
        with_snippet: false,
    };
    let documents: Vec<Value> =
        serde_saphyr::from_multiple_with_options(text, options).map_err(|e| syntax_error(&e))?;
    let mut out = Vec::with_capacity(documents.len());
    for document in documents {
        push_flat(document, &mut out);
    }
    if out.len() > MAX_FILE_OBJECTS {
        return Err(ManifestError::TooManyObjects { objects: out.len() });
    }
    Ok(out)
}

/// Flattens one level of `List`.
fn push_flat(document: Value, out: &mut Vec<Value>) {
    match document {
        Value::Null => {}
        Value::Object(mut map)
            if map.get("kind").and_then(Value::as_str).is_some_and(|k| k.ends_with("List"))
                && map.get("items").is_some_and(Value::is_array) =>
        {
            if let Some(Value::Array(items)) = map.remove("items") {
                out.extend(items);
            }
        }
        other => out.push(other),
    }
}

fn syntax_error(error: &serde_saphyr::Error) -> ManifestError {
    let (line, column) = error.location().map_or((0, 0), |l| (l.line(), l.column()));
    let cause = match error.without_snippet() {
        // These quote the file.
        serde_saphyr::Error::DuplicateMappingKey { .. } => "duplicate key in a mapping; remove one".to_owned(),
        serde_saphyr::Error::UnsupportedTag { .. } => "unsupported tag outside the YAML core schema".to_owned(),
        serde_saphyr::Error::NonFiniteFloat { .. } => {
            "number is not finite or too large; quote it if it is a string".to_owned()
        }
        other => {
            // Later lines quote the file, and `ManifestError` adds the location itself.
            let text = other.to_string();
            let text = text.lines().next().unwrap_or("unreadable");
            let location = format!(" at line {line}, column {column}");
            text.split_once(&location).map_or(text, |(cause, _)| cause).to_owned()
        }
    };
    ManifestError::Syntax { line, column, cause }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn documents_are_split_and_empty_ones_skipped() {
        let file = "---\nkind: A\n---\n# nothing\n---\nkind: B\nn: 0x10\n...\n";
        assert_eq!(values(file).unwrap(), [json!({"kind": "A"}), json!({"kind": "B", "n": 16})]);
        assert_eq!(values("").unwrap(), Vec::<Value>::new());
        assert_eq!(values("# only a comment\n").unwrap(), Vec::<Value>::new());
    }

    #[test]
    fn json_is_read_too() {
        let file = r#"{"kind": "Secret", "data": {"a": "\u00e9\ud83d\ude00"}, "n": [1, true, null]}"#;
        assert_eq!(
            values(file).unwrap(),
            [json!({"kind": "Secret", "data": {"a": "\u{e9}\u{1f600}"}, "n": [1, true, null]})]
        );
    }

    #[test]
    fn a_list_counts_as_its_items() {
        let file = "kind: List\napiVersion: v1\nitems:\n- kind: A\n- kind: B\n";
        assert_eq!(values(file).unwrap(), [json!({"kind": "A"}), json!({"kind": "B"})]);
    }

    #[test]
    fn syntax_errors_have_a_location_and_do_not_quote_the_file() {
        let error = values("kind: Secret\ndata: {tls.key: hunter2\nmore: [").unwrap_err();
        assert!(matches!(error, ManifestError::Syntax { line: 1.., .. }), "{error}");
        assert!(!error.to_string().contains("hunter2"), "{error}");
        assert_eq!(error.to_string().matches("line").count(), 1, "{error}");
        for text in [
            "hunter2: a\nhunter2: b\n",
            "a: *hunter2\n",
            "a: !hunter2 b\nb: [\n",
            "a: !!int hunter2\n",
            "a: !!float hunter2\n",
            "a: 1e999 # hunter2\n",
            "a: !!binary hunter2!\n",
            "a: !h!hunter2 b\n",
            "a: |hunter2\n",
            "a: \"hunter2\\q\"\n",
            "<<: hunter2\n",
            "? [hunter2]\n: b\n",
            "hunter2\nb: c\n",
            "%hunter2\n---\na: [\n",
        ] {
            let error = values(text).unwrap_err();
            assert!(!error.to_string().contains("hunter2"), "{text:?}: {error}");
            assert!(!error.to_string().contains("1e999"), "{text:?}: {error}");
        }
    }

    #[test]
    fn duplicate_keys_are_rejected() {
        let error = values("kind: A\nkind: B\n").unwrap_err();
        assert!(error.to_string().contains("line 2"), "{error}");
    }

    #[test]
    fn aliases_cannot_multiply_the_work() {
        let mut file = String::from("a0: &a0 [x,x,x,x,x,x,x,x,x,x]\n");
        for i in 1..12 {
            let one = format!("*a{},", i - 1);
            file.push_str(&format!("a{i}: &a{i} [{}]\n", one.repeat(10)));
        }
        assert!(values(&file).is_err());
        // Small expansions matter too, because a file can contain many.
        let short = "a: &a [x,x,x,x,x,x,x,x,x]\nb: &b [*a,*a,*a,*a,*a,*a,*a,*a,*a]\nc: [*b,*b,*b,*b,*b,*b,*b,*b,*b]\n";
        assert!(values(short).is_err());
        // One long scalar with many aliases.
        let long = format!("a: &a {}\nb: [{}]\n", "x".repeat(100_000), "*a,".repeat(900));
        assert!(values(&long).is_err());
    }

    #[test]
    fn ordinary_aliases_are_expanded() {
        let file = "a: &labels {app: web, tier: front}\nb: {labels: *labels}\nc: {<<: *labels, more: x}\nd: [*labels, *labels]\n";
        let value = values(file).unwrap().remove(0);
        assert_eq!(value["d"], json!([{"app": "web", "tier": "front"}, {"app": "web", "tier": "front"}]));
        assert_eq!(value["c"]["app"], "web");
    }

    #[test]
    fn too_many_list_items_are_rejected() {
        let objects = MAX_FILE_OBJECTS + 1;
        let list = format!("kind: List\nitems: [{}]\n", "{},".repeat(objects));
        assert_eq!(values(&list), Err(ManifestError::TooManyObjects { objects }));
    }
}
