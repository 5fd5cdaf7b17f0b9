//! Every field and variant that the previous release lacks must raise the schema version of the resources that use it.

use std::collections::{BTreeMap, BTreeSet};

use config::{ADDITIONS, Kind};
use serde_json::Value;

use super::schema_of;

/// Each field and variant, in the form of [`config::Addition::path`], with the constraints on its values.
type Paths = BTreeMap<String, BTreeSet<String>>;

/// Adds the fields and variants of a part of `root`.
fn add_paths(root: &Value, schema: &Value, path: &str, paths: &mut Paths) {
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

    for variant in list("enum").chain(schema.get("const")).filter_map(Value::as_str) {
        paths.entry(format!("{path}/{variant}")).or_default();
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}/{name}");
        add_paths(root, field, &path, paths);
        let is_required = list("required").any(|required| required == name);
        paths.entry(path).or_default().insert(format!("required: {is_required}"));
    }

    // A new variant may bring a type of its own, so only the types of plain values count.
    if ["properties", "enum", "const"].iter().all(|keyword| schema.get(keyword).is_none()) {
        for keyword in ["type", "format", "pattern", "minimum", "maximum", "minItems", "maxItems"] {
            let constraint = schema.get(keyword).map(|value| format!("{keyword}: {value}"));
            paths.entry(path.to_owned()).or_default().extend(constraint);
        }
    }
}

fn paths(root: &Value, part: &str) -> Paths {
    let mut paths = Paths::new();
    add_paths(root, &root["x-kinds"][part], part, &mut paths);
    paths.remove(part);
    paths
}

fn body_paths(root: &Value) -> Paths {
    Kind::ALL.iter().flat_map(|kind| paths(root, kind.as_str())).collect()
}

/// Returns the paths of `old` that `new` lacks, or for which it allows other values.
fn changed_paths(old: &Value, new: &Value) -> Vec<String> {
    let new = body_paths(new);
    let changed = body_paths(old).into_iter().filter(|(path, constraints)| new.get(path) != Some(constraints));
    changed.map(|(path, _)| path).collect()
}

/// Returns the paths that `new` adds below a field or kind that `old` has.
pub(super) fn added_paths(old: &Value, new: &Value) -> Vec<String> {
    let known = body_paths(old);
    let has_known_parent = |path: &String| {
        let (parent, _) = path.rsplit_once('/').unwrap();
        known.contains_key(parent) || old["x-kinds"].get(parent).is_some()
    };
    body_paths(new).into_keys().filter(|path| !known.contains_key(path) && has_known_parent(path)).collect()
}

/// Returns the highest schema version of the release that has `schema`. Version 1 need not be named.
pub(super) fn version_of(schema: &Value) -> u32 {
    schema["x-version"].as_u64().unwrap_or(1).try_into().unwrap()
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
fn no_field_or_variant_of_the_previous_release_is_removed_or_takes_other_values() {
    let previous = schema_of(&testkit::previous_release());
    let changed = changed_paths(&previous, &current_schema());
    assert!(changed.is_empty(), "keep these as they are, and add new fields instead: {changed:#?}");

    let mut wider = previous.clone();
    wider["$defs"]["ListenerOptions"]["properties"]["publicPort"]["maximum"] = 70_000.into();
    assert_eq!(changed_paths(&previous, &wider), ["listener/options/publicPort"]);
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
    let known = paths(&first, "envelope");
    let added = paths(&second, "envelope").into_keys().filter(|path| !known.contains_key(path));
    assert_eq!(Vec::from_iter(added), ["envelope/claims/closesNamespace"]);
}
