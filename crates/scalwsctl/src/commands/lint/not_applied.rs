//! Finds the manifests that translation accepts, but that `kubectl apply` would not bring into a cluster.
//!
//! Only common mistakes are covered. `kubectl apply --dry-run=server` has the whole validation of the API server.

use config::text::sanitize;
use manifests::display_path;
use serde_json::Value;

use super::findings::{Finding, Level};
use crate::client::cluster::{list, text};
use crate::repository::{Manifest, Repository, group_of};

/// The API server's limit for the keys and values of all annotations of one object.
const ANNOTATION_BYTES_MAX: usize = 256 << 10;

/// Returns a warning for each skipped file, and for each problem of an object of our kinds.
pub(super) fn find(repository: &Repository) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in &repository.misnamed_files {
        let message = "kubectl and the controller skip this file in a directory; write its extension in lower case";
        findings.push(Finding::new(Level::Warning, "SkippedFile", &display_path(file), "", message.to_owned()));
    }

    for (Manifest { place, id, .. }, value) in repository.objects("checking limits").filter(|(it, _)| it.kind.is_some())
    {
        let mut messages = Vec::from_iter(oversized_annotations(&value));
        if group_of(text(&value["apiVersion"])) == gateway_types::GROUP {
            add_invalid_hostnames("spec", &value["spec"], &mut messages);
        }
        for message in messages {
            let path = display_path(&place.file);
            findings.push(Finding::new(Level::Warning, "ClusterRejects", &path, id, message));
        }
    }
    findings
}

fn oversized_annotations(object: &Value) -> Option<String> {
    let annotations = object["metadata"]["annotations"].as_object()?;
    let bytes: usize = annotations.iter().map(|(key, value)| key.len() + text(value).len()).sum();
    if bytes <= ANNOTATION_BYTES_MAX {
        return None;
    }
    Some(format!("metadata.annotations: {bytes} bytes exceed the API server's {ANNOTATION_BYTES_MAX}; shorten them"))
}

/// Checks the fields `hostname` and `hostnames` at any depth. Translation also accepts other spellings of a DNS name.
fn add_invalid_hostnames(field: &str, value: &Value, messages: &mut Vec<String>) {
    for (name, child) in value.as_object().into_iter().flatten() {
        // The keys of these maps are not fields.
        if !matches!(name.as_str(), "labels" | "annotations" | "matchLabels" | "options") {
            add_invalid_hostnames(&format!("{field}.{}", sanitize(name, 64)), child, messages);
        }
    }
    for (index, entry) in list(value).iter().enumerate() {
        add_invalid_hostnames(&format!("{field}[{index}]"), entry, messages);
    }

    let name = field.rsplit('.').next().unwrap_or_default();
    if (name == "hostname" || name.starts_with("hostnames["))
        && let Some(hostname) = value.as_str()
        && !has_hostname_characters(hostname)
    {
        messages.push(format!(
            "{field}: {:?}: the API server accepts only lower-case letters, digits, '-' and '.' between labels",
            sanitize(hostname, 253)
        ));
    }
}

fn has_hostname_characters(hostname: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let mut labels = hostname.strip_prefix("*.").unwrap_or(hostname).split('.');
    labels.all(|label| !label.is_empty() && label.chars().all(is_allowed))
}
