//! Parses YAML or JSON text into untyped values, with limits on alias expansion.

use std::convert::identity;

use serde_json::Value;
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::granit_parser::ErrorKind;
use serde_saphyr::{DuplicateKeyPolicy, Error, ExternalMessageSource, MergeKeyPolicy};

use crate::node::{self, ITEMS, Root};
use crate::{MAX_FILE_BYTES, MAX_FILE_OBJECTS, ManifestError};

/// The number of nodes to which aliases may expand a file. Its scalars may expand to [`MAX_FILE_BYTES`].
const MAX_EXPANDED_NODES: usize = 500_000;
/// Nodes per byte of text, which keeps small alias bombs cheap. kubectl allows at most 100 per written node.
const MAX_NODES_PER_BYTE: usize = 100;
/// Nodes and scalar bytes per byte of text that are allowed however large the file is.
const MIN_PER_BYTE: usize = 4;
/// Bounds the nodes of a large document by its length. Even compact JSON from an API server has more bytes per node.
const MIN_BYTES_PER_NODE: usize = 4;
/// The maximum nesting of lists and mappings.
const MAX_DEPTH: usize = 64;
/// The maximum length of the `apiVersion` and `kind` of a typed list together, because each item gets a copy of both.
const MAX_ITEM_TYPE_BYTES: usize = 128;

/// Parses the objects in `text`, which is part of a file of `file_len` bytes. Like `kubectl apply`, skips empty
/// documents and flattens lists. `convert` gets each object in turn, so that it can make the object smaller.
///
/// # Errors
/// Fails on invalid YAML, a duplicate key, or if aliases expand `text` beyond its share of the file's limits. Shares
/// are proportional to length, so an alias bomb cannot spend that of another document.
pub(crate) fn values<T>(text: &str, file_len: usize, convert: impl Fn(Value) -> T) -> Result<Vec<T>, ManifestError> {
    let mut objects = Vec::new();
    for Root(document) in parse(text, file_len)? {
        if !document.is_null() {
            let read_item = |item: Value| node::from_json(item.as_str().unwrap_or_default());
            visit_flat(document, read_item, &mut |object| objects.push(convert(object)));
        }
    }
    Ok(objects)
}

fn parse(text: &str, file_len: usize) -> Result<Vec<Root>, ManifestError> {
    let per_byte = |limit: usize| (limit / file_len.max(1)).max(MIN_PER_BYTE);
    let share = text.len().saturating_mul(per_byte(MAX_EXPANDED_NODES).min(MAX_NODES_PER_BYTE));
    let nodes = share.min(text.len().max(MAX_FILE_BYTES) / MIN_BYTES_PER_NODE);
    let options = serde_saphyr::options! {
        // Expanded aliases count as nodes and scalar bytes, so the numbers of aliases and events need no limit.
        budget: serde_saphyr::budget! {
            max_nodes: nodes,
            max_total_scalar_bytes: text.len().saturating_mul(per_byte(MAX_FILE_BYTES)),
            max_recorded_anchor_events: 2 * nodes,
            max_depth: MAX_DEPTH,
            max_documents: MAX_FILE_OBJECTS,
            max_events: usize::MAX,
            max_aliases: usize::MAX,
            max_anchors: usize::MAX,
            enforce_alias_anchor_ratio: false,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: usize::MAX },
        // `Root` handles both.
        merge_keys: MergeKeyPolicy::AsOrdinary,
        duplicate_keys: DuplicateKeyPolicy::PassThrough,
        // kubectl reads YAML 1.1, in which 0600 is 384.
        legacy_octal_numbers: true,
        with_snippet: false,
        // Otherwise the parser fails after about 32 comment lines in a row.
        emit_comments: false,
    };
    serde_saphyr::from_multiple_with_options(text, options).map_err(|error| manifest_error(&error))
}

/// Visits an object, or the items of a list at any depth. `read_item` restores an entry of the document's `items`.
fn visit_flat(mut document: Value, read_item: fn(Value) -> Value, visit: &mut dyn FnMut(Value)) {
    let is_list = document["kind"].as_str().is_some_and(|kind| kind.ends_with("List"));
    let Some(Value::Array(items)) = document.get_mut(ITEMS) else { return visit(document) };
    let items = std::mem::take(items).into_iter().map(read_item);
    if !is_list {
        document[ITEMS] = items.collect();
        return visit(document);
    }

    let item_type = item_type(&document);
    for mut item in items {
        // The API server omits both fields from the items of a typed list, such as IngressList.
        let lacks_type = item["metadata"].is_object() && item["kind"].is_null() && item["apiVersion"].is_null();
        if lacks_type && let Some((api_version, kind)) = item_type {
            item["apiVersion"] = api_version.into();
            item["kind"] = kind.into();
        }
        visit_flat(item, identity, visit);
    }
}

/// Returns the `apiVersion` and `kind` of the items of a typed list.
fn item_type(list: &Value) -> Option<(&str, &str)> {
    let api_version = list["apiVersion"].as_str()?;
    let kind = list["kind"].as_str()?.strip_suffix("List")?;
    if kind.is_empty() || api_version.len() + kind.len() > MAX_ITEM_TYPE_BYTES {
        return None;
    }
    Some((api_version, kind))
}

/// Replaces the messages of the parser that quote the file, name a Rust type or do not say what to write.
fn manifest_error(error: &Error) -> ManifestError {
    const ALIAS: &str = "a value that starts with * must name an anchor; put a wildcard in quotes";

    let (line, column) = error.location().map_or((0, 0), |at| (at.line(), at.column()));
    let mut error = error.without_snippet();
    while let Error::AliasError { error: inner, .. } = error {
        error = inner.without_snippet();
    }
    let cause = match error {
        Error::Budget { breach: BudgetBreach::Depth { .. }, .. } => format!("more than {MAX_DEPTH} levels of nesting"),
        Error::Budget { .. } => return ManifestError::TooLargeExpanded,
        Error::UnknownAnchor { .. } => ALIAS.to_owned(),
        Error::ExternalMessage { source, .. } if is_unnamed_alias(source) => ALIAS.to_owned(),
        Error::NullIntoString { .. } => "a key is empty or null; put it in quotes".to_owned(),
        Error::Unexpected { .. } => "a key must be a string; put a value that starts with { in quotes".to_owned(),
        Error::UnsupportedTag { .. } => "unsupported tag outside the YAML core schema".to_owned(),
        Error::InvalidScalar { .. }
        | Error::UnexpectedValueForUnit { .. }
        | Error::TaggedScalarCannotDeserializeIntoString { .. } => {
            "the value does not match its tag; remove the tag".to_owned()
        }
        Error::NonFiniteFloat { .. } => "number is not finite or too large; quote it if it is a string".to_owned(),
        other => {
            // Later lines quote the file, and `ManifestError` adds the location itself.
            let text = other.to_string();
            let text = text.lines().next().unwrap_or("unreadable");
            text.split_once(" at line ").map_or(text, |(cause, _)| cause).to_owned()
        }
    };
    ManifestError::Syntax { line, column, cause }
}

/// Returns whether the error is about a lone `*`.
fn is_unnamed_alias(source: &ExternalMessageSource) -> bool {
    matches!(source, ExternalMessageSource::Parser(error) if matches!(error.kind(), ErrorKind::MissingAnchorOrAliasName))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn values(file: &str) -> Result<Vec<Value>, ManifestError> {
        super::values(file, file.len(), identity)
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
    fn items_keep_their_values_in_lists_and_in_other_documents() {
        let items = json!([{"$serde_json::private::RawValue": "1"}, "text", 0.5, [1], {"items": ["nested"]}]);
        for field in [format!("items: {items}"), format!("items: [replaced], <<: {{items: {items}}}")] {
            assert_eq!(json!(values(&format!("{{{field}, kind: List}}")).unwrap()), items);
            assert_eq!(values(&format!("{{{field}, kind: Menu}}")).unwrap(), [json!({"kind": "Menu", "items": items})]);
        }
        assert_eq!(values("{kind: List, items: {a: [1]}}").unwrap(), [json!({"kind": "List", "items": {"a": [1]}})]);
    }

    #[test]
    fn the_items_of_a_typed_list_get_its_kind_at_any_depth() {
        let inner = "{kind: IngressList, apiVersion: x/v1, items: [{metadata: {}}, {kind: B}]}";
        let file = format!("{{kind: List, apiVersion: v1, items: [{inner}, {{metadata: {{}}}}]}}");
        let typed = json!({"apiVersion": "x/v1", "kind": "Ingress", "metadata": {}});
        assert_eq!(values(&file).unwrap(), [typed, json!({"kind": "B"}), json!({"metadata": {}})]);
    }

    #[test]
    fn a_typed_list_copies_no_long_type_and_fills_no_empty_item() {
        let long = "x".repeat(MAX_ITEM_TYPE_BYTES);
        for list in [
            json!({"apiVersion": long, "kind": "IngressList", "items": [{"metadata": {}}]}),
            json!({"apiVersion": [long], "kind": "IngressList", "items": [{"metadata": {}}]}),
            json!({"apiVersion": "v1", "kind": format!("{long}List"), "items": [{"metadata": {}}]}),
            json!({"apiVersion": "v1", "kind": "ServiceList", "items": [{}]}),
        ] {
            assert_eq!(json!(values(&list.to_string()).unwrap()), list["items"]);
        }
    }

    #[test]
    fn numbers_have_the_value_that_kubectl_sends() {
        let file = "[1.048576e+07, 1e3, 80.0, -2.0, 0600, 0x10, 1_000, 0.5, 1e30, 100000000000000000000, '80.0']";
        assert_eq!(
            values(file).unwrap(),
            [json!([10_485_760, 1_000, 80, -2, 384, 16, 1_000, 0.5, 1e30, 1e20, "80.0"])]
        );
    }

    #[test]
    fn a_merge_key_overrides_the_keys_above_it_as_in_kubectl() {
        for (file, expected) in [
            ("{a: own, <<: {a: merged}}", "merged"),
            ("{<<: {a: merged}, a: own}", "own"),
            ("{<<: [{a: first}, {a: second}]}", "first"),
            ("{<<: {a: first}, <<: {a: second}}", "second"),
            ("{<<: {<<: {a: nested}}}", "nested"),
        ] {
            assert_eq!(values(file).unwrap(), [json!({"a": expected})], "{file}");
        }
    }

    #[test]
    fn a_syntax_error_says_what_to_write() {
        let deep = format!("{}1{}", "[".repeat(MAX_DEPTH + 1), "]".repeat(MAX_DEPTH + 1));
        for (file, expected) in [
            ("host: *.example.com\n", "put a wildcard in quotes"),
            ("origins: [*]\n", "put a wildcard in quotes"),
            ("null: a\n", "a key is empty or null"),
            ("a: {{ b }}\n", "put a value that starts with { in quotes"),
            ("a: !!int b\n", "does not match its tag"),
            (&deep, "more than 64 levels of nesting"),
        ] {
            let error = values(file).unwrap_err().to_string();
            assert!(error.contains("line 1") && error.contains(expected), "{file}: {error}");
        }
        assert!(values(&deep[1..deep.len() - 1]).is_ok());
    }

    /// A deeper value could not be unpacked, and its object would be lost.
    #[test]
    fn aliases_cannot_exceed_the_limit_of_nesting() {
        let nested = |inner: &str| format!("{}{inner}{}", "[".repeat(MAX_DEPTH - 4), "]".repeat(MAX_DEPTH - 4));
        let file = format!("a: &a {}\nb: &b {}\nitems: [{}]\n", nested("1"), nested("*a"), nested("*b"));
        let error = values(&file).unwrap_err().to_string();
        assert!(error.contains("more than 64 levels of nesting"), "{error}");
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
        for file in [
            "kind: A\nkind: B\n",
            "{\"a\": 1,\n\"a\": 1}",
            "{a: 1, <<: {a: 2},\na: 3}",
            "{<<: {a: 1}, a: 2,\na: 3}",
            "<<: {a: 1,\n  a: 2}",
        ] {
            let error = values(file).unwrap_err().to_string();
            assert!(error.contains("line 2") && error.contains("duplicate key"), "{file}: {error}");
        }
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
        assert_eq!(super::values(short, 1_000 * short.len(), identity), Err(ManifestError::TooLargeExpanded));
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
    fn the_number_of_nodes_grows_with_a_large_document_but_not_with_its_aliases() {
        let nodes = MAX_FILE_BYTES / MIN_BYTES_PER_NODE + 1;
        let written = format!("[{}]", "true,".repeat(nodes));
        assert_eq!(values(&written).unwrap()[0].as_array().unwrap().len(), nodes);

        let padding = "#".repeat(written.len());
        let aliased = format!("{padding}\n- &a [{}]\n{}", "[],".repeat(1_000), "- *a\n".repeat(3_000));
        assert_eq!(values(&aliased), Err(ManifestError::TooLargeExpanded));
    }
}
