//! Generates the table of the chart's values, for the reference and for the chart's README.
//!
//! A value's description is its comment in `values.yaml`, or else its description in `values.schema.json`. A YAML
//! library would drop the comments, so this file reads the few forms of YAML that `values.yaml` uses.

use std::iter::Peekable;
use std::str::Lines;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::repository;

/// The introduction of both pages.
const HEAD: &str = "\
# Helm values

<!-- Generated from values.yaml and values.schema.json in charts/scalws by `cargo xtask docs`. -->

The chart `scalws` installs ScalWS Controller with one fleet of proxies, and needs the chart `scalws-crds`
(docs/guides/install.md). Helm rejects an unknown or invalid value. The chart's directory `examples` has values for AWS,
GKE, AKS, bare metal and OpenShift.
";
/// Ends the introduction of the chart's README, which is read outside the repository.
const PATHS_NOTE: &str = "\nPaths that begin with `docs/` are pages in the source repository.\n";
const TABLE_HEAD: &str = "\n| Value | Default | Description |\n|---|---|---|\n";

/// Returns the text of `docs/reference/helm-values.md`.
pub(crate) fn reference_page() -> Result<String> {
    Ok(link_pages(&format!("{HEAD}{}", chart_tables()?)))
}

/// Returns the text of `charts/scalws/README.md`.
pub(crate) fn chart_readme() -> Result<String> {
    Ok(format!("{HEAD}{PATHS_NOTE}{}", chart_tables()?))
}

fn chart_tables() -> Result<String> {
    let chart = repository::root().join("charts/scalws");
    let values = std::fs::read_to_string(chart.join("values.yaml"))?;
    let schema = serde_json::from_str(&std::fs::read_to_string(chart.join("values.schema.json"))?)?;
    tables(&values, &schema).context("failed to describe charts/scalws/values.yaml")
}

/// A key of `values.yaml`.
#[derive(Default)]
struct Entry {
    key: String,
    /// The comment directly above the key, on one line.
    comment: String,
    /// The value in YAML's flow style. Empty if only the schema has the key.
    default: String,
    /// The keys that are indented below this one.
    nested: Vec<Entry>,
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Reads the keys of one map, up to the first line that is indented less than `indent`.
fn parse(lines: &mut Peekable<Lines<'_>>, indent: usize) -> Result<Vec<Entry>> {
    let mut entries = Vec::new();
    let mut comment: Vec<&str> = Vec::new();
    while let Some(line) = lines.next_if(|line| line.is_empty() || indentation(line) >= indent) {
        if line.is_empty() {
            comment.clear();
            continue;
        }
        if let Some(text) = line.trim_start().strip_prefix('#') {
            comment.push(text.trim());
            continue;
        }

        ensure!(indentation(line) == indent, "{line:?} continues a value; write the value on one line");
        ensure!(!line.contains(" #"), "{line:?} ends with a comment; move the comment above the key");
        let (key, value) = line.trim().split_once(':').with_context(|| format!("{line:?} has no key"))?;
        let mut entry = Entry { key: key.to_owned(), comment: comment.join(" "), ..Entry::default() };
        comment.clear();

        if value.is_empty() {
            parse_block(lines, indent, &mut entry)?;
        } else {
            value.trim().clone_into(&mut entry.default);
        }
        entries.push(entry);
    }
    Ok(entries)
}

/// Reads the list or map on the lines below the key of `entry`.
fn parse_block(lines: &mut Peekable<Lines<'_>>, indent: usize, entry: &mut Entry) -> Result<()> {
    let mut items = Vec::new();
    while let Some(line) = lines.next_if(|line| line.trim_start().starts_with("- ")) {
        items.push(line.trim_start().trim_start_matches("- "));
    }
    if !items.is_empty() {
        entry.default = format!("[{}]", items.join(", "));
        return Ok(());
    }

    entry.nested = parse(lines, indent + 2)?;
    let pairs: Vec<String> = entry.nested.iter().map(|inner| format!("{}: {}", inner.key, inner.default)).collect();
    entry.default = format!("{{{}}}", pairs.join(", "));
    Ok(())
}

/// A part of `values.schema.json`.
#[derive(Clone, Copy)]
struct Schema<'a> {
    root: &'a Value,
    node: &'a Value,
}

impl<'a> Schema<'a> {
    /// Returns the schema of a key, following each `$ref`.
    fn property(self, key: &str) -> Schema<'a> {
        let mut node = &self.node["properties"][key];
        while let Some(reference) = node["$ref"].as_str()
            && let Some(target) = self.root.pointer(reference.trim_start_matches('#'))
        {
            node = target;
        }
        Schema { root: self.root, node }
    }

    /// Returns the keys that the schema defines, sorted.
    fn keys(self) -> Vec<&'a str> {
        let properties = self.node["properties"].as_object().into_iter().flatten();
        let mut keys: Vec<&str> = properties.map(|(key, _)| key.as_str()).collect();
        keys.sort_unstable();
        keys
    }
}

/// Returns whether each key below `entry` gets a row. A Kubernetes object, such as a probe, gets a single row.
fn is_group(entry: &Entry, schema: Schema<'_>) -> bool {
    !entry.nested.is_empty() && !schema.keys().is_empty()
}

fn description<'a>(path: &str, entry: &'a Entry, schema: Schema<'a>) -> Result<&'a str> {
    if !entry.comment.is_empty() {
        return Ok(&entry.comment);
    }
    schema.node["description"].as_str().with_context(|| format!("{path} has no description; add a comment above it"))
}

/// Returns an entry for each key that the schema allows and that has no default.
fn without_default(entries: &[Entry], schema: Schema<'_>) -> Vec<Entry> {
    let mut keys = schema.keys();
    keys.retain(|key| entries.iter().all(|entry| entry.key != *key));
    keys.into_iter().map(|key| Entry { key: key.to_owned(), ..Entry::default() }).collect()
}

/// Returns the row of a value, followed by the rows of its keys if it is a group.
fn rows(path: &str, entry: &Entry, schema: Schema<'_>) -> Result<String> {
    let description = description(path, entry, schema)?.replace('|', "\\|");
    if is_group(entry, schema) {
        return Ok(format!("| `{path}` | | {description} |\n{}", nested_rows(path, entry, schema)?));
    }
    if entry.default.is_empty() {
        return Ok(format!("| `{path}` | not set | {description} |\n"));
    }
    Ok(format!("| `{path}` | `{}` | {description} |\n", entry.default))
}

fn nested_rows(path: &str, group: &Entry, schema: Schema<'_>) -> Result<String> {
    let mut text = String::new();
    for entry in group.nested.iter().chain(&without_default(&group.nested, schema)) {
        text += &rows(&format!("{path}.{}", entry.key), entry, schema.property(&entry.key))?;
    }
    Ok(text)
}

/// Returns a table of the single values at the top level, and then a section for each group.
fn tables(values: &str, schema: &Value) -> Result<String> {
    let root = Schema { root: schema, node: schema };
    let entries = parse(&mut values.lines().peekable(), 0)?;

    let mut single_values = TABLE_HEAD.to_owned();
    let mut sections = String::new();
    for entry in entries.iter().chain(&without_default(&entries, root)) {
        let key = &entry.key;
        let schema = root.property(key);
        if is_group(entry, schema) {
            sections += &format!("\n## {key}\n\n{}\n{TABLE_HEAD}", description(key, entry, schema)?);
            sections += &nested_rows(key, entry, schema)?;
        } else {
            single_values += &rows(key, entry, schema)?;
        }
    }
    Ok(format!("{single_values}{sections}"))
}

/// Turns each `(docs/PAGE)` into a link from `docs/reference`, so that the link checks cover it.
fn link_pages(text: &str) -> String {
    let mut linked = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("(docs/")
        && let Some((page, after)) = after.split_once(')')
    {
        linked += &format!("{before}([{page}](../{page}))");
        rest = after;
    }
    linked + rest
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{chart_tables, link_pages, tables};

    const VALUES: &str = "\
# About the file.

name: a
# The pods.
pod:
  # One
  # or | more.
  probe:
    port: 80
    httpGet: {path: /}
  peers:
  - {a: 1}
  - b
";

    #[test]
    fn each_value_has_its_default_and_its_comment_or_else_the_description_of_the_schema() {
        let pod = json!({"probe": {}, "peers": {"description": "Peers."}, "alias": {"$ref": "#/properties/name"}});
        let schema = json!({"properties": {"name": {"description": "A name."}, "pod": {"properties": pod}}});
        let expected = "
| Value | Default | Description |
|---|---|---|
| `name` | `a` | A name. |

## pod

The pods.

| Value | Default | Description |
|---|---|---|
| `pod.probe` | `{port: 80, httpGet: {path: /}}` | One or \\| more. |
| `pod.peers` | `[{a: 1}, b]` | Peers. |
| `pod.alias` | not set | A name. |
";
        assert_eq!(tables(VALUES, &schema).unwrap(), expected);
    }

    #[test]
    fn a_value_without_a_description_or_in_an_unsupported_form_is_an_error() {
        for values in ["a: 1\n", "# A.\na: |\n  b: 1\n", "# A.\na: 1 # B.\n", "# A.\na:\n- b: 1\n  c: 2\n"] {
            assert!(tables(values, &json!({})).is_err(), "{values}");
        }
    }

    #[test]
    fn every_value_of_the_chart_has_a_description() {
        chart_tables().unwrap();
    }

    #[test]
    fn paths_of_pages_become_links() {
        assert_eq!(link_pages("a (docs/guides/b.md#c) (d)"), "a ([guides/b.md#c](../guides/b.md#c)) (d)");
    }
}
