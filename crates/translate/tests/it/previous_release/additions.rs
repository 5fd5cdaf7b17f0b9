//! Every field and variant that the previous release lacks must raise the schema version of the resources that use it.

use std::collections::BTreeSet;

use config::{ADDITIONS, Kind};
use serde_json::Value;

use super::schema_of;

/// Adds the path of each field and variant of a part of `root`, in the form of [`config::Addition::path`].
fn add_paths(root: &Value, schema: &Value, path: &str, paths: &mut BTreeSet<String>) {
    // The only recursive type is a template, in which nested escaping is invalid.
    if path.ends_with("/escaped/escaped") {
        return;
    }

    let list = |keyword: &str| schema[keyword].as_array().into_iter().flatten();
    let referenced = schema["$ref"].as_str().map(|reference| root.pointer(&reference[1..]).unwrap());
    let parts = ["allOf", "anyOf", "oneOf", "prefixItems"].into_iter().flat_map(list);
    for part in parts.chain(referenced).chain(schema.get("items")) {
        add_paths(root, part, path, paths);
    }
    assert!(!schema["additionalProperties"].is_object(), "{path}: a path cannot lead through a map");

    let variants = list("enum").chain(schema.get("const")).filter_map(Value::as_str);
    paths.extend(variants.map(|variant| format!("{path}/{variant}")));
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}/{name}");
        add_paths(root, field, &path, paths);
        paths.insert(path);
    }
}

fn paths(root: &Value, part: &str) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    add_paths(root, &root["x-kinds"][part], part, &mut paths);
    paths
}

fn body_paths(root: &Value) -> BTreeSet<String> {
    Kind::ALL.iter().flat_map(|kind| paths(root, kind.as_str())).collect()
}

/// Returns the paths that `new` adds below a field or kind that `old` has.
pub(super) fn added_paths(old: &Value, new: &Value) -> Vec<String> {
    let known = body_paths(old);
    let has_known_parent = |path: &String| {
        let (parent, _) = path.rsplit_once('/').unwrap();
        known.contains(parent) || old["x-kinds"].get(parent).is_some()
    };
    body_paths(new).difference(&known).filter(|path| has_known_parent(path)).cloned().collect()
}

/// Returns the highest schema version of the release that has `schema`.
pub(super) fn version_of(schema: &Value) -> u32 {
    let known = body_paths(schema);
    ADDITIONS
        .iter()
        .filter(|addition| known.contains(addition.path))
        .map(|addition| addition.version)
        .max()
        .unwrap_or(1)
}

fn current_schema() -> Value {
    serde_json::from_str(&config::schema_json()).unwrap()
}

#[test]
fn every_new_field_and_variant_is_listed_with_the_next_schema_version() {
    let previous = schema_of(&testkit::previous_release());
    let version = version_of(&previous) + 1;
    let is_listed = |path: &String| ADDITIONS.iter().any(|it| it.path == path && it.version == version);
    let added = added_paths(&previous, &current_schema());
    let missing = added.iter().filter(|path| !is_listed(path));
    let lines: String = missing.map(|path| format!("Addition {{ version: {version}, path: {path:?} }},\n")).collect();
    assert!(lines.is_empty(), "add these to ADDITIONS in crates/config/src/schema_version.rs:\n{lines}");
    assert!(ADDITIONS.is_sorted_by_key(|addition| addition.version), "the last addition gives SCHEMA_VERSION");
}

#[test]
fn no_field_or_variant_that_the_previous_controller_sends_is_removed() {
    let previous = body_paths(&schema_of(&testkit::previous_release()));
    let current = body_paths(&current_schema());
    assert_eq!(Vec::from_iter(previous.difference(&current)), [&""; 0]);
}

#[test]
fn the_envelope_is_that_of_the_previous_release() {
    // A proxy rejects a whole configuration if it cannot read one envelope, whatever the schema version.
    let previous = schema_of(&testkit::previous_release());
    assert_eq!(paths(&current_schema(), "envelope"), paths(&previous, "envelope"));
}

#[test]
fn the_checks_find_what_was_added_after_the_first_release() {
    let [first, second] = ["0.1.0", "0.2.0"].map(|version| schema_of(&testkit::release(version)));
    let added = added_paths(&first, &second);
    for path in ["listener/options/blocked", "fragment/actions/sharedHost"] {
        assert!(added.iter().any(|found| found == path), "{path} is not among {added:#?}");
    }
    let added = &paths(&second, "envelope") - &paths(&first, "envelope");
    assert_eq!(Vec::from_iter(added), ["envelope/claims/closesNamespace"]);
}
