//! Stores a plan as files. The same input always gives the same bytes.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::Value;
use translate::ObjectKind;

use super::inventory::Inventory;
use super::plan::Plan;
use super::report::Report;
use super::{decisions, render};
use crate::client::cluster::text;
use crate::output::progress;

/// The metadata that people write. The API server and controllers add the rest.
const METADATA: [&str; 4] = ["name", "namespace", "labels", "annotations"];
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Fails unless `directory` is missing or empty, so that edited files are never overwritten.
pub(super) fn check_empty(directory: &Path) -> Result<()> {
    let is_empty = fs::read_dir(directory).map_or(!directory.exists(), |mut entries| entries.next().is_none());
    ensure!(is_empty, "--write {}: not an empty directory; remove it or choose another", directory.display());
    Ok(())
}

/// Returns the content of each file, by relative path.
pub(super) fn files(inventory: &Inventory, plan: &Plan, report: &Report) -> Result<BTreeMap<String, String>> {
    let values = format!("{}{}", render::missing_from_values(report), render::values(report)?);
    let mut files = BTreeMap::from([("values.yaml".to_owned(), values)]);
    if !report.decisions.is_empty() {
        files.insert("decisions.md".to_owned(), format!("# Decisions\n\n{}", decisions::markdown(&report.decisions)));
    }
    // Rendered charts often leave the namespace to `kubectl -n`, and so must their policies.
    let mut in_default =
        inventory.all(ObjectKind::Ingress).filter(|(name, _)| &*name.namespace == "default").peekable();
    let is_implicit = in_default.peek().is_some() && in_default.all(|(_, it)| it["metadata"]["namespace"].is_null());
    let mut objects = Vec::from_iter(plan.objects.iter().chain(plan.ingresses.values()));
    objects
        .sort_by_key(|object| (rank(text(&object["kind"])), text(&object["kind"]), text(&object["metadata"]["name"])));
    for object in progress::track("writing manifests", objects.into_iter()) {
        let namespace =
            Some(text(&object["metadata"]["namespace"])).filter(|name| !name.is_empty()).unwrap_or("default");
        crate::cli::reference::name(namespace).map_err(|why| anyhow!("invalid namespace: {why}"))?;
        let keeps_namespace = !(is_implicit && namespace == "default") || object["kind"] == "ReferenceGrant";
        let file = files.entry(format!("manifests/{namespace}.yaml")).or_default();
        file.extend(["---\n", &yaml(&cleaned(object, keeps_namespace))?]);
    }
    Ok(files)
}

/// Creates the files in `directory`.
pub(super) fn store(directory: &Path, files: &BTreeMap<String, String>) -> Result<()> {
    for (name, content) in files {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap_or(directory))
            .and_then(|()| fs::File::create_new(&path)?.write_all(content.as_bytes()))
            .with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
}

/// Orders objects so that `kubectl apply` creates each one before those that refer to it.
fn rank(kind: &str) -> usize {
    let first = ["ReferenceGrant", "RoutePolicy"];
    first.iter().position(|one| *one == kind).unwrap_or(first.len())
}

fn cleaned(object: &Value, keeps_namespace: bool) -> Value {
    let mut object = object.clone();
    if let Some(fields) = object.as_object_mut() {
        fields.remove("status");
    }
    if let Some(annotations) = object.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut) {
        annotations.remove(LAST_APPLIED);
    }
    if let Some(metadata) = object["metadata"].as_object_mut() {
        metadata.retain(|name, _| METADATA.contains(&name.as_str()) && (keeps_namespace || name != "namespace"));
    }
    object
}

/// Returns YAML, or JSON if the YAML does not parse back to `object`. A snippet must keep every byte.
fn yaml(object: &Value) -> Result<String> {
    let text = serde_saphyr::to_string(object)?;
    let is_exact = manifests::values(text.as_bytes())
        .into_iter()
        .next()
        .is_some_and(|read| read.is_ok_and(|read| read == *object));
    Ok(if is_exact { text } else { serde_json::to_string_pretty(object)? + "\n" })
}
