//! Parses YAML or JSON text into untyped values, with limits on alias expansion.

use serde_json::Value;
use serde_saphyr::budget::BudgetBreach::{Nodes, RecordedAnchorEvents, ScalarBytes};

use crate::{MAX_FILE_BYTES, MAX_FILE_OBJECTS, ManifestError};

/// The number of nodes to which aliases may expand a file. Its scalars may expand to [`MAX_FILE_BYTES`].
const MAX_EXPANDED_NODES: usize = 500_000;
/// Nodes per byte of text, which keeps small alias bombs cheap. kubectl allows at most 100 per written node.
const MAX_NODES_PER_BYTE: usize = 100;
/// Nodes and scalar bytes per byte of text that are allowed however large the file is.
const MIN_PER_BYTE: usize = 4;

/// Parses the objects in `text`, which is part of a file of `file_len` bytes. Like `kubectl apply`, skips empty
/// documents and flattens lists.
///
/// # Errors
/// Fails on invalid YAML, a duplicate key, more than [`MAX_FILE_OBJECTS`] objects, or if aliases expand `text` beyond
/// its share of the file's limits. Shares are proportional to length, so an alias bomb cannot spend that of another
/// document.
pub(crate) fn values(text: &str, file_len: usize) -> Result<Vec<Value>, ManifestError> {
    let documents = parse(text, file_len)?;
    let mut out = Vec::with_capacity(documents.len());
    for document in documents {
        push_flat(document, &mut out);
    }
    if out.len() > MAX_FILE_OBJECTS {
        return Err(ManifestError::TooManyObjects { objects: out.len() });
    }
    Ok(out)
}

fn parse(text: &str, file_len: usize) -> Result<Vec<Value>, ManifestError> {
    let per_byte = |limit: usize| (limit / file_len.max(1)).max(MIN_PER_BYTE);
    let nodes = text.len().saturating_mul(per_byte(MAX_EXPANDED_NODES).min(MAX_NODES_PER_BYTE)).min(2_000_000);
    let options = serde_saphyr::options! {
        // Expanded aliases count as nodes and scalar bytes, so the number of aliases needs no limit.
        budget: serde_saphyr::budget! {
            max_nodes: nodes,
            max_total_scalar_bytes: text.len().saturating_mul(per_byte(MAX_FILE_BYTES)),
            max_recorded_anchor_events: 2 * nodes,
            max_events: 4_000_000,
            max_documents: MAX_FILE_OBJECTS,
            max_aliases: usize::MAX,
            max_anchors: usize::MAX,
            max_merge_keys: usize::MAX,
            enforce_alias_anchor_ratio: false,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: usize::MAX },
        with_snippet: false,
        // Otherwise the parser fails after about 32 comment lines in a row.
        emit_comments: false,
    };
    serde_saphyr::from_multiple_with_options(text, options).map_err(|e| syntax_error(&e))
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
    let mut error = error.without_snippet();
    while let serde_saphyr::Error::AliasError { error: inner, .. } = error {
        error = inner.without_snippet();
    }
    let cause = match error {
        serde_saphyr::Error::Budget {
            breach: Nodes { .. } | ScalarBytes { .. } | RecordedAnchorEvents { .. }, ..
        } => {
            return ManifestError::TooLargeExpanded;
        }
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
            text.split_once(" at line ").map_or(text, |(cause, _)| cause).to_owned()
        }
    };
    ManifestError::Syntax { line, column, cause }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn values(file: &str) -> Result<Vec<Value>, ManifestError> {
        super::values(file, file.len())
    }

    #[test]
    fn documents_are_split_and_empty_ones_skipped() {
        let file = "---\nkind: A\n---\n# nothing\n---\nkind: B\nn: 0x10\n...\n";
        assert_eq!(values(file).unwrap(), [json!({"kind": "A"}), json!({"kind": "B", "n": 16})]);
        assert_eq!(values("").unwrap(), Vec::<Value>::new());
        assert_eq!(values("# only a comment\n").unwrap(), Vec::<Value>::new());
    }

    #[test]
    fn any_number_of_comments_may_precede_a_value() {
        let file = format!("a:\n{}  b: 1\n", "  # comment\n".repeat(1_000));
        assert_eq!(values(&file).unwrap(), [json!({"a": {"b": 1}})]);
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
        assert_eq!(values(&file), Err(ManifestError::TooLargeExpanded));
        // Small expansions matter too, because a file can contain many.
        let short = "a: &a [x,x,x,x,x,x,x,x,x]\nb: &b [*a,*a,*a,*a,*a,*a,*a,*a,*a]\nc: [*b,*b,*b,*b,*b,*b,*b,*b,*b]\n";
        assert!(values(short).is_ok());
        assert_eq!(super::values(short, 1_000 * short.len()), Err(ManifestError::TooLargeExpanded));
        // One long scalar with many aliases.
        let long = format!("a: &a {}\nb: [{}]\n", "x".repeat(100_000), "*a,".repeat(900));
        assert_eq!(values(&long), Err(ManifestError::TooLargeExpanded));
    }

    #[test]
    fn ordinary_aliases_are_expanded() {
        let file = "a: &labels {app: web, tier: front}\nb: {labels: *labels}\nc: {<<: *labels, more: x}\nd: [*labels, *labels]\n";
        let value = values(file).unwrap().remove(0);
        assert_eq!(value["d"], json!([{"app": "web", "tier": "front"}, {"app": "web", "tier": "front"}]));
        assert_eq!(value["c"]["app"], "web");
    }

    #[test]
    fn only_the_expanded_size_limits_aliases() {
        let paths: Vec<_> = (0..10).map(|n| json!({"path": format!("/{n}"), "backend": {"name": "web"}})).collect();
        let (small, large, long) = (json!({"a": 1}), json!({"paths": paths}), json!({"ca.crt": "x".repeat(4_000)}));
        for (anchor, alias, uses) in
            [(&small, "*a", 500), (&large, "*a", 500), (&long, "*a", 500), (&small, "{<<: *a}", 10_001)]
        {
            let file = format!("anchor: &a {anchor}\nuses:\n{}", format!("- {alias}\n").repeat(uses));
            assert_eq!(values(&file).unwrap()[0]["uses"], json!(vec![anchor; uses]));
        }
        let anchors: String = (0..2_000).map(|n| format!("- [&a{n} {n}, *a{n}]\n")).collect();
        assert_eq!(values(&anchors).unwrap()[0][1_999], json!([1_999, 1_999]));
    }

    #[test]
    fn too_many_list_items_are_rejected() {
        let objects = MAX_FILE_OBJECTS + 1;
        let list = format!("kind: List\nitems: [{}]\n", "{},".repeat(objects));
        assert_eq!(values(&list), Err(ManifestError::TooManyObjects { objects }));
    }
}
