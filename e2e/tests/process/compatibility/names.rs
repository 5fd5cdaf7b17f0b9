//! This build must still have the CRD fields, chart values and metrics of each release.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use e2e::stored_formats::files::{record_if_requested, releases};
use serde_json::Value;

const FILE: &str = "names.txt";

/// Adds a line with the type of each field of a JSON Schema, and one for each value of an enumeration.
fn add_fields(root: &Value, schema: &Value, path: &str, lines: &mut BTreeSet<String>) {
    let reference = schema["$ref"].as_str().and_then(|reference| root.pointer(reference.strip_prefix('#')?));
    let alternatives = ["allOf", "anyOf", "oneOf"].iter().filter_map(|key| schema[key].as_array()).flatten();
    for other in alternatives.chain(reference) {
        add_fields(root, other, path, lines);
    }
    let types = schema["type"].as_array().map_or(std::slice::from_ref(&schema["type"]), Vec::as_slice);
    let leaves = types.iter().filter_map(Value::as_str).filter(|name| !["object", "array"].contains(name));
    lines.extend(leaves.map(|name| format!("{path} {name}")));
    lines.extend(schema["enum"].as_array().into_iter().flatten().map(|value| format!("{path} = {value}")));
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let before = lines.len();
        add_fields(root, field, &format!("{path}.{name}"), lines);
        if lines.len() == before {
            lines.insert(format!("{path}.{name} any"));
        }
    }
    for (key, suffix) in [("items", "[]"), ("additionalProperties", ".*")] {
        if schema[key].is_object() {
            add_fields(root, &schema[key], &format!("{path}{suffix}"), lines);
        }
    }
}

/// Returns the names that users write down, one per line. The CRDs and the metrics reference are generated.
fn names() -> Result<BTreeSet<String>> {
    let read = |path: &str| fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path));
    let mut lines = BTreeSet::new();
    let values: Value = serde_json::from_str(&read("charts/scalws/values.schema.json")?)?;
    add_fields(&values, &values, "values", &mut lines);
    for crd in serde_saphyr::from_multiple::<Value>(&read("charts/scalws-crds/templates/proxyfleets.yaml")?)? {
        for version in crd["spec"]["versions"].as_array().into_iter().flatten() {
            let path = format!("{}/{}", crd["spec"]["names"]["kind"], version["name"]).replace('"', "");
            add_fields(&crd, &version["schema"]["openAPIV3Schema"], &path, &mut lines);
        }
    }
    for row in read("docs/reference/metrics.md")?.lines().filter(|line| line.starts_with("| `scalws")) {
        let row = row.replace('`', "");
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let [_, name, kind, labels, ..] = cells[..] else { bail!("a metric has no type and labels: {row}") };
        lines.insert(format!("{name} {kind}"));
        lines.extend(labels.split(", ").filter(|label| !label.is_empty()).map(|label| format!("{name}{{{label}}}")));
    }
    Ok(lines)
}

#[test]
fn the_crd_fields_chart_values_and_metrics_of_each_release_still_exist() -> Result<()> {
    let names = names()?;
    let lines: String = names.iter().map(|name| format!("{name}\n")).collect();
    record_if_requested(|release| Ok(fs::write(release.join(FILE), lines)?))?;

    for release in releases()? {
        let recorded = fs::read_to_string(release.join(FILE))?;
        let missing: Vec<_> = recorded.lines().filter(|line| !names.contains(*line)).collect();
        ensure!(
            missing.is_empty(),
            "{}: these were removed or changed: {missing:#?}\nSee docs/reference/compatibility.md",
            release.display()
        );
    }
    Ok(())
}
